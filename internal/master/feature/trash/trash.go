// Package trash purges deleted files and volumes when their retention ends, or when their space is needed.
package trash

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The defaults of Config.
const (
	RetentionDefault = 24 * time.Hour
	EntriesDefault   = 10_000_000
	HeadroomDefault  = 2 << 30
)

// Config has the settings of the trash. A zero field selects its default.
type Config struct {
	// Retention applies to new volumes. If it is negative, new volumes have no trash.
	Retention time.Duration
	// Entries is the most entries in all trashes together.
	Entries uint64
	// Headroom is the space on each disk that the trash never uses, in bytes.
	Headroom uint64
}

// Purger purges the trash during one term.
type Purger struct {
	l        leader.Leader
	term     *leader.Term
	config   Config
	capacity func(pool uint32) placement.Capacity
	sizes    atomic.Pointer[map[uint32]uint64] // of the trashed files by pool; a published map never changes

	// Only the task uses these fields.
	clock    int64      // namespace.TrashClock
	counted  clock.Time // the moment up to which clock has counted
	short    map[placement.FileSystemID]*shortage
	searches map[placement.FileSystemID]*search
	reports  map[string]*purgeReport // by cause
}

// New returns the Purger of a term.
func New(l leader.Leader, c Config, capacity func(pool uint32) placement.Capacity) *Purger {
	c.Retention = cmp.Or(c.Retention, RetentionDefault)
	c.Entries = cmp.Or(c.Entries, EntriesDefault)
	c.Headroom = cmp.Or(c.Headroom, HeadroomDefault)
	k := &Purger{l: l, term: l.Term(), config: c, capacity: capacity, counted: l.Term().Began, reports: map[string]*purgeReport{}}
	k.short, k.searches = map[placement.FileSystemID]*shortage{}, map[placement.FileSystemID]*search{}
	k.sizes.Store(new(map[uint32]uint64))
	return k
}

// Feature declares the operations on the trash, and the purge.
func (k *Purger) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.SetTrash{}, Audit: audit.Event(setEvent)},
			{Request: &wire.RestoreTrash{}, Audit: audit.Event(func(_ meta.Tx, m *wire.RestoreTrash) wire.Event {
				return startEvent("restore", m.Path, m.Total)
			})},
			{Request: &wire.LeaveInTrash{}, Audit: audit.None}, // the restore that follows has the event
			{Request: &wire.EmptyTrash{}, Audit: audit.Event(func(_ meta.Tx, m *wire.EmptyTrash) wire.Event {
				return startEvent("permanent deletion", m.Path, m.Total)
			})},
			{Request: &wire.RestoreVolume{}, Audit: audit.Event(func(tx meta.Tx, m *wire.RestoreVolume) wire.Event {
				return wire.Event{Kind: wire.EventTrash, Subject: trash.DeletedVolumeName(tx, m.Volume), What: "deleted volume restored as " + m.Name}
			})},
			{Request: &wire.EraseVolume{}, Wakes: &k.term.Wakeups.Volumes, Audit: audit.Event(func(tx meta.Tx, m *wire.EraseVolume) wire.Event {
				return wire.Event{Kind: wire.EventTrash, Subject: trash.DeletedVolumeName(tx, m.Volume), What: "deleted volume erased permanently"}
			})},
		},
		Tasks: []leader.Task{{Name: "purge the trash", Step: k.step}},
		Status: func(tx meta.Tx, f *status.Facts) (err error) {
			f.TrashBytes = *k.sizes.Load()
			f.Trashes, err = trash.All(tx)
			return err
		},
	}
}

// Bytes returns the size of the trashed files in a pool.
func (k *Purger) Bytes(pool uint32) uint64 { return (*k.sizes.Load())[pool] }

// Retention returns the retention of new volumes, or 0 if they have no trash.
func (k *Purger) Retention() time.Duration { return max(0, k.config.Retention) }

func setEvent(_ meta.Tx, m *wire.SetTrash) wire.Event {
	e := wire.Event{Kind: wire.EventTrash, Subject: m.Volume, What: "turned off"}
	if m.Retention > 0 {
		e.What = fmt.Sprint("retention set to ", time.Duration(m.Retention))
	}
	return e
}

// startEvent describes a job of many requests. Only its first request has a total, and an event.
func startEvent(job, path string, total uint64) wire.Event {
	if total == 0 {
		return wire.Event{}
	}
	return wire.Event{Kind: wire.EventTrash, Subject: path, What: fmt.Sprintf("%s of %d entries started", job, total)}
}
