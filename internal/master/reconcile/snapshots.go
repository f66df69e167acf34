package reconcile

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// protectSnapshots is called before a file gets data that differs from what the metadata knew. top is
// its new top layer, or 0. The volume snapshots that share the old data get the layer that has it now.
func (r *Run) protectSnapshots(i *namespace.Inode, top ashlar.LayerID) {
	if !namespace.SharesData(r.Meta, i.Attr.Inode) {
		return
	}
	old := r.snapshotTop(i, i.Attr.Inode, top)
	if old == 0 && top != 0 && r.mayBeMerged(i, top) { // the file was deleted, and has taken the snapshots' layer
		r.doubtSnapshots(i)
		return
	}
	r.giveToSnapshots(i, r.snapshotObject(i, old))
	if old == i.Object.Layer && top != 0 && r.layer(top).stacked() { // the old layer may still be the file's
		r.keepCopy(r.takenBy(old))
	}
}

// snapshotTop returns a free top layer with the data that the metadata knows of a file or of its holder, or 0.
func (r *Run) snapshotTop(i *namespace.Inode, file ashlar.Inode, except ashlar.LayerID) ashlar.LayerID {
	if top := r.unchangedTop(i, i.Object.Layer, except); top != 0 {
		return top
	}
	// After a merge, the data is in a newer layer that names the file, or shows in a new layer over a lower layer.
	candidates := r.linked(ownerTable, uint64(file))
	for id := r.storedLayer(i.Object.Layer).Parent; id != 0; id = r.storedLayer(id).Parent {
		if candidates = append(candidates, r.children(id)...); r.live(id, r.layer(id)) {
			break
		}
	}
	var tops []ashlar.LayerID
	for _, id := range candidates {
		if id < r.FirstNew || r.writtenAfterFreeze(id) {
			continue
		}
		if top := r.unwrittenTop(id, except); top != 0 && r.mayBeMerged(i, top) && !r.belongsToLaterFile(i, id, top) {
			tops = append(tops, top)
		}
	}
	if len(tops) == 0 {
		return 0
	}
	// The first freeze has kept the oldest data.
	return slices.MinFunc(tops, func(a, b ashlar.LayerID) int { return cmp.Compare(r.unwrittenSince(a), r.unwrittenSince(b)) })
}

// belongsToLaterFile reports whether a layer names a file that is matched after i, and that will get top.
func (r *Run) belongsToLaterFile(i *namespace.Inode, id, top ashlar.LayerID) bool {
	owner := r.layer(id).owner
	_, known := r.Meta.Get(key.Inode(owner))
	return known && owner > i.Attr.Inode && r.ownedTop(r.inode(owner)) == top
}

// writtenAfterFreeze reports whether a layer has chunks that are newer than the layer. No merge can have
// moved older chunks up into it while the other layer of its freeze exists.
func (r *Run) writtenAfterFreeze(id ashlar.LayerID) bool {
	l := r.layer(id)
	siblings := r.children(l.parent())
	return l.hasChunks() && (slices.Contains(siblings, id-1) || slices.Contains(siblings, id+1))
}

// unwrittenSince returns the oldest new layer of a stack from which on no layer has chunks, or else its top layer.
func (r *Run) unwrittenSince(top ashlar.LayerID) ashlar.LayerID {
	l := r.layer(top)
	if parent := l.parent(); parent >= r.FirstNew && parent < top && !l.hasChunks() && r.addsNothing(parent) {
		return r.unwrittenSince(parent)
	}
	return top
}

// addsNothing reports whether a new layer was neither written nor truncated.
func (r *Run) addsNothing(id ashlar.LayerID) bool {
	return !r.layer(id).hasChunks() && !r.wasTruncated(id)
}

// unwrittenTop returns a free top layer that shows the same data as a layer, or 0.
func (r *Run) unwrittenTop(id, except ashlar.LayerID) ashlar.LayerID {
	l, children := r.layer(id), r.children(id)
	if id == except || !r.isFree(id, l) || r.unfinishedFreeze(id, l) != nil {
		return 0
	}
	if len(children) == 0 {
		return id
	}
	for _, c := range slices.Backward(children) {
		if top := r.unwrittenTop(c, except); top != 0 && r.addsNothing(c) {
			return top
		}
	}
	return 0
}

// mayBeMerged reports whether a top layer can show the data of a file whose own layer was merged, at least in part.
func (r *Run) mayBeMerged(i *namespace.Inode, top ashlar.LayerID) bool {
	id := i.Object.Layer
	old := r.layer(id)
	merged := !r.live(id, old) || old.gen() == wire.GenerationMerged || r.mayBeMergingUp(i, top)
	if !merged || r.layer(top).gen() > 1 {
		return false
	}
	// A layer that never was in a stack and has less data is probably a rewritten version of the file.
	return r.fits(i, top) && (r.layer(top).stacked() || dataEnd(&i.Object.Layout, r.visible(top), i.Attr.Size) >= i.Attr.Size)
}

// mayBeMergingUp reports whether an unfinished upward merge of a file's layer explains all chunks between it and a
// top layer. A moved chunk can look like a write, but the lower layer no longer has it.
func (r *Run) mayBeMergingUp(i *namespace.Inode, top ashlar.LayerID) bool {
	children := r.children(i.Object.Layer)
	if len(children) != 1 || r.trailOf(i, top).truncated {
		return false
	}
	for top > children[0] && r.addsNothing(top) && r.layer(top).parent() < top {
		top = r.layer(top).parent()
	}
	return top == children[0] && !slices.ContainsFunc(r.chunks(top), func(c chunk) bool {
		_, below := r.Scratch.Get(chunkTable.key(uint64(i.Object.Layer), uint64(c.group), uint64(c.Index)))
		return below
	})
}

