package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// With the feature "backups", the leader backs up the metadata every few seconds, under all faults.
// At the end of the run all masters lose their directories, and one of those backups is restored.

const (
	withBackups    = "backups"
	backupInterval = 3 * time.Second
	backupsKept    = 100

	// withoutArchive also destroys the log archive, so the restore must infer the layers of the files.
	withoutArchive = "archive-lost"
)

// ask sends a request as the administrator to the master of a machine, once.
func (r *run) ask(m *Machine, req, reply wire.Message) error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	return r.admin.rpc.Call(ctx, m.addr, req, reply)
}

// askLeader repeats a request until the leader has answered it.
func (r *run) askLeader(req, reply wire.Message) error {
	return eventually(repairTimeout, func() error {
		m := r.c.Leader()
		if m == nil {
			return errors.New("there is no leader")
		}
		return r.ask(m, req, reply)
	})
}

func (r *run) startBackups() error {
	if !r.c.conf.has(withBackups) {
		return nil
	}
	return r.askLeader(&wire.SetMetadataBackup{SetInterval: true, Interval: int64(backupInterval), Keep: backupsKept}, &wire.Empty{})
}

// restoreBackup destroys all masters while clients work, and restores a backup.
func (r *run) restoreBackup() error {
	if !r.c.conf.has(withBackups) {
		return nil
	}
	before := map[*item][][]byte{}
	err := r.eachItem(func(ctx context.Context, w *worker, it *item) (err error) {
		before[it], err = w.readItem(ctx, it)
		return err
	})
	if err != nil {
		return err
	}
	check, err := r.newReplayCheck(withBackups)
	if err != nil {
		return err
	}
	st, err := r.status()
	if err != nil {
		return err
	}
	exact := st.MetadataBackup.Archive.State != report.ArchiveOff && !r.c.conf.has(withoutArchive)
	if err := check.loseMasters(func() error { return r.restoreMasters(r.c.masters(), make([]*vfs.Mem, r.c.conf.Masters)) }); err != nil {
		return err
	}
	if err := cmp.Or(r.loseArchives(), startAndWait(r.c.machines, noticeTime), r.restoreAny(exact)); err != nil {
		return fmt.Errorf("restore of the metadata: %w", err)
	}
	// The backup may have pool settings under which the cluster does not repair itself.
	err = errors.Join(r.restorePool(), r.giveUpShardDisks(st.Disks), r.awaitRedundancy("the restore"), eventually(repairTimeout, r.mastersCurrent))
	if err = cmp.Or(err, r.askLeader(&wire.ReleaseCleanup{}, &wire.Empty{}), r.awaitMerges()); err != nil {
		return fmt.Errorf("after the restore of the metadata: %w", err)
	}
	if exRestoreWithoutArchive.applies(!exact) {
		return errors.Join(r.checkInferred(before), r.scrub(), r.removeDisksAgain(r.replaced))
	}
	return errors.Join(check.verify(), r.scrub())
}

// giveUpShardDisks follows the advice for restored shard sets that wait for disks which are gone since the backup.
func (r *run) giveUpShardDisks(before []wire.DiskStatus) error {
	if !r.c.conf.has(withTier) {
		return nil
	}
	time.Sleep(operatorDelay)
	st, err := r.status()
	if err != nil {
		return err
	}
	for _, d := range st.Disks {
		removed := !slices.ContainsFunc(before, func(b wire.DiskStatus) bool { return b.ID == d.ID && b.State != "removed" })
		if id := ashlar.DiskID(d.ID); removed && (d.State == "offline" || d.State == "failed") || slices.Contains(r.replaced, id) {
			r.reappeared = append(r.reappeared, id)
		}
	}
	if !slices.ContainsFunc(st.Tiers, func(t report.TierStatus) bool { return t.Sets.Unavailable+t.Sets.Degraded+t.Sets.Rebuilding > 0 }) {
		return nil
	}
	return r.removeDisksAgain(r.reappeared)
}

// removeDisksAgain repeats the removals that an inexact restore has undone.
func (r *run) removeDisksAgain(disks []ashlar.DiskID) error {
	return eventually(repairTimeout, func() error {
		st, err := r.status()
		if err != nil {
			return err
		}
		for _, d := range st.Disks {
			if id := ashlar.DiskID(d.ID); d.State != "removed" && slices.Contains(disks, id) {
				err = errors.Join(err, r.administer(&wire.SetDisk{Disk: id, Remove: true, Force: true}))
			}
		}
		return err
	})
}

func (r *run) loseArchives() (err error) {
	for _, m := range r.c.machines {
		for _, d := range m.disks {
			if r.c.conf.has(withoutArchive) {
				err = errors.Join(err, d.mem.RemoveAll(path.Join(d.path, backupfile.LogDirName)))
			}
		}
	}
	return err
}

