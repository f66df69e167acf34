package master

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
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file decides when the leader backs up the metadata, and reports the result.

// Defaults and limits of the settings.
const (
	backupIntervalDefault = time.Hour
	backupIntervalMin     = time.Second
	backupIntervalMax     = 365 * 24 * time.Hour
	backupKeepDefault     = 6
	backupKeepMax         = 200
)

// Each of these times is shortened to the interval if that is shorter.
const (
	backupSoon     = 5 * time.Minute // until the first backup, and until the next attempt after a failure
	backupSettling = time.Minute     // for which a new leader starts no automatic backup
)

const (
	// backupLook is how often the leader checks whether a backup is due.
	backupLook = time.Second
	// backupRequestsKept is how many finished requests the leader remembers at least.
	backupRequestsKept = 64
)

type backupSettings struct {
	Interval  time.Duration // 0 for no automatic backups
	Keep      uint32
	Directory string
}

// backupRecord holds the settings and the results of backups. Times are by the leader's time of day.
type backupRecord struct {
	backupSettings
	Since int64 // from when a first backup is expected

	Last     string // ID of the newest verified backup
	LastTime int64
	Bytes    uint64
	Copies   uint32

	Attempted int64  // when the last attempt began
	Error     string // why it failed, completely or in part
	Trust     uint64 // version of the list of revoked keys at that time
}

// Fields implements key.Record.
func (r *backupRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.I64(c, &r.Interval)
	wire.U32(c, &r.Keep)
	wire.Text(c, &r.Directory, ashlar.PathMax)
	wire.I64(c, &r.Since)
	wire.Text(c, &r.Last, ashlar.NameMax)
	wire.I64(c, &r.LastTime)
	wire.U64(c, &r.Bytes)
	wire.U32(c, &r.Copies)
	wire.I64(c, &r.Attempted)
	wire.Text(c, &r.Error, causeMax)
	wire.U64(c, &r.Trust)
}

func loadBackupRecord(tx meta.Tx) (*backupRecord, error) {
	r := &backupRecord{backupSettings: backupSettings{Interval: backupIntervalDefault, Keep: backupKeepDefault}}
	if ok, err := key.Load(tx, key.Backup(), r); ok || err != nil {
		return r, err
	}
	cluster, err := meta.LoadCluster(tx)
	if cluster != nil {
		r.Since = cluster.Created
	}
	return r, err
}

// due reports whether an automatic backup should begin. A time in the future comes from a wrong clock.
// A change of trust is backed up at once, so that a restore does not bring back a revoked key.
func (r *backupRecord) due(now int64, trust uint64) bool {
	wait := r.Interval
	if r.Last == "" || r.Error != "" {
		wait = min(wait, backupSoon)
	}
	age := time.Duration(now - cmp.Or(r.Attempted, r.Since))
	return r.Interval > 0 && (age >= wait || age < -wire.ClockSkewMax || r.Last != "" && trust != r.Trust)
}

// backupQueue holds the backups that a leader is asked for. mu is a leaf.
type backupQueue struct {
	mu      sync.Mutex
	next    *job // requested and not begun
	by      *rpc.Peer
	current *job
	byNonce map[uint64]*job
}

// takeMetadataBackup serves wire.TakeMetadataBackup. The backup begins after the first request.
func (l *lead) takeMetadataBackup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q, nonce := &l.backups, r.Msg.(*wire.TakeMetadataBackup).Nonce
	q.mu.Lock()
	j := q.byNonce[nonce]
	if j == nil {
		if q.next == nil {
			by := *r.Peer
			q.next, q.by = newJob(), &by
		}
		if len(q.byNonce) >= backupRequestsKept {
			maps.DeleteFunc(q.byNonce, func(_ uint64, j *job) bool { return !j.running() })
		}
		if q.byNonce == nil {
			q.byNonce = map[uint64]*job{}
		}
		j, q.byNonce[nonce] = q.next, q.next
	}
	q.mu.Unlock()
	select {
	case l.backupWanted <- struct{}{}:
	default:
	}
	return j.poll(ctx, l.m.clk)
}

// begin returns the requested backup. If there is none, it returns a new one if automatic is set.
func (q *backupQueue) begin(automatic bool) (j *job, by *rpc.Peer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if j, by, q.next, q.by = q.next, q.by, nil, nil; j == nil && automatic {
		j = newJob()
	}
	q.current = j
	return j, by
}

func (q *backupQueue) running() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.current != nil && q.current.running()
}

// driveBackups is the goroutine that takes the backups, one at a time.
func (l *lead) driveBackups() {
	ticker := l.m.clk.NewTicker(backupLook)
	defer ticker.Stop()
	rested := l.began // backups take at most half of the time
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.backupWanted:
		case <-ticker.C():
		}
		rec, err := query(l, loadBackupRecord)
		if err != nil || !l.m.initialised.Load() {
			continue // status reports unreadable metadata
		}
		began := l.m.clk.Now()
		settled := began.Sub(l.began) >= min(rec.Interval, backupSettling) && !began.Before(rested)
		if j, by := l.backups.begin(settled && rec.due(l.m.clusterTime(), l.trusted.Load().trust.Version)); j != nil {
			j.end(l.backUp(j, by, rec))
			now := l.m.clk.Now()
			rested = now.Add(now.Sub(began))
		}
	}
}

