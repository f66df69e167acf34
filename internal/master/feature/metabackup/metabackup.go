// Package metabackup backs up the metadata to the data disks, and finds those backups.
package metabackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/reconcile"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Archive is the archive of the log entries that follow the backups. logarchive.Archiver describes the methods.
type Archive interface {
	BeginBackup(ctx context.Context, disks []wire.UUID) error
	EndBackup(ctx context.Context, index uint64) error
	NeedsBackup() bool
	Disks() []wire.UUID
	Status() *report.MetadataArchiveStatus
}

type manager struct {
	l            leader.Leader
	term         *leader.Term
	store        *kv.Store
	archive      Archive
	places       *Places
	masters      func() []string
	trustVersion func() uint64

	backups   queue
	requested leader.Signal
	idleUntil clock.Time // automatic backups take at most half of the time
}

// New returns the feature for one term. masters returns the names of the masters. A change of
// trustVersion's result makes a backup due.
func New(l leader.Leader, store *kv.Store, archive Archive, places *Places, masters func() []string, trustVersion func() uint64) leader.Feature {
	f := &manager{l: l, term: l.Term(), store: store, archive: archive, places: places, masters: masters, trustVersion: trustVersion}
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.TakeMetadataBackup{}, Serve: f.takeMetadataBackup},
			{Request: &wire.SetMetadataBackup{}, Serve: f.setMetadataBackup},
			{Request: &wire.ListChangedFiles{}, Serve: f.listChangedFiles},
		},
		Tasks:  []leader.Task{{Name: "start a metadata backup", Every: checkEvery, Wake: f.requested.Subscribe(), Step: leader.Pass(f.step)}},
		Status: f.collect,
	}
}

// queue holds the backups that a leader is asked for. mu is a leaf.
type queue struct {
	mu      sync.Mutex
	next    *leader.Job // requested and not begun
	by      *rpc.Peer
	current *leader.Job
	byNonce map[uint64]*leader.Job
}

// takeMetadataBackup serves wire.TakeMetadataBackup. The backup begins after the first request.
func (f *manager) takeMetadataBackup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q, nonce := &f.backups, r.Msg.(*wire.TakeMetadataBackup).Nonce
	q.mu.Lock()
	j := q.byNonce[nonce]
	if j == nil {
		if q.next == nil {
			by := *r.Peer
			q.next, q.by = leader.NewJob(), &by
		}
		if len(q.byNonce) >= backupRequestsKept {
			maps.DeleteFunc(q.byNonce, func(_ uint64, j *leader.Job) bool { return !j.Running() })
		}
		if q.byNonce == nil {
			q.byNonce = map[uint64]*leader.Job{}
		}
		j, q.byNonce[nonce] = q.next, q.next
	}
	q.mu.Unlock()
	f.requested.Notify()
	return j.Poll(ctx, f.term.Clock)
}

// begin returns the requested backup. If there is none, it returns a new one if automatic is set.
func (q *queue) begin(automatic bool) (j *leader.Job, by *rpc.Peer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if j, by, q.next, q.by = q.next, q.by, nil, nil; j == nil && automatic {
		j = leader.NewJob()
	}
	q.current = j
	return j, by
}

func (q *queue) running() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.current != nil && q.current.Running()
}

// step takes a backup if one is requested or due. A failed backup has its own health problem.
func (f *manager) step(ctx context.Context) error {
	rec, err := leader.Query(f.l, loadRecord)
	if err != nil {
		return err
	}
	began := f.term.Clock.Now()
	mayStart := began.Sub(f.term.Began) >= min(rec.Interval, startDelay) && !began.Before(f.idleUntil)
	due := rec.due(f.term.ClusterTime(), f.trustVersion()) || rec.mayBeEarly(f.term.ClusterTime(), f.term.History) && f.archive.NeedsBackup()
	if j, by := f.backups.begin(mayStart && due); j != nil {
		j.End(f.backUp(ctx, j, by, rec))
		now := f.term.Clock.Now()
		f.idleUntil = now.Add(now.Sub(began))
	}
	return nil
}

