package reconcile

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CommitDelay is how long after a write its client is expected to have reported the file's size.
const CommitDelay = 5 * time.Second

// layer is what the disks hold of one layer. The zero value is a layer that they do not know.
type layer struct {
	parts []part
	owner ashlar.Inode // that its chunks name
	// written is the last time at which one of its chunks was changed after the metadata, or 0.
	written int64
	// noted replaces written for the chunks that a scrub or merge has touched since. It is the
	// file's modification time that the masters reported then.
	noted int64
	// recent says that a chunk was written or copied after the metadata, or within CommitDelay before it.
	recent bool
}

// part is what one placement group holds of a layer.
type part struct {
	group     ashlar.PGID
	gen       ashlar.Generation
	hasChunks bool
	stacked   bool // the group records what lies under the layer
	parent    ashlar.LayerID
	hidden    uint32
}

func (l *layer) Fields(c *wire.Codec) {
	wire.List(c, &l.parts, 16*placement.GroupsMax, func(c *wire.Codec, p *part) {
		wire.U32(c, &p.group)
		wire.U64(c, &p.gen)
		wire.Bool(c, &p.hasChunks)
		wire.Bool(c, &p.stacked)
		wire.U64(c, &p.parent)
		wire.U32(c, &p.hidden)
	})
	wire.U64(c, &l.owner)
	wire.I64(c, &l.written)
	wire.I64(c, &l.noted)
	wire.Bool(c, &l.recent)
}

// in returns the part of a group, or the zero value.
func (l *layer) in(g ashlar.PGID) part {
	if i := slices.IndexFunc(l.parts, func(p part) bool { return p.group == g }); i >= 0 {
		return l.parts[i]
	}
	return part{}
}

// edit returns the part of a group, which it adds if necessary.
func (l *layer) edit(g ashlar.PGID) *part {
	i, ok := slices.BinarySearchFunc(l.parts, g, func(p part, g ashlar.PGID) int { return int(int64(p.group) - int64(g)) })
	if !ok {
		l.parts = slices.Insert(l.parts, i, part{group: g})
	}
	return &l.parts[i]
}

func (l *layer) groups() (out []ashlar.PGID) {
	for _, p := range l.parts {
		out = append(out, p.group)
	}
	return out
}

// gen returns the generation that every group accepts (I-10).
func (l *layer) gen() ashlar.Generation {
	gen := ashlar.Generation(1)
	for _, p := range l.parts {
		gen = max(gen, p.gen)
	}
	return gen
}

// parent returns the layer below. Groups differ during a merge. The nearer layer then counts, which
// has the higher number.
func (l *layer) parent() (id ashlar.LayerID) {
	for _, p := range l.parts {
		id = max(id, p.parent)
	}
	return id
}

func (l *layer) hasChunks() bool {
	return slices.ContainsFunc(l.parts, func(p part) bool { return p.hasChunks })
}

// stacked reports whether the layer is, or was, over another layer.
func (l *layer) stacked() bool {
	return slices.ContainsFunc(l.parts, func(p part) bool { return p.stacked })
}

// hides reports whether a truncation has hidden lower chunks. An upward merge keeps this record, but not the generation.
// It ignores a group that has already merged the parent up, because that group's range includes the parent's.
func (l *layer) hides() bool {
	parent := l.parent()
	return slices.ContainsFunc(l.parts, func(p part) bool { return p.stacked && p.parent == parent && p.hidden != wire.HiddenNone })
}

// touched reports whether a chunk file has changed after the metadata, for any reason.
func (l *layer) touched() bool { return l.written != 0 || l.noted != 0 }

// present reports whether a group holds more of the layer than a generation.
func (l *layer) present() bool { return slices.ContainsFunc(l.parts, part.present) }

func (p part) present() bool { return p.hasChunks || p.stacked }

// chunk is a chunk and its group.
type chunk struct {
	wire.ChunkSummary
	group ashlar.PGID
}

// hasEnd is false if no current replica has a header for the chunk.
func (k *chunk) hasEnd() bool { return k.End > 0 || !k.IsDamaged() }

func (k *chunk) Fields(c *wire.Codec) {
	k.ChunkSummary.Fields(c)
	wire.U32(c, &k.group)
}

func (r *Run) layer(id ashlar.LayerID) *layer {
	l := new(layer)
	_, err := key.Load(r.Scratch, layerTable.key(uint64(id)), l)
	r.check(err)
	return l
}

