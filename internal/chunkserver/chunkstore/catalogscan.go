package chunkstore

import (
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scanPage is how many names a long scan reads at a time.
const scanPage = 1024

// cursor reads one ordered list of the catalog, of which a part is in the tables and a part in memory.
type cursor[T any] struct {
	compare func(a, b T) int
	// stored calls f for the items in the tables from one on, until it returns false.
	stored func(t *tables, from T, f func(T) bool) error
	// recent does the same for the items in memory. It and hidden are called with catalog.mu held.
	recent func(from T, f func(T) bool)
	// hidden reports whether an item of the tables is replaced by something in memory.
	hidden func(T) bool
}

// page returns up to limit items from one on. It returns fewer only at the end of the list.
func (c cursor[T]) page(v *catalog, from T, limit int) (out []T, err error) {
	for batch := limit; len(out) < limit; {
		v.mu.Lock()
		t, version := v.tables, v.version
		v.mu.Unlock()
		// One more item is read than is needed. The next round continues there.
		var items []T
		if t != nil {
			err = c.stored(t, from, func(item T) bool { items = append(items, item); return len(items) <= batch })
		}
		more := len(items) > batch
		v.mu.Lock()
		if err != nil || v.version != version {
			if err != nil {
				err = v.dropTables(t, err)
			}
			if v.mu.Unlock(); err != nil {
				return nil, err
			}
			continue
		}
		next, n := from, 0
		if more {
			next, items = items[batch], items[:batch]
		}
		items = slices.DeleteFunc(items, c.hidden)
		c.recent(from, func(item T) bool {
			if n++; n > limit || more && c.compare(item, next) >= 0 {
				return false
			}
			items = append(items, item)
			return true
		})
		v.mu.Unlock()
		slices.SortFunc(items, c.compare)
		if out, from, batch = append(out, items...), next, max(batch, min(2*batch, scanPage)); !more {
			break
		}
	}
	return out[:min(len(out), limit)], nil
}

// namedRow is the part of an entry that a scan of names returns.
type namedRow struct {
	wire.ChunkKey
	unread   bool
	unsure   bool   // the file may have more than the row says
	blocks   uint64 // that have data
	modified uint64
	stripe   stripeRow
}

func (e *entry) named() namedRow {
	return namedRow{e.key.inGroup(), e.awaitsRebuild(), e.partial || e.unread, blocksOf(e.bounds()), e.modified, e.stripe}
}

// scan returns up to limit chunks of a group from one on, in layers up to last. It lists no directory.
func (v *catalog) scan(g ashlar.PGID, from wire.ChunkKey, last ashlar.LayerID, limit int) ([]namedRow, error) {
	return cursor[namedRow]{
		compare: func(a, b namedRow) int { return a.Compare(b.ChunkKey) },
		stored: func(t *tables, from namedRow, f func(namedRow) bool) error {
			end := append(chunkKey(Key{g, last, math.MaxUint32}), 0)
			return t.rows(chunkKey(Key{g, from.Layer, from.Index}), end, func(e *entry) bool { return f(e.named()) })
		},
		recent: func(from namedRow, f func(namedRow) bool) {
			v.recent.Ascend(keyed{key: Key{g, from.Layer, from.Index}}, func(e keyed) bool {
				return e.key.Group == g && e.key.Layer <= last && (!e.listed() || f(e.named()))
			})
		},
		hidden: func(r namedRow) bool { return v.find(Key{g, r.Layer, r.Index}) != nil },
	}.page(v, namedRow{ChunkKey: from}, limit)
}

// names is scan, after the directories that it covers are listed.
func (v *catalog) names(g ashlar.PGID, from wire.ChunkKey, last ashlar.LayerID, limit int) ([]wire.ChunkKey, error) {
	for {
		drops := v.drops.Load()
		if err := v.listLayers(g, layerRange{from.Layer, last}); err != nil {
			return nil, err
		}
		rows, err := v.scan(g, from, last, limit)
		if err != nil {
			return nil, err
		}
		if v.drops.Load() == drops {
			out := make([]wire.ChunkKey, len(rows))
			for i, r := range rows {
				out[i] = r.ChunkKey
			}
			return out, nil
		}
	}
}

// after returns the name that follows k.
func after(k wire.ChunkKey) wire.ChunkKey {
	if k.Index++; k.Index == 0 {
		k.Layer++
	}
	return k
}

// eachName calls f for the chunks of a group in a range of layers, in order.
func (v *catalog) eachName(g ashlar.PGID, r layerRange, f func(Key)) error {
	for from := (wire.ChunkKey{Layer: r.first}); ; {
		page, err := v.names(g, from, r.last, scanPage)
		for _, k := range page {
			f(Key{g, k.Layer, k.Index})
		}
		if err != nil || len(page) < scanPage {
			return err
		}
		from = after(page[len(page)-1])
	}
}

// keysIn returns the chunks that the catalog has in a directory, in order. A directory holds one run of
// layers in every stride, and the scan skips from one run to the next.
func (v *catalog) keysIn(dir slotKey) (out []Key, err error) {
	const stride = fanout * fanout
	run := ashlar.LayerID(dir.slot) * fanout
	for from, limit := (wire.ChunkKey{Layer: run}), 8; ; {
		page, err := v.scan(dir.group, from, math.MaxUint64, limit)
		for _, r := range page {
			if slotOf(r.Layer) == dir.slot {
				out = append(out, Key{dir.group, r.Layer, r.Index})
			}
		}
		if err != nil || len(page) < limit {
			return out, err
		}
		last := page[limit-1].ChunkKey
		if slotOf(last.Layer) == dir.slot {
			from, limit = after(last), min(2*limit, scanPage)
		} else if from, limit = (wire.ChunkKey{Layer: last.Layer&^(stride-1) + run}), 8; from.Layer < last.Layer {
			from.Layer += stride
		}
		if from.Compare(last) <= 0 { // it has wrapped around
			return out, nil
		}
	}
}

// changesFrom returns up to limit changes of a group from a position on. It returns only deletions if
// from is one, and otherwise none.
func (v *catalog) changesFrom(g ashlar.PGID, from Change, limit int) ([]Change, error) {
	kind, recent := byte(keyChange), v.changes
	if from.Deleted {
		kind, recent = keyDeletion, v.deletions
	}
	return cursor[Change]{
		compare: compareChanges,
		stored: func(t *tables, from Change, f func(Change) bool) error {
			return t.changes(changeKey(groupChange{g, from}), groupEnd(kind, g), func(c groupChange) bool { return f(c.Change) })
		},
		recent: func(from Change, f func(Change) bool) {
			recent.Ascend(groupChange{g, from}, func(c groupChange) bool { return c.group == g && f(c.Change) })
		},
		hidden: func(c Change) bool {
			if c.Deleted {
				_, found := recent.Get(groupChange{g, c})
				return found
			}
			return v.find(Key{g, c.Layer, c.Index}) != nil
		},
	}.page(v, from, limit)
}
