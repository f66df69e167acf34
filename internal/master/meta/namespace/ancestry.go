package namespace

import (
	"bytes"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica that is out of sync misses freezes and merges. If it has to take over its group, it must
// learn in which layers its data shows now. The records of layers describe the freezes. This file keeps
// the history of merges, and restarts the merges that the replica has missed.

// ancestryWork bounds the layers that one page of Ancestries names, apart from those of its last entry.
const ancestryWork = 16384

// mergeHistory lists the layers that were merged into a layer while a replica was out of sync.
type mergeHistory struct {
	Inode  ashlar.Inode     // whose top layer it was at the last merge, or 0
	Groups []ashlar.PGID    // that had such a replica at the last merge
	Layers []ashlar.LayerID // in ascending order
}

func (h *mergeHistory) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &h.Inode)
	wire.U32s(c, &h.Groups, groupsMax)
	wire.U64s(c, &h.Layers, wire.MergedLayersMax)
}

// takeHistory deletes the merge history of a layer, and returns it.
func takeHistory(tx key.Tx, id ashlar.LayerID) (h mergeHistory, err error) {
	ok, err := key.Load(tx, key.Merged(id), &h)
	if ok {
		tx.Delete(key.Merged(id))
	}
	return h, err
}

// recordMerge adds a finished merge to the history of the layer that stays. It deletes that history if
// no group lags, which means that every replica has made all these merges.
func recordMerge(tx key.Tx, m *Merging, stays, goes ashlar.LayerID, owner ashlar.Inode, lags func(ashlar.PGID) bool) error {
	lower, lowerErr := takeHistory(tx, m.Layer)
	upper, upperErr := takeHistory(tx, m.Child)
	if err := errors.Join(lowerErr, upperErr); err != nil {
		return err
	}
	h := mergeHistory{Inode: owner, Layers: union(lower.Layers, upper.Layers, []ashlar.LayerID{goes})}
	h.Groups = slices.DeleteFunc(union(lower.Groups, upper.Groups, m.Groups), func(g ashlar.PGID) bool { return !lags(g) })
	if len(h.Groups) > 0 {
		h.Layers = h.Layers[:min(len(h.Layers), wire.MergedLayersMax)] // a lagging replica has only the oldest
		key.Store(tx, key.Merged(stays), &h)
	}
	return nil
}

func union[T ashlar.PGID | ashlar.LayerID](lists ...[]T) []T {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// Ancestries returns, by group, a page of the layers that show the data of other layers in some groups.
// The first cursor is empty, and so is next after the last page.
func Ancestries(tx key.Tx, groups map[ashlar.PGID]bool, cursor []byte) (page map[ashlar.PGID][]wire.Ancestry, next []byte, err error) {
	kind, following := key.KindLayer, []byte(nil)
	lo, hi := key.Range(key.VolumePartition, key.KindMerged)
	if bytes.Compare(cursor, lo) >= 0 {
		kind = key.KindMerged
	} else {
		following = lo
		lo, hi = key.Range(key.VolumePartition, key.KindLayer)
	}
	if len(cursor) > 0 {
		lo = cursor
	}
	var keys [][]byte
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return len(keys) <= wire.AncestriesMax
	})
	o, work := &Op{Tx: tx, Name: "list the layers of files"}, 0
	page = map[ashlar.PGID][]wire.Ancestry{}
	for n, k := range keys {
		if n == wire.AncestriesMax || work >= ancestryWork {
			return page, k, nil
		}
		id := ashlar.LayerID(key.Tail64(k, 0))
		if _, stacked := tx.Get(key.Layer(id)); stacked && kind == key.KindMerged {
			continue // an earlier page had it
		}
		parents, merged, err := o.ancestry(id)
		if err != nil {
			return nil, nil, err
		}
		work += len(merged)
		for g, parent := range parents {
			if above, _ := slices.BinarySearch(merged, parent+1); groups[g] {
				page[g] = append(page[g], wire.Ancestry{Layer: id, Parent: parent, Merged: merged[above:]})
			}
		}
	}
	return page, following, nil
}

// ancestry returns the layers that were merged into a layer, and the layer below it in each group. That
// is 0 for a group that has only merged layers below it.
func (o *Op) ancestry(id ashlar.LayerID) (parents map[ashlar.PGID]ashlar.LayerID, merged []ashlar.LayerID, err error) {
	var h mergeHistory
	_, historyErr := key.Load(o.Tx, key.Merged(id), &h)
	own, _, err := o.layer(id)
	if err = errors.Join(err, historyErr); err != nil {
		return nil, nil, err
	}
	parents = map[ashlar.PGID]ashlar.LayerID{}
	add := func(parent ashlar.LayerID, groups []ashlar.PGID) {
		for _, g := range groups {
			if _, ok := parents[g]; !ok && (len(own.Children) == 0 || slices.Contains(own.Groups, g)) {
				parents[g] = parent
			}
		}
	}
	// Only a layer from RepeatMerge lacks groups that the layers below it have.
	for below, merging := own.Parent, true; below != 0 && merging; {
		l, _, err := o.layer(below)
		if err != nil {
			return nil, nil, err
		}
		add(below, l.Groups)
		_, merging = o.Tx.Get(key.Merge(below))
		below = l.Parent
	}
	add(0, h.Groups)
	return parents, h.Layers, nil
}

// RepeatMerge puts the merged layer id back below the layer that has its data, so that the leader
// merges it again in group g. It does nothing if that layer was deleted meanwhile.
func RepeatMerge(tx key.Tx, g ashlar.PGID, id, into ashlar.LayerID) error {
	o := &Op{Tx: tx, Name: "repeat merge"}
	upper, ok, err := o.layer(into)
	if err == nil && !ok {
		upper.Inode, ok, err = o.soleOwner(into)
	}
	for err == nil && ok && upper.Parent > id {
		into = upper.Parent
		upper, ok, err = o.layer(into)
	}
	if err != nil || !ok {
		return err
	}
	l, exists, err := o.layer(id)
	if err != nil || exists != (upper.Parent == id) {
		return err
	}
	if !exists {
		if l, err = o.insertLayer(id, into, &upper); err != nil {
			return err
		}
	}
	l.Groups = union(l.Groups, []ashlar.PGID{g})
	key.Store(tx, key.Layer(id), &l)
	return nil
}

// soleOwner returns the file whose only layer has a merge history, if that file still has the layer.
func (o *Op) soleOwner(id ashlar.LayerID) (ino ashlar.Inode, ok bool, err error) {
	var h mergeHistory
	var i Inode
	if ok, err = key.Load(o.Tx, key.Merged(id), &h); ok && err == nil {
		ok, err = key.Load(o.Tx, key.Inode(h.Inode), &i)
	}
	return h.Inode, ok && i.Object.Layer == id, err
}

// insertLayer links a layer that is to be merged in right below another, and returns its record.
func (o *Op) insertLayer(id, into ashlar.LayerID, upper *Layer) (Layer, error) {
	var pending Deletion // it follows the merge again
	if _, err := key.Load(o.Tx, key.Deletion(id), &pending); err != nil {
		return Layer{}, err
	}
	o.Tx.Delete(key.Deletion(id))
	l := Layer{Parent: upper.Parent, Children: []ashlar.LayerID{into}, Groups: pending.Groups}
	upper.Parent = id
	key.Store(o.Tx, key.Layer(into), upper)
	key.StoreMark(o.Tx, key.Merge(id))
	return l, o.replaceChild(l.Parent, into, id)
}
