package namespace

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The trash purges entries one by one, so it can hold a part of a deleted tree. It counts the purged
// entries by directory, so that a restore can report that it is incomplete.

// sameDeletion is the longest time between the deletion of a file and of its directory for which
// the expiry of the file makes the directory incomplete.
const sameDeletion = int64(time.Hour)

// purgeCause says why an entry is purged.
type purgeCause uint8

const (
	purgeExpired purgeCause = iota
	purgeEarly              // the trash gives way
	purgeEmptied            // an administrator has asked for it
)

type trashGap struct {
	wire.TrashGap
	First int64 // the time of the oldest of these deletions
	Last  TrashTime
}

// trashGaps is the record of a volume's gaps, least recently changed first.
type trashGaps struct {
	list    []trashGap
	changed bool
}

func (r *trashGaps) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.List(c, &r.list, wire.TrashGapsMax, func(c *wire.Codec, g *trashGap) {
		wire.U64(c, &g.Dir)
		wire.U64(c, &g.Entries)
		wire.I64(c, &g.First)
		g.Last.fields(c)
	})
}

// loadGaps reads the gaps of a volume that can still affect a restore.
func (o trashOp) loadGaps(v ashlar.VolumeID) *trashGaps {
	r := new(trashGaps)
	o.loadTrashRecord(key.TrashGaps(v), r)
	retention := o.trashOf(v).Retention
	end, n := o.trashClock()-retention, len(r.list)
	r.list = slices.DeleteFunc(r.list, func(g trashGap) bool {
		return retention == 0 || g.Last.Clock < end && !IsTrashed(o.tx, g.Dir)
	})
	r.changed = len(r.list) != n
	return r
}

func (r *trashGaps) store(tx key.Tx, v ashlar.VolumeID) {
	switch {
	case !r.changed:
	case len(r.list) == 0:
		tx.Delete(key.TrashGaps(v))
	default:
		key.Store(tx, key.TrashGaps(v), &trashGaps{list: r.list[max(0, len(r.list)-wire.TrashGapsMax):]})
	}
}

// take removes and returns the gap of a directory, or the zero value.
func (r *trashGaps) take(dir ashlar.Inode) (g trashGap) {
	if i := slices.IndexFunc(r.list, func(g trashGap) bool { return g.Dir == dir }); i >= 0 {
		g = r.list[i]
		r.list, r.changed = slices.Delete(r.list, i, i+1), true
	}
	return g
}

// noteGap counts an entry that is about to be purged. The gap of a purged directory moves to its parent.
// In a live directory, only an early purge is a surprise.
func (o trashOp) noteGap(r *trashGaps, v ashlar.VolumeID, e *trashEntry, cause purgeCause) {
	below := r.take(e.Inode)
	if cause != purgeEarly {
		m, deleted := o.markOf(e.Parent)
		if !deleted {
			return
		}
		if parent := o.entryOf(v, m.Entry); parent == nil || cause == purgeExpired && parent.Clock-e.Clock > sameDeletion {
			return
		}
	}
	g := r.take(e.Parent)
	g.Dir, g.Entries, g.First = e.Parent, g.Entries+below.Entries+1, cmp.Or(g.First, below.First, e.Time)
	if g.Last.before(e.TrashTime) {
		g.Last = e.TrashTime
	}
	r.list, r.changed = append(r.list, g), true
}

// listGaps evaluates wire.ListTrashGaps.
func (o trashOp) listGaps(m *wire.ListTrashGaps) (wire.Message, error) {
	o.name = "list trash"
	reply, paths, top := new(wire.TrashGaps), trashPaths{}, strings.TrimSuffix(m.Path, "/")+"/"
	for _, g := range o.loadGaps(m.Volume).list {
		if g.Last.Time >= m.Since && (m.Until == 0 || g.First <= m.Until) && strings.HasPrefix(paths.of(o.op, g.Dir)+"/", top) {
			reply.List = append(reply.List, g.TrashGap)
		}
	}
	return reply, o.damage
}