// fits reports whether a file's layout and size reach all data of a top layer. The data may end earlier,
// because the file can end in a hole.
func (r *Run) fits(i *namespace.Inode, top ashlar.LayerID) bool {
	chunks, layout := r.visible(top), &i.Object.Layout
	return !slices.ContainsFunc(chunks, func(c chunk) bool { return !locates(layout, &c) }) &&
		r.grownSize(layout, chunks, i.Attr.Size) == i.Attr.Size
}

// snapshotObject returns the object for the snapshots that have the data of a file or holder, and lists them
// unless the data is surely unchanged. With top 0 the data is gone, and reads of the object fail.
func (r *Run) snapshotObject(i *namespace.Inode, top ashlar.LayerID) wire.Object {
	if top != 0 {
		if top != i.Object.Layer || r.mayBePartlyDeleted(i, top) {
			r.doubtSnapshots(i)
		}
		object := wire.Object{Layer: top, Gen: r.layer(top).gen(), Layout: i.Object.Layout}
		if !r.isUnchanged(i) { // after a rollback, the file can have grown in this layer
			object.Layout = r.layoutOf(r.visible(top), object.Layout, r.layer(top).groups())
		}
		if top == i.Object.Layer {
			object.Gen = max(object.Gen, i.Object.Gen)
		}
		return object
	}
	paths, err := snapshot.PathsWith(r.Meta, i)
	r.check(err)
	for _, path := range paths {
		r.snapshots[path] = report.ChangeIncomplete
	}
	return r.unreadableObject()
}

// unreadableObject returns a new object whose reads fail.
func (r *Run) unreadableObject() wire.Object {
	if r.unreadable == nil {
		layout, err := namespace.UnreadableLayout(r.Meta)
		r.check(err)
		r.unreadable = &layout
	}
	id, err := namespace.NewLayer(r.Meta)
	r.check(err)
	return wire.Object{Layer: id, Gen: 1, Layout: *r.unreadable}
}

// doubtSnapshots is called for a file whose layer has changed after the metadata. A repair or a rebalancing changes
// it too. A client can have written to the layer only if the snapshots that share it were deleted after
// the backup, so the snapshots are kept. All snapshots of the volume are listed, because a search of each
// snapshot for each file would take too long.
func (r *Run) doubtSnapshots(i *namespace.Inode) {
	if r.doubted[i.Volume] || !namespace.IsHolder(i) && !namespace.SharesData(r.Meta, i.Attr.Inode) {
		return
	}
	r.doubted[i.Volume] = true
	paths, err := snapshot.Paths(r.Meta, i.Volume)
	r.check(err)
	for _, path := range paths {
		r.snapshots[path] = cmp.Or(r.snapshots[path], report.ChangeWritten)
	}
}

// giveToSnapshots gives an object to the snapshots that share the data of a live file, if there are any.
func (r *Run) giveToSnapshots(i *namespace.Inode, object wire.Object) {
	if namespace.SharesData(r.Meta, i.Attr.Inode) {
		holder, err := namespace.KeepForSnapshots(r.Meta, r.Now, i, object)
		r.check(err)
		r.take(object.Layer, holder)
		if object.Layer != i.Object.Layer {
			r.keepCopy(holder)
		}
	}
}

// matchHolder finds the layer of a holder. The size of a holder never changes.
func (r *Run) matchHolder(i *namespace.Inode) {
	var err error
	i.Attr.Mtime, err = namespace.ModifiedInSnapshots(r.Meta, i)
	r.check(err)
	id, l := i.Object.Layer, r.layer(i.Object.Layer)
	top, changed := id, !r.isUnchanged(i)
	if changed {
		r.doubtSnapshots(i)
	}
	if r.follow(id, i.Attr.Inode, true) != id {
		top = r.snapshotTop(i, i.Parent, 0)
	}
	var changes []string
	if top == 0 && (r.hadData(id, l) || r.expectsChunks(i)) {
		changes = []string{report.ChangeDeleted}
	}
	if top == 0 && !r.hadData(id, l) { // the file may never have been written
		top = id
	}
	c := &namespace.Content{Object: r.snapshotObject(i, top), Size: i.Attr.Size}
	r.continueFreeze(c, r.layer(c.Object.Layer))
	r.take(c.Object.Layer, i.Attr.Inode)
	if top != id || changed || i.LayerChanging {
		r.check(meta.Namespace.SetContent(r.Meta, r.Now, i.Attr.Inode, c))
	}
	if top != id || changed { // a rollback may have given the layer to the file
		r.keepCopy(i.Attr.Inode)
	}
	r.report(i, c.Size, changes)
}

// unchangedTop returns a free top layer, at or over a layer, that adds nothing to the layer that the
// metadata knows of a file. It returns 0 if there is none. A freeze gives its higher layer to the snapshots.
func (r *Run) unchangedTop(i *namespace.Inode, id, except ashlar.LayerID) ashlar.LayerID {
	l := r.layer(id)
	if id == except || !r.isFree(id, l) || r.unfinishedFreeze(id, l) != nil {
		return 0
	}
	if t := r.trailOf(i, id); !t.complete || t.newer || t.truncated {
		return 0
	}
	children := r.children(id)
	if len(children) == 0 {
		// After a downward merge into the file's layer, this can be a newer and larger clone.
		if id != i.Object.Layer && r.layer(i.Object.Layer).noted > i.Attr.Mtime && !r.fits(i, id) {
			return 0
		}
		return id
	}
	for _, c := range slices.Backward(children) {
		if top := r.unchangedTop(i, c, except); top != 0 {
			return top
		}
	}
	return 0
}
