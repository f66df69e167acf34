package trash

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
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

type gap struct {
	wire.TrashGap
	First int64 // the time of the oldest of these deletions
	Last  namespace.TrashTime
}

// gapList is the record of a volume's gaps, least recently changed first.
type gapList struct {
	list    []gap
	changed bool
}

func (r *gapList) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.List(c, &r.list, wire.TrashGapsMax, func(c *wire.Codec, g *gap) {
		wire.U64(c, &g.Dir)
		wire.U64(c, &g.Entries)
		wire.I64(c, &g.First)
		g.Last.Code(c)
	})
}

// loadGaps reads the gaps of a volume that can still affect a restore.
func loadGaps(o *namespace.Op, v ashlar.VolumeID) *gapList {
	r := new(gapList)
	o.Load(key.TrashGaps(v), r)
	retention := o.Trash().Record(v).Retention
	end, n := o.Trash().Clock()-retention, len(r.list)
	r.list = slices.DeleteFunc(r.list, func(g gap) bool {
		return retention == 0 || g.Last.Clock < end && !namespace.IsTrashed(o.Tx, g.Dir)
	})
	r.changed = len(r.list) != n
	return r
}

func (r *gapList) store(tx key.Tx, v ashlar.VolumeID) {
	switch {
	case !r.changed:
	case len(r.list) == 0:
		tx.Delete(key.TrashGaps(v))
	default:
		key.Store(tx, key.TrashGaps(v), &gapList{list: r.list[max(0, len(r.list)-wire.TrashGapsMax):]})
	}
}

// take removes and returns the gap of a directory, or the zero value.
func (r *gapList) take(dir ashlar.Inode) (g gap) {
	if i := slices.IndexFunc(r.list, func(g gap) bool { return g.Dir == dir }); i >= 0 {
		g = r.list[i]
		r.list, r.changed = slices.Delete(r.list, i, i+1), true
	}
	return g
}

// noteGap counts an entry that is about to be purged. The gap of a purged directory moves to its parent.
// In a live directory, only an early purge is a surprise.
func noteGap(o *namespace.Op, r *gapList, v ashlar.VolumeID, e *namespace.TrashEntry, cause purgeCause) {
	below := r.take(e.Inode)
	if cause != purgeEarly {
		m, deleted := o.Trash().Mark(e.Parent)
		if !deleted {
			return
		}
		if parent := o.Trash().Entry(v, m.Entry); parent == nil || cause == purgeExpired && parent.Clock-e.Clock > sameDeletion {
			return
		}
	}
	g := r.take(e.Parent)
	g.Dir, g.Entries, g.First = e.Parent, g.Entries+below.Entries+1, cmp.Or(g.First, below.First, e.Time)
	if g.Last.Before(e.TrashTime) {
		g.Last = e.TrashTime
	}
	r.list, r.changed = append(r.list, g), true
}

// listGaps evaluates wire.ListTrashGaps.
func listGaps(o *namespace.Op, m *wire.ListTrashGaps) (wire.Message, error) {
	o.Name = "list trash"
	reply, paths, top := new(wire.TrashGaps), dirPaths{}, strings.TrimSuffix(m.Path, "/")+"/"
	for _, g := range loadGaps(o, m.Volume).list {
		if g.Last.Time >= m.Since && (m.Until == 0 || g.First <= m.Until) && strings.HasPrefix(paths.of(o, g.Dir)+"/", top) {
			reply.List = append(reply.List, g.TrashGap)
		}
	}
	return reply, o.Damage
}
