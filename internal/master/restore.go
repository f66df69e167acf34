package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/feature/metabackup"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
)

// This file restores a backup on a master whose directory is empty.

const (
	// restoreDir holds a backup while it is unpacked.
	restoreDir = "restore.tmp"
	// loadBatch is how many bytes of records are applied at once.
	loadBatch = 4 << 20
	// damagedShown bounds the damaged copies that a report names.
	damagedShown = 100
)

// restoreState is the last restore that a role was asked for. mu is a leaf.
type restoreState struct {
	mu    sync.Mutex
	nonce uint64
	job   *leader.Job
}

// restoreMetadata serves wire.RestoreMetadata. A restore continues if its caller goes away.
func (r *Role) restoreMetadata(ctx context.Context, req *rpc.Request) (wire.Message, error) {
	q, s := *req.Msg.(*wire.RestoreMetadata), &r.restore
	s.mu.Lock()
	if s.job == nil || s.nonce != q.Nonce {
		if s.job != nil && s.job.Running() {
			s.mu.Unlock()
			return nil, ashlar.E("restore metadata", ashlar.Exist, r.cfg.Name, errors.New("a restore is already running on this master; `ashlar status --wait` waits for its end"))
		}
		j, by := leader.NewJob(), req.Peer.Actor()
		r.startMu.Lock()
		if r.ctx.Err() == nil {
			r.wg.Go(func() { j.End(r.runRestore(&q, by, j)) })
		} else {
			j.End(nil, consensus.ErrStopped)
		}
		r.startMu.Unlock()
		s.nonce, s.job = q.Nonce, j
	}
	j := s.job
	s.mu.Unlock()
	return j.Poll(ctx, r.cfg.Clock)
}

func (r *Role) runRestore(q *wire.RestoreMetadata, by wire.Actor, j *leader.Job) (report *report.MetadataRestore, err error) {
	c, ctx := &r.cfg, r.ctx
	o := restartOptions{by: by, check: !q.Apply, withoutMissing: q.WithoutMissing, resetKeys: q.ResetKeys, rejoin: c.otherMasters(), progress: j.Progress}
	silent, err := c.refuseLiveMetadata(ctx, append(c.knownAddrs(true), c.Addr))
	if err != nil {
		return nil, err
	}
	if len(silent) > 0 && q.Apply && !q.WithoutMissing {
		return nil, restoreRefusal(ashlar.Invalid, "the masters at %s do not respond, and may have newer metadata; start them, or add --without-missing", strings.Join(silent, ", "))
	}
	dir := path.Join(c.Dir, restoreDir)
	defer func() { _ = c.FS.RemoveAll(dir) }() // otherwise the next restore does
	checkpoint, err := c.unpackNewest(ctx, q.Backup, dir, &o)
	if err != nil {
		return nil, err
	}
	if o.check {
		if report, err = c.restartFrom(ctx, checkpoint, o); err == nil && len(silent) > 0 {
			report.Notes = append(report.Notes, "the masters at "+strings.Join(silent, ", ")+" do not respond, and may have newer metadata")
		}
		return report, err
	}
	err = r.whileStopped(ctx, func() error {
		// Two masters that restore at once see each other here, because each has stopped first.
		if _, err := c.refuseLiveMetadata(ctx, c.knownAddrs(true)); err != nil {
			return err
		}
		if hasLog, err := consensus.HasLog(c.FS, c.consensusConfig().Dir); err != nil || hasLog {
			return errors.Join(err, restoreRefusal(ashlar.Exist, "this master has joined a cluster in the meantime; see `ashlar status`"))
		}
		report, err = c.restartFrom(ctx, checkpoint, o)
		return err
	})
	return report, err
}

func restoreRefusal(kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("restore metadata", kind, "", fmt.Errorf(format, args...))
}

// refuseLiveMetadata fails if one of the masters at some addresses is not empty. It returns the
// addresses that do not respond.
func (c *Config) refuseLiveMetadata(ctx context.Context, addrs []string) (silent []string, err error) {
	type answer struct {
		wire.FindLeaderReply
		err error
	}
	for i, a := range askAll(ctx, addrs, func(ctx context.Context, addr string) (a answer) {
		a.err = c.RPC.Call(ctx, addr, &wire.FindLeader{}, &a.FindLeaderReply)
		return a
	}) {
		switch {
		case a.err == nil && a.Leader != "":
			return nil, restoreRefusal(ashlar.Exist, "the cluster is running, and a restore would overwrite its metadata; see `ashlar status`")
		case a.err == nil && a.Initialised:
			return nil, restoreRefusal(ashlar.Exist, "the master at %s has metadata, which a restore never overwrites; %s", addrs[i], setAsideNext)
		case ashlar.KindOf(a.err) == ashlar.NotReady:
			return nil, restoreRefusal(ashlar.Exist, "the master at %s is not empty, or is restoring a backup itself (%s); %s", addrs[i], status.OneLine(a.err), setAsideNext)
		case a.err != nil:
			silent = append(silent, addrs[i])
		}
	}
	return silent, nil
}

