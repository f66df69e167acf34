package logarchive

import (
	"cmp"
	"context"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// disksMax bounds the disks in the record, and the disks that the leader tries at once.
const disksMax = 16

// record exists from the first backup on. The archive is off without it.
type record struct {
	Backup uint64      // the log index of the newest backup, or of the start of the first
	Disks  []wire.UUID // in the order of preference
}

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Backup)
	wire.List(c, &r.Disks, disksMax, func(c *wire.Codec, id *wire.UUID) { wire.Fixed(c, id[:]) })
}

// BeginBackup moves the archive to the disks of a backup that is about to begin. The first call starts the archive.
func (a *Archiver) BeginBackup(ctx context.Context, disks []wire.UUID) error {
	disks = disks[:min(len(disks), disksMax)]
	return a.change(ctx, func(r *record) { r.Backup, r.Disks = cmp.Or(r.Backup, a.log.Position().Index), disks })
}

// EndBackup records that a backup has the entries up to index.
func (a *Archiver) EndBackup(ctx context.Context, index uint64) error {
	return a.change(ctx, func(r *record) { r.Backup = index })
}

func (a *Archiver) change(ctx context.Context, edit func(*record)) error {
	defer a.changed.Notify()
	err := a.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		var r record
		if _, err := key.Load(tx, key.LogArchive(), &r); err != nil {
			return "", err
		}
		edit(&r)
		key.Store(tx, key.LogArchive(), &r)
		return "log archive", nil
	})
	return cmp.Or(err, a.l.Read(a.load))
}

func (a *Archiver) load(tx meta.Tx) error {
	var r record
	if _, err := key.Load(tx, key.LogArchive(), &r); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.Backup >= a.record.Backup { // a concurrent call may have read a newer record
		a.record = r
	}
	return nil
}