// restoreAny restores a random backup that an empty master lists. With exact, it takes a backup that the
// archive continues. The newest backup always qualifies.
func (r *run) restoreAny(exact bool) error {
	var list wire.MetadataBackups
	var backups []report.MetadataBackup
	err := eventually(readTimeout, func() error { return r.ask(r.c.masters()[0], &wire.ListMetadataBackups{}, &list) })
	if err = errors.Join(err, json.Unmarshal(list.JSON, &backups)); err != nil || len(backups) == 0 {
		return errors.Join(errors.New("no backup is listed"), err)
	}
	backups = slices.DeleteFunc(backups, func(b report.MetadataBackup) bool { return b.History == 0 })
	// Without the archive, only the newest backup knows of a disk that was given up.
	n := 1
	for n < len(backups) && backups[n].History == backups[0].History && !backups[n].ArchiveGap && (exact || !r.c.conf.has(withLoss)) {
		n++
	}
	// Most backups are from the idle end of the run, so prefer the older ones.
	for i := n - 1 - r.admin.rng.IntN(min(n, int(faultsFor/backupInterval))); ; i-- {
		if err := r.restoreOne(backups[i].ID); i == 0 || !errors.Is(err, errCopiesUnusable) {
			return err
		}
	}
}

// errCopiesUnusable is a correct refusal of an older backup.
var errCopiesUnusable = errors.New("faults have damaged every copy of the backup")

func (r *run) restoreOne(id string) error {
	q := &wire.RestoreMetadata{Nonce: r.c.random(), Backup: id, Apply: true}
	for {
		var state wire.JobState
		err := r.ask(r.c.masters()[0], q, &state)
		switch {
		case err != nil && strings.Contains(err.Error(), "every copy is unusable"):
			return errors.Join(errCopiesUnusable, err)
		case err != nil && ashlar.KindOf(err) == ashlar.Unreachable: // a connection from before the restart
			time.Sleep(time.Second)
		case err != nil || len(state.Result) > 0:
			r.c.trace.add("restored backup %s: %v", id, err)
			return err
		}
	}
}

// checkInferred compares the items with their contents before an inexact restore. Afterwards the oracle
// knows each item by the inode that has its data.
func (r *run) checkInferred(before map[*item][][]byte) error {
	var recovered []ashlar.Inode
	emptied := map[ashlar.Inode]bool{}
	for q := new(wire.ListChangedFiles); ; {
		var page wire.ChangedFiles
		if err := r.askLeader(q, &page); err != nil || len(page.Files) == 0 {
			if err != nil {
				return err
			}
			break
		}
		for _, f := range page.Files {
			if emptied[ashlar.Inode(f.Inode)] = slices.Contains(f.Changes, report.ChangeDeleted); slices.Contains(f.Changes, report.ChangeRecovered) {
				recovered = append(recovered, ashlar.Inode(f.Inode))
			}
		}
		q.From += uint64(len(page.Files))
	}
	if err := r.noteRecovered(recovered); err != nil {
		return err
	}
	return r.eachItem(func(_ context.Context, w *worker, it *item) error {
		if it.dir = 0; !it.writtenOnce {
			it.size = 0
		}
		same, err := w.hasBlocks(it.inode, it.offsets, before[it])
		// A file that is newer than the backup gives its inode to its first layer, which may be an old version.
		oldVersion := err == nil && !same && slices.Contains(recovered, it.inode)
		if gone := errors.Is(err, ashlar.Stale); !gone && !emptied[it.inode] && !oldVersion {
			if err == nil && !same {
				err = errors.New("it has other data")
			}
			if err != nil {
				return fmt.Errorf("%s after the restore: %w", it.name, err)
			}
			it.dropFinalHole(before[it])
			return nil
		}
		it.removed = true
		for _, ino := range recovered {
			if same, err := w.hasBlocks(ino, it.offsets, before[it]); same || err != nil {
				return err
			}
		}
		if slices.ContainsFunc(before[it], func(b []byte) bool { return !bytes.Equal(b, zeros[:len(b)]) }) {
			return fmt.Errorf("the data of %s is nowhere after the restore", it.name)
		}
		return nil
	})
}

// noteRecovered records the top layers of the files in lost+found.
func (r *run) noteRecovered(files []ashlar.Inode) error {
	defer setNode(setNode(r.admin.node))
	w := &worker{client: r.admin}
	for _, ino := range files {
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		ref, _, err := w.locate(ctx, &item{inode: ino, removed: true})
		if cancel(); err != nil {
			return fmt.Errorf("look up inode %d in lost+found: %w", ino, err)
		}
		r.c.recoveredLayers = append(r.c.recoveredLayers, ref.Layer)
	}
	return nil
}

// hasBlocks reports whether a file has the given blocks. It counts as zeros beyond its size, and where no
// segment covers it, as it does for clients.
func (w *worker) hasBlocks(ino ashlar.Inode, offsets []uint64, blocks [][]byte) (bool, error) {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	ref, size, err := w.locate(ctx, &item{inode: ino, removed: true})
	for i := 0; err == nil && i < len(offsets); i++ {
		b := make([]byte, history.BlockSize)
		if _, hole := ref.Layout.Locate(offsets[i], history.BlockSize); offsets[i] < size && hole == nil {
			err = w.store.ReadAt(ctx, ref, b[:min(size-offsets[i], history.BlockSize)], offsets[i])
		}
		if err == nil && !bytes.Equal(b, blocks[i]) || reportsDamage(err) && w.c.mayBeUnreadable(blockAt(ref, offsets[i])) {
			return false, nil
		}
	}
	return err == nil, err
}