// backUp takes one backup and records the result. It fails unless the backup is in every place that it should be.
func (l *lead) backUp(j *job, by *rpc.Peer, before *backupRecord) (*ashlar.MetadataBackup, error) {
	attempted, trust := l.m.clusterTime(), l.trusted.Load().trust.Version
	b, failure := l.storeBackup(j, before)
	err := l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		rec, err := loadBackupRecord(tx)
		if err != nil {
			return "", err
		}
		e, was := wire.Event{Kind: wire.EventMetadata, Subject: "backup"}, rec.Error
		if rec.Attempted, rec.Trust, rec.Error = attempted, trust, ""; b != nil {
			rec.Last, rec.LastTime, rec.Bytes, rec.Copies = b.ID, b.Time.UnixNano(), b.Copies[0].Bytes, uint32(len(b.Copies))
			e.What = fmt.Sprintf("%s stored and verified, copies: %d", b.ID, len(b.Copies))
		}
		if failure != nil {
			rec.Error = oneLine(failure)
			e.What, e.Cause = cmp.Or(e.What, "failed"), rec.Error
		}
		if key.Store(tx, key.Backup(), rec); b == nil && was != "" && by == nil {
			return "metadata backup", nil // the event log has this failure already
		}
		return "metadata backup", l.events(tx, by).Add(e)
	})
	if l.ctx.Err() != nil {
		return nil, l.m.notLeader()
	}
	if failure != nil {
		l.m.log.Warn("the metadata backup failed", "err", failure)
		return nil, ashlar.E("back up metadata", ashlar.Other, "", errors.New(oneLine(failure)))
	}
	if err != nil { // the job keeps its error, so the caller must not repeat the request
		return nil, ashlar.E("record metadata backup", ashlar.Other, b.ID, errors.New(oneLine(err)))
	}
	return b, nil
}

// setMetadataBackup serves wire.SetMetadataBackup.
func (l *lead) setMetadataBackup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.SetMetadataBackup)
	invalid := func(format string, args ...any) (wire.Message, error) {
		return nil, ashlar.E("change metadata backups", ashlar.Invalid, "", fmt.Errorf(format, args...))
	}
	switch interval := time.Duration(q.Interval); {
	case interval != 0 && (interval < backupIntervalMin || interval > backupIntervalMax):
		return invalid("the interval must be between 1s and 365d, or 0 for no automatic backups")
	case q.Keep > backupKeepMax:
		return invalid("at most %d backups can be kept", backupKeepMax)
	case q.Directory != "" && !path.IsAbs(q.Directory):
		return invalid("the directory must be an absolute path that exists on every master")
	}
	return &wire.Empty{}, l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		rec, err := loadBackupRecord(tx)
		if err != nil {
			return "", err
		}
		was := rec.backupSettings
		if rec.Keep = cmp.Or(q.Keep, rec.Keep); q.SetInterval {
			rec.Interval = time.Duration(q.Interval)
		}
		if q.SetDirectory {
			rec.Directory = q.Directory
		}
		if rec.backupSettings == was {
			return "", nil
		}
		if rec.Interval != was.Interval {
			rec.Since = l.m.clusterTime()
		}
		key.Store(tx, key.Backup(), rec)
		what := fmt.Sprintf("settings changed: interval %v, keep %d, directory %s", rec.Interval, rec.Keep, cmp.Or(rec.Directory, "none"))
		return "metadata backup settings", l.events(tx, r.Peer).Add(wire.Event{Kind: wire.EventMetadata, Subject: "backup", What: what})
	})
}

// metadataBackups adds the state of the backups to a status.
func (r *report) metadataBackups(tx meta.Tx) error {
	l := r.l
	rec, err := loadBackupRecord(tx)
	if err != nil {
		return err
	}
	s := &ashlar.MetadataBackupStatus{
		Interval: rec.Interval.Seconds(), Keep: int(rec.Keep), Directory: rec.Directory,
		Last: rec.Last, Bytes: rec.Bytes, Copies: int(rec.Copies), Error: rec.Error, Running: l.backups.running(),
	}
	newest := "there is no backup of the metadata"
	if r.s.MetadataBackup = s; rec.Last != "" {
		s.LastTime = time.Unix(0, rec.LastTime).UTC()
		newest = "the newest backup of the metadata is from " + s.LastTime.Format(time.DateTime) + " UTC"
	}
	if rec.Error != "" {
		r.risk(topic{kind: wire.RiskBackupFailed}, warning, "the last metadata backup failed: "+rec.Error,
			"free some space, or repair the disk or directory, and then run `ashlar metadata backup`")
	}
	// After an outage of the whole cluster, the new leader first gets time for a backup.
	age := time.Duration(l.m.clusterTime() - max(rec.LastTime, rec.Since))
	if grace := min(rec.Interval, backupSoon) + backupLook; rec.Interval > 0 && age > 2*rec.Interval+grace && l.m.clk.Now().Sub(l.began) > grace {
		r.risk(topic{kind: wire.RiskBackupOverdue}, warning, "a metadata backup is overdue: "+newest, "to see why, run `ashlar metadata backup`")
	}
	return nil
}
