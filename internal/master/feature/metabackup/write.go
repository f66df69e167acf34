package metabackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// backupRate bounds how many bytes a second a backup reads from the store, and from each copy.
	backupRate = 32 << 20
	// backupNodesMin is on how many nodes a backup must be, if the cluster has that many.
	backupNodesMin = 2
)

// backupRun is one backup of a snapshot of the store.
type backupRun struct {
	term *leader.Term
	job  *leader.Job
	snap *kv.Snap
	info wire.BackupInfo
	id   string

	size     uint64  // of the file; an estimate until it is written
	failures []error // of places
}

// storeBackup returns the backup with its verified copies, or nil if it has none. It also returns an
// error if the backup lacks a copy that it should have.
func (f *manager) storeBackup(ctx context.Context, j *leader.Job, rec *record) (*report.MetadataBackup, error) {
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	// Find the places that can take a copy.
	var addrs []string
	for _, id := range v.NodeIDs() {
		if n := v.Nodes[id]; n.Up {
			addrs = append(addrs, n.Addr)
		}
	}
	places := f.places.onDisks(ctx, addrs)
	disks := chooseDisks(places, v, f.archive.Disks(), func(node string) bool { return slices.Contains(f.masters(), node) })
	var extra []*backupPlace
	var failures []error
	keys, keysErr := leader.Query(f.l, loadRecoveryKeys)
	if rec.Directory != "" {
		if dir, err := f.places.directoryForWriting(ctx, rec.Directory); cmp.Or(err, keysErr) != nil {
			failures = append(failures, cmp.Or(err, keysErr))
		} else {
			extra = append(extra, dir)
		}
	}
	b, err := f.beginBackup(ctx, j, rec.Bytes, disks)
	if err != nil {
		return nil, err
	}
	for _, p := range extra {
		p.encrypt(keys, b)
	}
	stored := b.storeIn(disks, extra)
	failures = append(failures, b.snap.Close())
	// A failed disk matters only if too few nodes have a copy in the end.
	onDisks := slices.DeleteFunc(slices.Clone(stored), func(p *backupPlace) bool { return slices.Contains(extra, p) })
	switch {
	case len(disks) == 0:
		failures = append(failures, errors.New("no data disk can store it: the disks are down or unusable"))
	case countNodes(onDisks) < min(backupNodesMin, countNodes(disks)), len(stored)-len(onDisks) < len(extra):
		failures = append(failures, b.failures...)
	}
	if len(stored) == 0 {
		return nil, errors.Join(failures...)
	}
	out := backupfile.Describe(b.info)
	for _, p := range stored {
		out.Copies = append(out.Copies, p.copyOf(&wire.BackupFile{ID: b.id, Size: p.storedSize(b.size)}))
	}
	// The disks and the directory each keep their own newest backups, in case only one of them works.
	if len(onDisks) > 0 {
		failures = append(failures, f.archive.EndBackup(ctx, b.info.Index))
		f.trimArchive(ctx, addrs, b.prune(places, int(rec.Keep)))
	}
	if len(stored) > len(onDisks) {
		b.prune(extra, int(rec.Keep))
	}
	return out, errors.Join(failures...)
}

// trimArchive removes the archived entries that no backup needs. A node that fails is asked again after the next backup.
func (f *manager) trimArchive(ctx context.Context, addrs []string, upTo *wire.TrimLogs) {
	parallel.Map(ctx, nodeTimeout, addrs, func(ctx context.Context, addr string) error { return f.l.Call(ctx, addr, upTo, &wire.Empty{}) })
}

func countNodes(places []*backupPlace) int {
	nodes := map[string]bool{}
	for _, p := range places {
		nodes[p.node] = true
	}
	return len(nodes)
}

// beginBackup takes a snapshot that has every acknowledged change (I-2).
func (f *manager) beginBackup(ctx context.Context, j *leader.Job, lastSize uint64, disks []*backupPlace) (*backupRun, error) {
	var uuids []wire.UUID
	for _, d := range disks {
		uuids = append(uuids, d.UUID)
	}
	if err := f.archive.BeginBackup(ctx, uuids); err != nil {
		return nil, err
	}
	b := &backupRun{term: f.term, job: j, size: lastSize, info: wire.BackupInfo{Cluster: f.term.Cluster, History: f.term.History, Time: f.term.ClusterTime()}}
	err := f.l.Confirm(ctx)
	if err != nil {
		return nil, err
	}
	if b.snap, err = f.store.Snapshot(); err != nil {
		return nil, err
	}
	if b.info.Index, err = b.snap.Applied(); err != nil {
		return nil, errors.Join(err, b.snap.Close())
	}
	b.id = backupfile.ID(b.info)
	return b, nil
}

