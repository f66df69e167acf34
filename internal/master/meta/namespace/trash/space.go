package trash

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file finds the data that a purge would free.

// volumeScanMax is the most inodes that one call of FreedByVolume reads.
const volumeScanMax = 4096

// Item is an entry of a trash, or a deleted volume.
type Item struct {
	namespace.TrashTime
	Volume ashlar.VolumeID
	// Number orders the items of a volume. The deleted volume itself follows its entries.
	Number   uint64
	IsVolume bool
	Inode    ashlar.Inode // of the entry, or the volume's root
}

// Compare orders items by the time of their deletion.
func (a Item) Compare(b Item) int {
	return cmp.Or(cmp.Compare(a.Clock, b.Clock), cmp.Compare(a.Time, b.Time))
}

// Items returns the first items from a number on. It omits a deleted volume with several pools, which may have most of
// its data on other disks.
func (t *Info) Items(tx key.Tx, from uint64, limit int) (items []Item, _ error) {
	o := &namespace.Op{Tx: tx, Name: "read trash"}
	for _, e := range scanEntries(o, t.ID, max(t.First, from), t.Last+1, limit) {
		items = append(items, Item{TrashTime: e.TrashTime, Volume: t.ID, Number: e.ID, Inode: e.Inode})
	}
	if t.Deleted != nil && t.Pools == nil && len(items) < limit && from <= t.Last+1 {
		items = append(items, Item{TrashTime: *t.Deleted, Volume: t.ID, Number: t.Last + 1, IsVolume: true, Inode: t.Volume.Root})
	}
	return items, o.Damage
}

// FreedLayer is data that a purge would free.
type FreedLayer struct {
	wire.DeletedLayer
	Groups []ashlar.PGID
}

// FreedByEntries returns the data that the purge of each entry would free. That includes the data which the entry
// shares only with other files in the trash.
func FreedByEntries(tx key.Tx, entries []Item) ([][]FreedLayer, error) {
	s, all := newLayerWalk(tx), make([][]FreedLayer, len(entries))
	for n, e := range entries {
		if m, _ := s.ns.Trash().Mark(e.Inode); m.Entry != e.Number { // the file has other names, or a newer entry
			continue
		}
		if i := s.ns.InodeIfAny(e.Inode); i != nil && s.ownsTrashedData(i) {
			all[n] = s.freedBy(i)
		}
	}
	return all, s.ns.Damage
}

// FreedByVolume returns a part of the data that the erasure of a deleted volume would free. It reads the inodes
// from a number on, and returns the number at which to continue, or 0.
func FreedByVolume(tx key.Tx, v ashlar.VolumeID, from ashlar.Inode) (layers []FreedLayer, next ashlar.Inode, err error) {
	var files []*namespace.Inode
	read := 0
	_, hi := key.Range(key.VolumePartition, key.KindInode)
	tx.Scan(key.Inode(from), hi, func(k, value []byte) bool {
		i := &namespace.Inode{Attr: ashlar.Attr{Inode: key.Owner(k)}}
		if read++; read > volumeScanMax {
			next = i.Attr.Inode
		} else if err = key.Decode(value, i); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		} else if i.Volume == v && namespace.HasData(i) {
			files = append(files, i)
		}
		return next == 0 && err == nil
	})
	s := newLayerWalk(tx)
	for _, i := range files {
		layers = append(layers, s.freedBy(i)...)
	}
	return layers, next, cmp.Or(err, s.ns.Damage)
}

// layerWalk follows the layers of files without changing them.
type layerWalk struct {
	ns        *namespace.Op
	purgeable map[ashlar.LayerID]bool // caches isPurgeable
}

func newLayerWalk(tx key.Tx) layerWalk {
	return layerWalk{&namespace.Op{Tx: tx, Name: "read trash"}, map[ashlar.LayerID]bool{}}
}

func (s layerWalk) layerIfAny(id ashlar.LayerID) (l namespace.Layer) {
	s.ns.Load(key.Layer(id), &l)
	return l
}

// ownsTrashedData reports whether a file is trashed, and no snapshot of its volume has its data.
func (s layerWalk) ownsTrashedData(i *namespace.Inode) bool {
	return namespace.IsTrashed(s.ns.Tx, i.Attr.Inode) && !s.ns.Snapshots().SharesData(i)
}

// freedBy returns the layers of a file, down to the first that a file outside the trash still uses.
func (s layerWalk) freedBy(i *namespace.Inode) []FreedLayer {
	if !namespace.HasData(i) {
		return nil
	}
	id := i.Object.Layer
	layers := []FreedLayer{{wire.DeletedLayer{Layer: id}, i.Object.Layout.AllGroups()}}
	for l := s.layerIfAny(id); l.Parent != 0; {
		freed, parent := wire.DeletedLayer{Layer: l.Parent}, s.layerIfAny(l.Parent)
		for _, child := range parent.Children {
			if child != id && !s.isPurgeable(child) {
				freed.Survivor = child
			}
		}
		if layers = append(layers, FreedLayer{freed, parent.Groups}); freed.Survivor != 0 {
			break
		}
		id, l = l.Parent, parent
	}
	return layers
}

// isPurgeable reports whether only the trash keeps a layer.
func (s layerWalk) isPurgeable(id ashlar.LayerID) bool {
	result, known := s.purgeable[id]
	if known {
		return result
	}
	if l := s.layerIfAny(id); len(l.Children) > 0 {
		result = !slices.ContainsFunc(l.Children, func(child ashlar.LayerID) bool { return !s.isPurgeable(child) })
	} else if i := s.ns.InodeIfAny(l.Inode); i != nil {
		_, volumeDeleted := s.ns.Tx.Get(key.DeletedVolume(i.Volume))
		result = volumeDeleted || s.ownsTrashedData(i)
	}
	s.purgeable[id] = result
	return result
}

// purgeCandidates returns the entries that a purge may delete, and whether it may then erase the deleted volume.
func purgeCandidates(o *namespace.Op, v ashlar.VolumeID, p PurgeLimits) (entries []*namespace.TrashEntry, volume bool) {
	if p.Only == nil {
		return oldestEntries(o, v, purgeMax), true
	}
	for _, item := range p.Only {
		if item.IsVolume {
			volume = true
		} else if e := o.Trash().Entry(v, item.Number); e != nil && len(entries) < purgeMax {
			entries = append(entries, e)
		}
	}
	return entries, volume
}