// unpackNewest makes a checkpoint from the newest intact backup, or from the backup id unless that is
// empty. It describes that backup and the damaged copies in o.
func (c *Config) unpackNewest(ctx context.Context, id, dir string, o *restartOptions) (checkpoint string, err error) {
	o.progress("looking for backups", 0, 0)
	addrs := c.nodeAddrs(nil)
	for _, n := range c.reachNodes(ctx, addrs) {
		addrs = append(addrs, n.addr)
	}
	slices.Sort(addrs)
	for _, b := range c.backupPlaces().Backups(ctx, slices.Compact(addrs)) {
		for _, at := range b.Copies {
			if id != "" && b.ID != id {
				continue
			}
			checkpoint, err := c.unpack(ctx, b.ID, at, dir, o)
			if unreadable := new(copyError); !errors.As(err, &unreadable) || ctx.Err() != nil {
				return checkpoint, errors.Join(err, ctx.Err())
			}
			c.Logger.Warn("skipping an unusable copy of a metadata backup", "copy", at.String(), "err", err)
			if at.Error = status.OneLine(err); len(o.damaged) < damagedShown {
				o.damaged = append(o.damaged, at)
			}
		}
	}
	if len(o.damaged) == 0 {
		return "", restoreRefusal(ashlar.NotExist, "no data disk that responds has %s; start all nodes, give the command a backup file, or see %s",
			cmp.Or(id, "a backup"), rebuildPage)
	}
	var named []string
	for _, at := range o.damaged {
		named = append(named, at.String()+" ("+at.Error+")")
	}
	return "", restoreRefusal(ashlar.Invalid, "every copy is unusable: %s; choose another backup or file, or see %s", wire.Clip(strings.Join(named, ", "), 4*status.CauseMax), rebuildPage)
}

// copyError is a fault of one copy of a backup. Another copy may work.
type copyError struct{ error }

// unpack verifies a copy of a backup while it writes the records to a checkpoint in dir.
func (c *Config) unpack(ctx context.Context, id string, at report.MetadataCopy, dir string, o *restartOptions) (checkpoint string, err error) {
	disk, _ := backupfile.DiskOf(c.RPC.Call, at)
	var done uint64
	file, err := backupfile.NewReader(backupfile.Open(ctx, disk, id, func(n int) {
		done += uint64(n)
		o.progress("reading the backup "+id, done, at.Bytes)
	}))
	if err == nil && (file.Info.Cluster != c.Cluster || backupfile.ID(file.Info) != id) {
		err = fmt.Errorf("the file holds the backup %s of cluster %s", backupfile.ID(file.Info), file.Info.Cluster)
	}
	if err != nil {
		return "", &copyError{err}
	}
	if err := c.FS.RemoveAll(dir); err != nil {
		return "", err
	}
	store, err := kv.Open(c.stagingOptions(path.Join(dir, StoreDir)))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	var batch kv.Batch
	var storeErr error
	_, err = file.Records(func(key, value []byte) error {
		if batch.Set(key, value); batch.Bytes() >= loadBatch {
			storeErr = store.Apply(batch.Ops(), store.Applied()+1)
			batch.Reset()
		}
		return storeErr
	})
	if storeErr != nil {
		return "", storeErr
	}
	if err != nil {
		return "", &copyError{err}
	}
	if err := store.Apply(batch.Ops(), max(file.Info.Index, store.Applied()+1)); err != nil {
		return "", err
	}
	checkpoint = path.Join(dir, "checkpoint")
	if _, err = store.Checkpoint(checkpoint); err == nil {
		o.why, o.backup, o.asOf = "the backup "+id+" on "+at.String(), id, file.Info.Time
	}
	return checkpoint, err
}

func (c *Config) backupPlaces() *metabackup.Places {
	return &metabackup.Places{
		Cluster: c.Cluster, Name: c.Name, Addr: c.Addr, RPC: c.RPC, FS: c.FS, DirectoryBusy: c.recovery.directoryBusy,
		CheckUnlocked: c.CheckUnlocked, CheckOutside: c.CheckOutside,
	}
}

// listMetadataBackups serves wire.ListMetadataBackups. It needs no leader.
func (m *Master) listMetadataBackups(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
	addrs, err := leader.Query(m, func(tx meta.Tx) ([]string, error) { return m.cfg.nodeAddrs(tx), nil })
	if err != nil { // an administrator needs this list most when the store is damaged
		addrs = m.cfg.nodeAddrs(nil)
	}
	return m.cfg.backupPlaces().List(ctx, m, addrs)
}