// storeIn stores the backup in the extra places and on backupCopies of the disks. It takes the next
// disk for one that fails, and returns the places with a verified copy.
func (b *backupRun) storeIn(disks, extra []*backupPlace) (stored []*backupPlace) {
	for wanted := backupCopies; b.term.Context.Err() == nil; extra = nil {
		n := min(wanted, len(disks))
		round := slices.Concat(disks[:n], extra)
		if disks = disks[n:]; len(round) == 0 {
			break
		}
		good := b.verify(b.write(round))
		for _, p := range round {
			if !slices.Contains(good, p) {
				_ = p.Remove(b.term.Context, b.id) // otherwise a later backup removes it
			} else if stored = append(stored, p); !slices.Contains(extra, p) {
				wanted--
			}
		}
	}
	return stored
}

// inEach calls f for all places at once, and returns those where it succeeded.
func (b *backupRun) inEach(places []*backupPlace, what string, f func(*backupPlace) error) (good []*backupPlace) {
	errs := make([]error, len(places))
	var wg sync.WaitGroup
	for i, p := range places {
		wg.Go(func() { errs[i] = f(p) })
	}
	wg.Wait()
	for i, p := range places {
		if errs[i] == nil {
			good = append(good, p)
		} else if b.term.Context.Err() == nil {
			b.term.Log.Warn("cannot "+what+" a copy of the metadata backup", "place", p.String(), "err", errs[i])
			b.failures = append(b.failures, fmt.Errorf("cannot %s the copy in %s: %w", what, p, errs[i]))
		}
	}
	return good
}

var errNoPlace = errors.New("no place is left for the backup")

// write streams the snapshot to some places, and returns those that have all of it.
func (b *backupRun) write(places []*backupPlace) []*backupPlace {
	upload := &backupfile.Upload{Send: func(off uint64, data []byte, last bool) error {
		b.job.Progress("writing the backup", off, max(off, b.size))
		if places = b.inEach(places, "write", func(p *backupPlace) error { return p.Write(b.term.Context, b.id, off, data, last) }); len(places) == 0 {
			return errNoPlace
		}
		return nil
	}}
	err := b.encode(upload)
	if err == nil {
		err = upload.Close()
	}
	if err == nil {
		b.size = upload.Size()
		return places
	}
	if !errors.Is(err, errNoPlace) {
		b.failures = append(b.failures, err)
	}
	return nil
}

// encode writes the file. It holds no iterator of the store while it waits.
func (b *backupRun) encode(out io.Writer) error {
	w, err := backupfile.NewWriter(out, b.info)
	if err != nil {
		return err
	}
	for from, more := []byte{}, true; more; {
		read := 0
		more = false
		err := b.snap.Scan(from, nil, false, func(k, v []byte) bool {
			if read, more = read+len(k)+len(v), w.Add(k, v); more {
				from = append(slices.Clone(k), 0)
			}
			return !more
		})
		if err != nil {
			return fmt.Errorf("cannot read the metadata store: %w", err)
		}
		if err := errors.Join(w.Flush(), b.pace(b.term.Context, read)); err != nil {
			return err
		}
	}
	return w.Close()
}

// pace waits for as long as n bytes take at backupRate.
func (b *backupRun) pace(ctx context.Context, n int) error {
	clock.Sleep(ctx, b.term.Clock, time.Duration(n)*time.Second/backupRate)
	return ctx.Err()
}

// verify reads the copies back, and returns the places whose copy is intact.
func (b *backupRun) verify(places []*backupPlace) []*backupPlace {
	return b.inEach(places, "verify", func(p *backupPlace) error {
		var done uint64
		_, err := backupfile.Verify(backupfile.Open(b.term.Context, p, b.id, func(n int) {
			done += uint64(n)
			b.job.Progress("verifying the backup", done, b.size)
			_ = b.pace(b.term.Context, n) // the next read fails
		}), b.id)
		return err
	})
}

// prune removes all but the newest keep backups, counting this one. The places list the files that
// they had before it. A backup that is not older than this one is never removed. It returns the end of the
// oldest backup that stays.
func (b *backupRun) prune(places []*backupPlace, keep int) *wire.TrimLogs {
	end := &wire.TrimLogs{History: b.info.History, Index: b.info.Index}
	kept, oldest := map[string]bool{b.id: true}, b.id
	all := catalog(places)
	for _, old := range all {
		newer := old.History > uint32(b.info.History) || old.History == uint32(b.info.History) && old.Index >= b.info.Index
		if old.History != 0 && (newer || len(kept) < keep) {
			kept[old.ID], oldest = true, min(oldest, old.ID)
			if !newer {
				end.History, end.Index = ashlar.History(old.History), old.Index
			}
		}
	}
	// A failed read says nothing about a file. An unreadable backup expires only when enough newer ones are readable.
	enough := len(kept) >= keep
	for _, old := range all {
		kept[old.ID] = kept[old.ID] || old.History == 0 && (!enough || old.ID > oldest)
	}
	for _, p := range places {
		for _, f := range p.Files {
			if kept[f.ID] || p.shared && f.Error != "" { // an unreadable file there may belong to another cluster
				continue
			}
			if err := p.Remove(b.term.Context, f.ID); err != nil {
				b.term.LogFailure("cannot remove an old metadata backup from "+p.String(), err)
				break
			}
		}
	}
	return end
}
