package reconcile

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// protectSnapshots is called before a file gets data that differs from what the metadata knew. top is
// its new top layer, or 0. Volume snapshots that have the old data keep it if the disks still do.
// Otherwise they are deleted, because a snapshot must never show newer data.
func (r *Run) protectSnapshots(i *namespace.Inode, top ashlar.LayerID) {
	if !namespace.IsHolder(i) {
		if !namespace.SharesData(r.Meta, i.Attr.Inode) {
			return
		}
		if old := r.unchangedTop(i, i.Object.Layer, top); old != 0 {
			if r.trailOf(i, old).written != 0 {
				r.doubtSnapshots(i)
			}
			object := wire.Object{Layer: old, Gen: r.layer(old).gen(), Layout: i.Object.Layout}
			if old == i.Object.Layer {
				object.Gen = max(object.Gen, i.Object.Gen)
			}
			holder, err := namespace.KeepForSnapshots(r.Meta, r.Now, i, object)
			r.check(err)
			r.take(old, holder)
			return
		}
	}
	paths, err := namespace.DeleteSnapshotsWith(r.Meta, r.Now, i)
	r.check(err)
	for _, path := range paths {
		r.snapshots[path] = ashlar.ChangeDeleted
	}
}

// doubtSnapshots is called for a file whose chunks are newer than the metadata. A repair or a rebalancing makes
// chunks newer too. A client can have written to them only if the snapshots that share them were deleted after
// the backup, so the snapshots are kept. All snapshots of the volume are listed, because a search of each
// snapshot for each file would take too long.
func (r *Run) doubtSnapshots(i *namespace.Inode) {
	if r.doubted[i.Volume] || !namespace.IsHolder(i) && !namespace.SharesData(r.Meta, i.Attr.Inode) {
		return
	}
	r.doubted[i.Volume] = true
	paths, err := namespace.SnapshotPaths(r.Meta, i.Volume)
	r.check(err)
	for _, path := range paths {
		r.snapshots[path] = cmp.Or(r.snapshots[path], ashlar.ChangeWritten)
	}
}

// keepSnapshots is protectSnapshots for a file without chunks that may never have been written. Such a
// file must not cost the volume its snapshots, so they keep the empty layer.
func (r *Run) keepSnapshots(i *namespace.Inode) {
	if !namespace.IsHolder(i) && namespace.SharesData(r.Meta, i.Attr.Inode) {
		holder, err := namespace.KeepForSnapshots(r.Meta, r.Now, i, i.Object)
		r.check(err)
		r.take(i.Object.Layer, holder)
	}
}

// holderTop returns the top layer of a holder, or 0. Unlike a file, a holder takes no layer that may
// belong to a newer clone. That clone would be missing from lost+found, and be deleted with the snapshot.
func (r *Run) holderTop(holder *namespace.Inode) ashlar.LayerID {
	id := holder.Object.Layer
	if r.follow(id, holder.Attr.Inode, true) == id {
		return id
	}
	return r.unchangedTop(holder, id, 0)
}

// releaseNewLayers takes the layers that are newer than the metadata from holders whose snapshots are
// being deleted. The disks do not say whether a freeze made such a layer for a snapshot or for a clone.
// A clone must not be deleted with the snapshots, so recoverLayers gives it a name.
func (r *Run) releaseNewLayers() {
	_, hi := takenTable.all()
	r.each(r.Scratch, takenTable.key(uint64(r.FirstNew)), hi, func(k, _ []byte) {
		i, ino := new(namespace.Inode), r.takenBy(ashlar.LayerID(number(k, 0)))
		_, err := key.Load(r.Meta, key.Inode(ino), i)
		r.check(err)
		i.Attr.Inode = ino
		unused, err := namespace.IsUnusedHolder(r.Meta, i)
		if r.check(err); unused && !i.Cutting {
			r.Scratch.Delete(k)
			r.replaceLayer(i, i.Attr.Size)
		}
	})
}

// unchangedTop returns a free top layer, at or over a layer, that adds nothing to the layer that the
// metadata knows of a file. It returns 0 if there is none. A freeze gives its higher layer to the snapshots.
func (r *Run) unchangedTop(i *namespace.Inode, id, except ashlar.LayerID) ashlar.LayerID {
	l := r.layer(id)
	if id == except || !r.live(id, l) || r.takenBy(id) != 0 || r.unfinishedFreeze(id, l) != nil {
		return 0
	}
	if t := r.trailOf(i, id); !t.complete || t.newer || t.truncated {
		return 0
	}
	children := r.children(id)
	if len(children) == 0 {
		return id
	}
	if len(children) < wire.HeadsMax { // a merge may have begun to move data between the layers
		return 0
	}
	for _, c := range slices.Backward(children) {
		if top := r.unchangedTop(i, c, except); top != 0 {
			return top
		}
	}
	return 0
}