func (r *Run) editLayer(id ashlar.LayerID, edit func(*layer)) {
	if ashlar.PartitionOf(id) != key.VolumePartition {
		return // chunkservers keep other state under such numbers
	}
	l := r.layer(id)
	edit(l)
	key.Store(r.Scratch, layerTable.key(uint64(id)), l)
}

func (r *Run) eachLayer(fn func(ashlar.LayerID, *layer)) {
	lo, hi := layerTable.all()
	r.each(r.Scratch, lo, hi, func(k, v []byte) {
		l := new(layer)
		r.check(key.Decode(v, l))
		fn(ashlar.LayerID(number(k, 0)), l)
	})
}

// AddLayers takes in the generations and parents that a group records.
func (r *Run) AddLayers(g ashlar.PGID, page *wire.LayerPage) error {
	for _, o := range page.Generations {
		r.editLayer(o.Layer, func(l *layer) { l.edit(g).gen = o.Gen })
	}
	for _, s := range page.Stacks {
		r.addStacked(g, s)
		r.Exact = r.Exact && s.Layer < r.FirstNew
	}
	return r.flush()
}

// AddPeerLayers takes in the generations that one of a group's Peers records.
func (r *Run) AddPeerLayers(g ashlar.PGID, page *wire.LayerPage) error {
	for _, o := range page.Generations {
		if _, pending := r.Meta.Get(key.LayerChange(o.Layer)); pending {
			key.StoreNumber(r.Scratch, peerTable.key(uint64(o.Layer), uint64(g), uint64(o.Gen)), r.peersAt(o.Layer, g, o.Gen)+1)
		}
	}
	for _, s := range page.Stacks {
		r.Exact = r.Exact && s.Layer < r.FirstNew
	}
	return r.flush()
}

// peersAt returns how many of a group's Peers record a generation for a layer with a pending change.
func (r *Run) peersAt(id ashlar.LayerID, g ashlar.PGID, gen ashlar.Generation) uint64 {
	n, _, err := key.LoadNumber(r.Scratch, peerTable.key(uint64(id), uint64(g), uint64(gen)))
	r.check(err)
	return n
}

func (r *Run) addStacked(g ashlar.PGID, s wire.Stacked) {
	r.editLayer(s.Layer, func(l *layer) {
		p := l.edit(g)
		p.stacked, p.parent, p.hidden = true, s.Parent, s.Hidden
	})
}

// AddChunks takes in chunks of a group. since is the time of the metadata on the clock of their node.
func (r *Run) AddChunks(g ashlar.PGID, chunks []wire.ChunkSummary, since int64) error {
	for _, c := range chunks {
		key.Store(r.Scratch, chunkTable.key(uint64(c.Layer), uint64(g), uint64(c.Index)), &chunk{c, g})
		if name := imageName(c.Origin.Hint); name != "" && ashlar.LayerID(c.Origin.Owner) >= r.FirstNew {
			r.newImages[name] = max(r.newImages[name], c.Origin.Owner)
			if uuid := rolledBackImage(c.Origin.Hint); uuid != "" {
				r.rollbacks[uuid] = max(r.rollbacks[uuid], c.Origin.Owner)
			}
		}
		r.editLayer(c.Layer, func(l *layer) {
			l.edit(g).hasChunks = true
			l.recent = l.recent || c.Origin.Mtime == 0 && c.Modified > since-int64(CommitDelay)
			if c.Origin.Owner != 0 {
				l.owner = max(l.owner, c.Origin.Owner) // a clone has a higher number than its source
			}
			if c.Modified > since && c.Origin.Mtime == 0 {
				l.written = max(l.written, c.Modified)
			} else if c.Modified > since {
				l.noted = max(l.noted, c.Origin.Mtime)
			}
		})
	}
	return r.flush()
}

// LacksChunk reports whether AddChunks has not taken in a chunk, and the metadata records no deletion of its layer.
func (r *Run) LacksChunk(g ashlar.PGID, k wire.ChunkKey) bool {
	if _, ok := r.Scratch.Get(chunkTable.key(uint64(k.Layer), uint64(g), uint64(k.Index))); ok {
		return false
	}
	deleted, err := namespace.WasDeleted(r.Meta, k.Layer)
	r.check(err)
	return !deleted
}

// chunks returns the chunks of a layer itself.
func (r *Run) chunks(id ashlar.LayerID) (out []chunk) {
	lo, hi := chunkTable.under(uint64(id))
	r.Scratch.Scan(lo, hi, func(_, v []byte) bool {
		var c chunk
		r.check(key.Decode(v, &c))
		if len(out) > 0 && out[len(out)-1].Origin.Hint == c.Origin.Hint {
			c.Origin.Hint = out[len(out)-1].Origin.Hint // to keep one copy of the name
		}
		out = append(out, c)
		return true
	})
	return out
}