// backUp takes one backup and records the result. It fails unless the backup is in every place that it should be.
func (f *manager) backUp(ctx context.Context, j *leader.Job, by *rpc.Peer, before *record) (*report.MetadataBackup, error) {
	attempted, trust := f.term.ClusterTime(), f.trustVersion()
	b, failure := f.storeBackup(ctx, j, before)
	err := f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		rec, err := loadRecord(tx)
		if err != nil {
			return "", err
		}
		e, was := wire.Event{Kind: wire.EventMetadata, Subject: "backup"}, rec.Error
		if rec.Attempted, rec.Trust, rec.Error = attempted, trust, ""; b != nil {
			rec.Last, rec.LastTime, rec.Bytes, rec.Copies = b.ID, b.Time.UnixNano(), b.Copies[0].Bytes, uint32(len(b.Copies))
			e.What = fmt.Sprintf("%s stored and verified, copies: %d", b.ID, len(b.Copies))
		}
		if failure != nil {
			rec.Error = status.OneLine(failure)
			e.What, e.Cause = cmp.Or(e.What, "failed"), rec.Error
		}
		if key.Store(tx, key.Backup(), rec); b == nil && was != "" && by == nil {
			return "metadata backup", nil // the event log has this failure already
		}
		return "metadata backup", f.term.Events(tx, by).Add(e)
	})
	if ctx.Err() != nil {
		return nil, leader.ErrTermEnded
	}
	if failure != nil {
		f.term.Log.Warn("the metadata backup failed", "err", failure)
		return nil, ashlar.E("back up metadata", ashlar.Other, "", errors.New(status.OneLine(failure)))
	}
	if err != nil { // the job keeps its error, so the caller must not repeat the request
		return nil, ashlar.E("record metadata backup", ashlar.Other, b.ID, errors.New(status.OneLine(err)))
	}
	return b, nil
}

// setMetadataBackup serves wire.SetMetadataBackup.
func (f *manager) setMetadataBackup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.SetMetadataBackup)
	invalid := func(format string, args ...any) (wire.Message, error) {
		return nil, ashlar.E("change metadata backups", ashlar.Invalid, "", fmt.Errorf(format, args...))
	}
	switch interval := time.Duration(q.Interval); {
	case interval != 0 && (interval < wire.IntervalMin || interval > wire.IntervalMax):
		return invalid("the interval must be between 1s and 365d, or 0 for no automatic backups")
	case q.Keep > wire.MetadataBackupsMax:
		return invalid("at most %d backups can be kept", wire.MetadataBackupsMax)
	case q.Directory != "" && !path.IsAbs(q.Directory):
		return invalid("the directory must be an absolute path that exists on every master")
	}
	if err := f.places.checkOutside(ctx, q.Directory); err != nil {
		return invalid("%w", err)
	}
	return &wire.Empty{}, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		rec, err := loadRecord(tx)
		if err != nil {
			return "", err
		}
		was := rec.settings
		if rec.Keep = cmp.Or(q.Keep, rec.Keep); q.SetInterval {
			rec.Interval = time.Duration(q.Interval)
		}
		if q.SetDirectory {
			rec.Directory = q.Directory
		}
		if rec.settings == was {
			return "", nil
		}
		if rec.Interval != was.Interval {
			rec.Since = f.term.ClusterTime()
		}
		key.Store(tx, key.Backup(), rec)
		what := fmt.Sprintf("settings changed: interval %v, keep %d, directory %s", rec.Interval, rec.Keep, cmp.Or(rec.Directory, "none"))
		return "metadata backup settings", f.term.Events(tx, r.Peer).Add(wire.Event{Kind: wire.EventMetadata, Subject: "backup", What: what})
	})
}

func (f *manager) collect(tx meta.Tx, facts *status.Facts) error {
	rec, err := loadRecord(tx)
	if err != nil {
		return err
	}
	s := &report.MetadataBackupStatus{
		Interval: rec.Interval.Seconds(), Keep: int(rec.Keep), Directory: rec.Directory,
		Last: rec.Last, Bytes: rec.Bytes, Copies: int(rec.Copies), Error: rec.Error, Running: f.backups.running(),
	}
	s.Archive = f.archive.Status()
	_, s.CleanupHeld = tx.Get(key.CleanupHold())
	if facts.MetadataBackup = s; rec.Last != "" {
		s.LastTime = time.Unix(0, rec.LastTime).UTC()
	}
	// After an outage of the whole cluster, the new leader first gets time for a backup.
	age := time.Duration(f.term.ClusterTime() - max(rec.LastTime, rec.Since))
	grace := min(rec.Interval, retryAfter) + checkEvery
	facts.BackupOverdue = rec.Interval > 0 && age > 2*rec.Interval+grace && f.term.Clock.Now().Sub(f.term.Began) > grace
	return nil
}

// listChangedFiles serves wire.ListChangedFiles.
func (f *manager) listChangedFiles(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	from, out := r.Msg.(*wire.ListChangedFiles).From, new(wire.ChangedFiles)
	err := f.l.Read(func(tx meta.Tx) error {
		var rec placement.Restore
		ok, err := key.Load(tx, key.Restore(), &rec)
		if err == nil && !ok {
			err = ashlar.E("list changed files", ashlar.NotExist, "", errors.New("the metadata of this cluster was never restored"))
		}
		if err != nil {
			return err
		}
		if from == 0 {
			out.Restore = rec.Report
		}
		_, hi := key.Range(0, key.KindChanged)
		tx.Scan(key.Changed(from), hi, func(_, v []byte) bool {
			var c reconcile.Change
			err = key.Decode(v, &c)
			out.Files = append(out.Files, c.ChangedFile)
			return err == nil && len(out.Files) < wire.ChangedFilesMax
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, f.l.Confirm(ctx)
}
