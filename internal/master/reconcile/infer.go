package reconcile

import (
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// This file infers the layer of each file, if the log archive does not reach the state of the disks.

// The passes for files whose top layer is gone. Such a file may have been deleted, so it must not take a
// layer from a closer relative.
const (
	overParent   = iota // a file looks over the parent of its layer
	overAncestor        // a file looks further down
	overNewer           // a file looks over a layer that names a newer file
	lastHolders         // a holder takes what the files have left
)

// matchFiles gives each file of the metadata the layer that holds its data now.
func (r *Run) matchFiles() {
	r.eachFile(r.matchFile)
	for pass := uint64(overParent); pass <= lastHolders; pass++ {
		lo, hi := deferredTable.under(pass)
		r.each(r.Scratch, lo, hi, func(k, _ []byte) {
			switch i := r.inode(ashlar.Inode(number(k, 1))); {
			case pass == lastHolders:
				r.matchHolder(i)
			case pass == overParent && r.successor(i, 1) == 0:
				r.postpone(i, overAncestor)
			default:
				r.update(i, r.successor(i, namespace.StackMax))
			}
		})
	}
}

func (r *Run) postpone(i *namespace.Inode, pass uint64) {
	key.StoreMark(r.Scratch, deferredTable.key(pass, uint64(i.Attr.Inode)))
}

func (r *Run) matchFile(i *namespace.Inode) {
	ino, id := i.Attr.Inode, i.Object.Layer
	l := r.layer(id)
	if r.changeIsUnfinished(i, l) {
		r.take(id, ino)
		return
	}
	if !namespace.IsHolder(i) && !r.isUnchanged(i) {
		r.doubtSnapshots(i)
	}
	if r.staysInTrash(i, l) {
		return
	}
	merged := l.gen() == wire.GenerationMerged // a deleted layer has no such record
	if namespace.IsHolder(i) {
		// If a clone was merged down, the new layers are probably the clone's.
		if r.live(id, l) || merged && r.layer(r.liveAncestor(id)).owner <= i.Parent {
			r.matchHolder(i)
		} else {
			r.postpone(i, lastHolders)
		}
		return
	}
	if r.isTemporary(i) {
		r.check(trash.OrphanTrashed(r.Meta, i)) // its data moves to lost+found, or was deleted
		if r.live(id, l) || i.LayerChanging {
			r.protectSnapshots(i, 0)
			r.replaceLayer(i, 0)
		}
		return
	}
	top := cmp.Or(r.rolledBackTop(i), r.ownedTop(i), r.follow(id, ino, true), r.frozenTop(i), r.namesakeTop(i))
	if top != 0 || r.storedLayer(id).Parent == 0 {
		r.update(i, top)
		return
	}
	switch below := r.layer(r.liveAncestor(id)); {
	case below.owner > ino: // a clone was merged down, so the new layers are probably the clone's
		r.postpone(i, overNewer)
	case merged || below.owner == ino && below.touched(): // its tombstone may have expired
		r.update(i, r.successor(i, namespace.StackMax))
	default:
		r.postpone(i, overParent)
	}
}

// isUnchanged reports whether the disks have the top layer of a file or holder as the metadata knows it.
// In every other case its data is inferred and may be wrong, so the file and its snapshots are listed (I-14).
func (r *Run) isUnchanged(i *namespace.Inode) bool {
	id := i.Object.Layer
	t := r.trailOf(i, id)
	return r.live(id, r.layer(id)) && !t.frozen && !t.truncated && !t.inDoubt() && (t.written == 0 || i.Attr.IsWriteOnce())
}

// liveAncestor returns the nearest layer that the metadata has below a layer and that still exists, or 0.
func (r *Run) liveAncestor(id ashlar.LayerID) ashlar.LayerID {
	for id = r.storedLayer(id).Parent; id != 0 && !r.live(id, r.layer(id)); {
		id = r.storedLayer(id).Parent
	}
	return id
}

// frozenTop returns the top layer of a file whose pending freeze has finished since, or 0.
func (r *Run) frozenTop(i *namespace.Inode) ashlar.LayerID {
	if !i.LayerChanging {
		return 0
	}
	_, _, heads, err := namespace.PendingLayerChange(r.Meta, i)
	if r.check(err); len(heads) == 0 {
		return 0
	}
	return r.follow(heads[0], i.Attr.Inode, true)
}

// follow returns a top layer at or over a layer that a file may have, or 0. A freeze gives the lower
// of its two new layers to the source. Unless own is set, the layer's chunks must not name a newer file.
// They can name an older file, because a truncation copies the name from the chunk below.
func (r *Run) follow(id ashlar.LayerID, ino ashlar.Inode, own bool) ashlar.LayerID {
	top, _ := r.search(id, ino, own)
	return top
}

// search implements follow. If it finds no layer, it also returns the lowest inode number that may find one.
// A taken layer never becomes free, so that bound is memoized for the other clones of the stack.
func (r *Run) search(id ashlar.LayerID, ino ashlar.Inode, own bool) (top ashlar.LayerID, lowest uint64) {
	l := r.layer(id)
	if !r.isFree(id, l) {
		return 0, math.MaxUint64
	}
	if !own && l.owner > ino {
		return 0, uint64(l.owner)
	}
	children := r.children(id)
	if len(children) == 0 || r.unfinishedFreeze(id, l) != nil {
		return id, 0
	}
	lowest, _, err := key.LoadNumber(r.Scratch, searchedTable.key(uint64(id)))
	if r.check(err); uint64(ino) < lowest {
		return 0, lowest
	}
	if r.cloneBranch(children) == children[0] {
		slices.Reverse(children)
	}
	lowest = math.MaxUint64
	for _, c := range children {
		top, bound := r.search(c, ino, false)
		if top != 0 {
			return top, 0
		}
		lowest = min(lowest, bound)
	}
	key.StoreNumber(r.Scratch, searchedTable.key(uint64(id)), lowest)
	return 0, lowest
}

// cloneBranch returns the child that leads to the clone or snapshot of a freeze, or 0 if that is unknown. It is the
// higher of two consecutive layers. If an upward merge has replaced one of them, its tombstone shows which.
func (r *Run) cloneBranch(children []ashlar.LayerID) ashlar.LayerID {
	if len(children) != wire.HeadsMax {
		return 0
	}
	merged := func(id ashlar.LayerID) bool { return r.layer(id).gen() == wire.GenerationMerged }
	switch first, second := children[0], children[1]; {
	case second == first+1:
		return second
	case merged(first-1) == merged(first+1):
		return 0
	case merged(first - 1):
		return first
	default:
		return second
	}
}

// mayHaveOtherVersion reports whether a changed layer in another branch may be a file's real top layer.
// Only the two layers of one freeze have an order that identifies the source.
func (r *Run) mayHaveOtherVersion(i *namespace.Inode, top ashlar.LayerID) bool {
	for id := top; id >= r.FirstNew; {
		l := r.layer(id)
		if l.owner == i.Attr.Inode || l.parent() >= id {
			break
		}
		for _, c := range r.children(l.parent()) {
			if c >= r.FirstNew && (c < id-1 || c > id+1) && !r.addsNothing(c) {
				return true
			}
		}
		id = l.parent()
	}
	return false
}

// ownedTop returns the top layer over the newest layer whose chunks name a file, or 0. It finds a file
// that was rewritten from the start, or whose layer was merged.
func (r *Run) ownedTop(i *namespace.Inode) ashlar.LayerID {
	for _, id := range slices.Backward(r.linked(ownerTable, uint64(i.Attr.Inode))) {
		if r.isClone(i, id) {
			continue
		}
		if top := r.follow(id, i.Attr.Inode, true); top != 0 {
			return top
		}
	}
	return 0
}

// isClone reports whether a layer that names a file belongs to a clone of the file. A truncation or an upward merge
// can inherit the name from a lower layer. The stack shows a clone if it leaves the file's branch, or names a newer file.
func (r *Run) isClone(i *namespace.Inode, id ashlar.LayerID) bool {
	l, source := r.layer(id), i.Object.Layer
	inherited := r.wasTruncated(id) || l.written == 0 && l.noted <= i.Attr.Mtime
	hides := l.hides()
	branched, base := false, id // base follows the stack down to the first layer of the metadata
	for parent := l.parent(); parent < id && (inherited || base == id); id, parent = parent, l.parent() {
		if l = r.layer(parent); inherited && l.owner > i.Attr.Inode {
			return true
		}
		if base == id && id > source && r.storedLayer(id).Parent == 0 {
			siblings := r.children(parent)
			// The order alone proves nothing, because merges can leave consecutive layers of two freezes as siblings.
			branched = branched || (inherited || hides) && (slices.Contains(siblings, id-1) || r.cloneBranch(siblings) == id)
			base = parent
		}
	}
	if l := r.layer(source); source > base && (l.gen() == wire.GenerationMerged || !r.live(source, l)) { // its children are on a lower layer now
		source = r.liveAncestor(source)
	}
	return base == source && branched
}

// wasTruncated reports whether a new layer has a higher generation than its freeze explains.
func (r *Run) wasTruncated(id ashlar.LayerID) bool {
	gen := r.layer(id).gen()
	return gen > 2 || gen == 2 && len(r.children(id)) == 0
}

// successor finds the layer into which the unwritten top layer of a file was merged. That is a new
// layer over one of the file's lower layers, of which it tries up to depth.
func (r *Run) successor(i *namespace.Inode, depth int) ashlar.LayerID {
	for id := r.storedLayer(i.Object.Layer).Parent; id != 0 && depth > 0; id, depth = r.storedLayer(id).Parent, depth-1 {
		for _, c := range r.newBranches(id) {
			if top := r.follow(c, i.Attr.Inode, false); top != 0 {
				return top
			}
		}
		if r.live(id, r.layer(id)) {
			break // the file's data includes this layer
		}
	}
	return 0
}

// newBranches returns the new layers over a layer. Two files of the metadata cannot share a new layer, so
// a branch that already has a file comes last. It stays a candidate, because that match may be wrong.
func (r *Run) newBranches(id ashlar.LayerID) []ashlar.LayerID {
	var unused, used []ashlar.LayerID
	for _, c := range r.children(id) {
		switch {
		case c < r.FirstNew:
		case r.leadsToFile(c):
			used = append(used, c)
		default:
			unused = append(unused, c)
		}
	}
	return append(unused, used...)
}

// leadsToFile reports whether a file other than a holder has taken a new layer, or a layer over it.
func (r *Run) leadsToFile(id ashlar.LayerID) bool {
	_, ok := r.Scratch.Get(branchTable.key(uint64(id)))
	return ok
}

// trail is what happened on the way from a file's old top layer to its new one.
type trail struct {
	written   int64 // time of the last write, or 0
	newer     bool  // a layer over the old one was written
	truncated bool
	frozen    bool
	complete  bool // no layer of the way is gone
	// mergedDown says that a downward merge may have moved newer changes into a frozen layer of the way.
	mergedDown bool
}

// inDoubt reports whether the new top layer may show other data, even if no write is visible.
func (t trail) inDoubt() bool { return !t.complete || t.mergedDown }

func (r *Run) trailOf(i *namespace.Inode, top ashlar.LayerID) (t trail) {
	hidden := false // by a new layer
	for id := top; id >= i.Object.Layer; {
		l, gen := r.layer(id), ashlar.Generation(1)
		if t.complete = id == i.Object.Layer; t.complete {
			gen, t.truncated = i.Object.Gen, t.truncated || hidden
		}
		hidden = hidden || l.hides()
		if len(r.children(id)) > 0 {
			gen, t.frozen = gen+1, true
		}
		t.frozen = t.frozen || !t.complete && l.stacked()
		t.truncated = t.truncated || l.gen() > gen && l.gen() != wire.GenerationMerged
		written := l.written
		if l.noted != i.Attr.Mtime || r.images[i.Volume] && id == i.Object.Layer { // a write to an image leaves its mtime
			written = max(written, l.noted)
		}
		t.written, t.newer = max(t.written, written), t.newer || written != 0 && !t.complete
		t.mergedDown = t.mergedDown || l.gen() == wire.GenerationMerged || t.complete && t.frozen && l.touched()
		if l.parent() >= id {
			break
		}
		id = l.parent()
	}
	return t
}

// update gives a file its new top layer. With 0, the disks have no data of the file.
func (r *Run) update(i *namespace.Inode, top ashlar.LayerID) {
	if top == 0 {
		r.updateEmpty(i)
		return
	}
	l, t := r.layer(top), r.trailOf(i, top)
	if i.Attr.IsWriteOnce() {
		t.written = 0 // only a repair can have written its chunks
	}
	c := &namespace.Content{Object: wire.Object{Layer: top, Gen: l.gen(), Layout: i.Object.Layout}, Size: i.Attr.Size}
	r.continueFreeze(c, l)
	r.take(top, i.Attr.Inode)
	for id := top; id >= r.FirstNew && !r.leadsToFile(id); id = r.layer(id).parent() {
		key.StoreMark(r.Scratch, branchTable.key(uint64(id)))
	}
	if top == i.Object.Layer {
		c.Object.Gen = max(c.Object.Gen, i.Object.Gen)
	}
	chunks := r.chunks(top)
	if top != i.Object.Layer || t.truncated {
		chunks = r.visible(top)
	}
	c.Object.Layout = r.layoutOf(chunks, i.Object.Layout, l.groups())
	end := dataEnd(&c.Object.Layout, chunks, i.Attr.Size)
	if end > i.Attr.Size && (t.complete || t.frozen || t.written == 0) {
		end = r.grownSize(&c.Object.Layout, chunks, i.Attr.Size)
	}
	// Without its old layer, a written file may have been truncated at any time.
	t.truncated = t.truncated || !t.complete && t.written != 0 && (!t.frozen || end < c.Size)
	if t.truncated && !r.images[i.Volume] && !slices.ContainsFunc(c.Object.Layout.AllGroups(), r.unavailable) {
		c.Size = r.sizeAfterChange(i, l)
	}
	if end > i.Attr.Size && t.written == 0 {
		t.written = i.Attr.Mtime
	}
	c.Size = max(c.Size, end)
	var changes []string
	if t.written != 0 {
		c.Size = r.growImage(i.Attr.Inode, c.Size)
		changes = append(changes, report.ChangeWritten)
	}
	if t.truncated {
		changes = append(changes, report.ChangeTruncated)
	}
	if len(changes) > 0 {
		c.Modified = cmp.Or(t.written, r.Now)
		// Data behind the file's end proves no later write: a client that was killed can have left it.
		if t.complete && !t.newer && !t.truncated {
			r.doubtSnapshots(i)
		} else {
			r.protectSnapshots(i, top)
		}
	}
	if len(changes) == 0 && t.inDoubt() {
		r.doubtSnapshots(i)
		changes = append(changes, report.ChangeWritten)
	}
	if !t.truncated && r.mayBePartlyDeleted(i, top) || r.mayHaveOtherVersion(i, top) {
		r.doubtSnapshots(i)
		changes = append(changes, report.ChangeIncomplete)
	}
	if t.frozen {
		changes = append(changes, report.ChangeSnapshotted)
	}
	if len(changes) > 0 || i.LayerChanging || top != i.Object.Layer || c.Object.Gen != i.Object.Gen || !sameLayout(&c.Object.Layout, &i.Object.Layout) {
		r.check(meta.Namespace.SetContent(r.Meta, r.Now, i.Attr.Inode, c))
	}
	// The layer may be a clone's even if it names the file, because merges and truncations copy names from below.
	if top != i.Object.Layer && l.stacked() {
		r.keepCopy(i.Attr.Inode)
	}
	r.report(i, c.Size, changes)
}

// sizeAfterChange returns the size that the last truncation gave a file, if the metadata knows it, or 0.
func (r *Run) sizeAfterChange(i *namespace.Inode, top *layer) uint64 {
	if !i.LayerChanging {
		return 0
	}
	gen, size, heads, err := namespace.PendingLayerChange(r.Meta, i)
	if r.check(err); len(heads) > 0 || gen != top.gen() {
		return 0
	}
	return size
}

// continueFreeze has the leader finish a freeze of the top layer that has reached only some groups.
func (r *Run) continueFreeze(c *namespace.Content, l *layer) {
	if c.Tops = r.unfinishedFreeze(c.Object.Layer, l); c.Tops != nil {
		r.forgetHeads(c.Object.Layer, c.Tops)
		c.Object.Gen = max(c.Object.Gen, 2) - 1
	}
}

// updateEmpty handles a file of which the disks have no data. It was deleted or emptied, or it
// never had any.
func (r *Run) updateEmpty(i *namespace.Inode) {
	id, size := i.Object.Layer, i.Attr.Size
	l := r.layer(id)
	hadData := r.hadData(id, l)
	kind := report.ChangeDeleted
	if !hadData && l.gen() > i.Object.Gen {
		kind = report.ChangeTruncated
	} else if !hadData && !r.expectsChunks(i) {
		if i.LayerChanging {
			r.replaceLayer(i, size)
		}
		var changes []string
		if size > 0 || !i.Attr.IsWriteOnce() { // a deletion or a replacing clone would have left no trace
			changes = []string{report.ChangeIncomplete}
		}
		r.report(i, size, changes)
		return
	}
	if !r.images[i.Volume] { // zeros must not pass for the file's data
		size = 0
	}
	if hadData || kind != report.ChangeDeleted {
		r.protectSnapshots(i, 0)
	} else {
		r.giveToSnapshots(i, i.Object) // the file may never have been written
	}
	r.replaceLayer(i, size)
	r.report(i, size, []string{kind})
}

// hadData reports whether a layer was part of a stack, so that its file must have had data.
func (r *Run) hadData(id ashlar.LayerID, l *layer) bool {
	return r.storedLayer(id).Parent != 0 || len(r.children(id)) > 0 || l.gen() == wire.GenerationMerged
}

// expectsChunks reports whether a file without chunks was probably deleted.
func (r *Run) expectsChunks(i *namespace.Inode) bool {
	layout := &i.Object.Layout
	sparse := len(layout.Segments) == 0 || layout.Limit > 0 && i.Attr.Size > uint64(layout.Limit)*uint64(layout.ChunkSize)
	return r.Behind && i.Attr.Size > 0 && !sparse && !slices.ContainsFunc(layout.AllGroups(), r.unavailable)
}

// mayBePartlyDeleted reports whether a group shows no chunk of a file although the layout puts data there. A
// deletion may have reached only that group. A sparse file looks the same, and most images are sparse. An
// image therefore counts only if the group also lacks the record of a freeze.
func (r *Run) mayBePartlyDeleted(i *namespace.Inode, top ashlar.LayerID) bool {
	l, layout := r.layer(top), &i.Object.Layout
	var empty []ashlar.PGID
	for _, s := range layout.Segments {
		for lane, g := range s.Groups {
			index := s.First + uint32(lane)
			used := layout.ChunkLen(index, i.Attr.Size) > 0 && (layout.Limit == 0 || index < layout.Limit)
			if used && !l.in(g).hasChunks && !r.unavailable(g) {
				empty = append(empty, g)
			}
		}
	}
	if r.images[i.Volume] {
		frozen := r.storedLayer(r.storedLayer(i.Object.Layer).Parent).Groups
		empty = slices.DeleteFunc(empty, func(g ashlar.PGID) bool { return l.in(g).stacked || !slices.Contains(frozen, g) })
	}
	if !r.Behind || len(empty) == 0 || !l.present() {
		return false
	}
	shown := map[ashlar.PGID]bool{}
	for _, c := range r.visible(top) {
		shown[c.group] = true
	}
	return slices.ContainsFunc(empty, func(g ashlar.PGID) bool { return !shown[g] })
}