// storedLayer returns the record that the metadata has of a layer, or the zero value.
func (r *Run) storedLayer(id ashlar.LayerID) (l namespace.Layer) {
	_, err := key.Load(r.Meta, key.Layer(id), &l)
	r.check(err)
	return l
}

// unavailable reports whether the data of a group is unknown. That includes a group that was given up.
func (r *Run) unavailable(g ashlar.PGID) bool { return r.groups[g] == nil || r.groups[g].Unavailable }

// indexLayers links each layer to its parent and its owner.
func (r *Run) indexLayers() {
	r.eachMeta(key.VolumePartition, key.KindLayer, func(k, _ []byte) { // for a group that did not answer, the metadata counts
		id := ashlar.LayerID(key.Tail64(k, 0))
		parent := r.storedLayer(id).Parent
		for _, g := range r.storedLayer(parent).Groups {
			if r.unavailable(g) {
				r.addStacked(g, wire.Stacked{Layer: id, Parent: parent, Hidden: wire.HiddenNone})
			}
		}
	})
	r.eachMeta(key.VolumePartition, key.KindDeletion, func(k, _ []byte) { r.Scratch.Delete(layerTable.key(key.Tail64(k, 0))) })
	r.eachLayer(func(id ashlar.LayerID, l *layer) {
		if parent := l.parent(); parent != 0 && parent < id {
			if _, deleted := r.Meta.Get(key.Deletion(parent)); !deleted {
				key.StoreMark(r.Scratch, childTable.key(uint64(parent), uint64(id)))
				r.editLayer(parent, func(below *layer) {
					for _, p := range l.parts {
						if p.parent == parent {
							below.edit(p.group)
						}
					}
				})
			}
		}
		// A downward merge puts the chunks of a new file into an old layer.
		if l.owner != 0 && max(id, ashlar.LayerID(l.owner)) >= r.FirstNew {
			key.StoreMark(r.Scratch, ownerTable.key(uint64(l.owner), uint64(id)))
		}
	})
}

// dropLeftOvers deletes the records of deleted snapshots that a disk has kept. A resynchronization
// before 0.8.0 did not remove them. Such a layer has no data, and its parent was merged into another.
func (r *Run) dropLeftOvers() {
	r.eachLayer(func(id ashlar.LayerID, l *layer) {
		if l.parent() == 0 || l.hasChunks() || len(r.children(id)) > 0 {
			return
		}
		parent := r.layer(l.parent())
		mayShowData := func(p part) bool { return r.unavailable(p.group) || p.stacked && p.parent != l.parent() }
		if parent.gen() == wire.GenerationMerged && !parent.present() && !slices.ContainsFunc(l.parts, mayShowData) {
			r.forgetHeads(l.parent(), []ashlar.LayerID{id})
			key.Store(r.Meta, key.Deletion(id), &namespace.Deletion{Groups: l.groups()})
		}
	})
}

// linked returns the layers that a table lists under a number, in ascending order.
func (r *Run) linked(t table, n uint64) (out []ashlar.LayerID) {
	lo, hi := t.under(n)
	r.Scratch.Scan(lo, hi, func(k, _ []byte) bool {
		out = append(out, ashlar.LayerID(number(k, 1)))
		return true
	})
	return out
}

// children returns the layers over a layer, without those that were merged away.
func (r *Run) children(id ashlar.LayerID) []ashlar.LayerID {
	return slices.DeleteFunc(r.linked(childTable, uint64(id)), func(c ashlar.LayerID) bool { return r.mergedAway(c, r.layer(c)) })
}

// mergedAway reports whether every group has merged a layer, which then only awaits its deletion.
func (r *Run) mergedAway(id ashlar.LayerID, l *layer) bool {
	return l.gen() == wire.GenerationMerged && len(r.linked(childTable, uint64(id))) == 0
}

// live reports whether a layer holds or shows data.
func (r *Run) live(id ashlar.LayerID, l *layer) bool {
	return (l.present() || len(r.children(id)) > 0) && !r.mergedAway(id, l)
}

// isFree reports whether a file or snapshot may get a layer, or a layer over it.
func (r *Run) isFree(id ashlar.LayerID, l *layer) bool {
	return r.live(id, l) && r.takenBy(id) == 0 && !r.deletionHasBegun(id, l)
}

// deletionHasBegun reports whether a group has lost a layer, but still has the layer's sibling over their
// parent. A freeze records both layers at once.
func (r *Run) deletionHasBegun(id ashlar.LayerID, l *layer) bool {
	parent := l.parent()
	if parent == 0 || l.gen() == wire.GenerationMerged {
		return false
	}
	below := r.layer(parent)
	if below.gen() == wire.GenerationMerged {
		return false
	}
	lost := func(p part) bool {
		return p.parent == parent && below.in(p.group).present() && !l.in(p.group).present() && !r.unavailable(p.group)
	}
	return slices.ContainsFunc(r.children(parent), func(c ashlar.LayerID) bool { return c != id && slices.ContainsFunc(r.layer(c).parts, lost) })
}

// unfinishedFreeze returns the layers that only some groups have put over a layer.
func (r *Run) unfinishedFreeze(id ashlar.LayerID, l *layer) (heads []ashlar.LayerID) {
	heads = r.children(id)
	if len(heads) != wire.HeadsMax || heads[0] < r.FirstNew || heads[1] != heads[0]+1 {
		return nil
	}
	for _, h := range heads {
		if r.layer(h).hasChunks() || len(r.children(h)) > 0 {
			return nil
		}
	}
	first, second := r.layer(heads[0]), r.layer(heads[1])
	// A group that has only one head has made the freeze, and has deleted the other head since.
	lacksHeads := func(p part) bool { return p.present() && !first.in(p.group).stacked && !second.in(p.group).stacked }
	if !slices.ContainsFunc(l.parts, lacksHeads) {
		return nil
	}
	return heads
}

// forgetHeads drops layers over a layer. The leader records those of an unfinished freeze when it has finished.
func (r *Run) forgetHeads(id ashlar.LayerID, heads []ashlar.LayerID) {
	for _, h := range heads {
		r.Scratch.Delete(layerTable.key(uint64(h)))
		r.Scratch.Delete(childTable.key(uint64(id), uint64(h)))
	}
}

// takenBy returns the file whose top layer a layer is, or 0.
func (r *Run) takenBy(id ashlar.LayerID) ashlar.Inode {
	ino, _, err := key.LoadNumber(r.Scratch, takenTable.key(uint64(id)))
	r.check(err)
	return ashlar.Inode(ino)
}

func (r *Run) take(id ashlar.LayerID, by ashlar.Inode) {
	key.StoreNumber(r.Scratch, takenTable.key(uint64(id)), by)
	r.check(namespace.ForgetDeleted(r.Meta, id)) // chunkservers restore no chunks of a deleted layer (I-16)
}

// storeLayers replaces the metadata's records of layers and merges by the stacks on the disks.
func (r *Run) storeLayers() {
	r.eachMeta(key.VolumePartition, key.KindLayer, func(k, _ []byte) {
		if _, reserved := r.Scratch.Get(reservedTable.key(key.Tail64(k, 0))); !reserved {
			r.Meta.Delete(k)
		}
	})
	r.eachMeta(key.VolumePartition, key.KindMerge, func(k, _ []byte) { r.Meta.Delete(k) })
	r.eachMeta(key.VolumePartition, key.KindMerged, func(k, _ []byte) { r.Meta.Delete(k) })
	r.eachMeta(key.VolumePartition, key.KindBase, func(k, _ []byte) { r.Meta.Delete(k) })
	r.eachLayer(func(id ashlar.LayerID, l *layer) {
		if r.mergedAway(id, l) {
			if l.present() {
				key.Store(r.Meta, key.Deletion(id), &namespace.Deletion{Groups: l.groups()})
			}
			return
		}
		record := namespace.Layer{Children: r.children(id)}
		if len(record.Children) > wire.HeadsMax { // a merged layer was not deleted yet, and still has a deleted layer over it
			rest := slices.DeleteFunc(record.Children, func(c ashlar.LayerID) bool { return r.layer(c).gen() == wire.GenerationMerged })
			record.Children = rest[:min(len(rest), wire.HeadsMax)]
		}
		if parent := l.parent(); slices.Contains(r.storedLayer(parent).Children, id) { // a parent is stored first
			record.Parent = parent
		}
		switch {
		case len(record.Children) > 0:
			record.Groups = l.groups()
		case record.Parent != 0:
			record.Inode = r.takenBy(id)
		default:
			return
		}
		key.Store(r.Meta, key.Layer(id), &record)
		if len(record.Children) == 1 {
			key.StoreMark(r.Meta, key.Merge(id))
		}
	})
}
