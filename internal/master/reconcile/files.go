package reconcile

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// changeIsUnfinished reports whether a truncation or freeze of the metadata has yet to reach an in-sync replica.
// The file cannot have changed since, and the leader continues the operation.
func (r *Run) changeIsUnfinished(i *namespace.Inode, l *layer) bool {
	if !i.LayerChanging {
		return false
	}
	gen, _, heads, err := namespace.PendingLayerChange(r.Meta, i)
	r.check(err)
	unfinished := slices.ContainsFunc(i.Object.Layout.AllGroups(), func(g ashlar.PGID) bool {
		source, p := r.groups[g], l.in(g)
		switch {
		case source == nil:
			return false
		case source.Unavailable:
			return true
		case source.Node == nil && !p.present(), !r.Exact && !p.present(): // the layer may have been deleted since
			return false
		}
		return p.gen < gen || p.gen == gen && r.peersAt(i.Object.Layer, g, gen) < uint64(len(source.Peers))
	})
	if unfinished {
		r.forgetHeads(i.Object.Layer, heads)
		for _, h := range heads {
			key.StoreMark(r.Scratch, reservedTable.key(uint64(h)))
		}
	}
	return unfinished
}

// replaceLayer gives a file a new layer without data. The old layer is not deleted.
func (r *Run) replaceLayer(i *namespace.Inode, size uint64) {
	id, err := namespace.NewLayer(r.Meta)
	r.check(err)
	c := &namespace.Content{Object: wire.Object{Layer: id, Gen: 1, Layout: i.Object.Layout}, Size: size, Modified: r.Now}
	r.check(meta.Namespace.SetContent(r.Meta, r.Now, i.Attr.Inode, c))
}

func (r *Run) outdated(g ashlar.PGID) bool { return r.groups[g] != nil && r.groups[g].Outdated }

// report lists a file if it has changed.
func (r *Run) report(i *namespace.Inode, size uint64, changes []string) {
	if size > 0 && slices.ContainsFunc(i.Object.Layout.AllGroups(), r.outdated) && !slices.Contains(changes, report.ChangeIncomplete) {
		changes = append(changes, report.ChangeIncomplete)
	}
	if len(changes) > 0 {
		r.recordChange(report.ChangedFile{Inode: uint64(i.Attr.Inode), Changes: changes, OldSize: i.Attr.Size, Size: size})
	}
}

// recoverLayers creates a file for each top layer that has none.
func (r *Run) recoverLayers() {
	r.eachLayer(func(id ashlar.LayerID, _ *layer) {
		l := r.layer(id) // an unfinished freeze below it may have dropped it
		if !r.live(id, l) || r.takenBy(id) != 0 || len(r.children(id)) > 0 && r.unfinishedFreeze(id, l) == nil {
			return
		}
		if r.Exact && (l.parent() != 0 || !l.hasChunks() || len(r.children(id))+len(r.storedLayer(id).Children) > 0) {
			return // the metadata knows of every freeze, so the layer is frozen or was deleted
		}
		if r.poolOf(l) == nil {
			return // all of its groups were given up
		}
		chunks, c := r.visible(id), namespace.Content{Object: wire.Object{Layer: id, Gen: l.gen()}}
		c.Object.Layout = r.layoutOf(chunks, ashlar.Layout{ChunkSize: ashlar.ChunkSizeFile}, l.groups())
		c.Size = dataEnd(&c.Object.Layout, chunks, ashlar.ImageSizeMax)
		r.continueFreeze(&c, l)
		r.addRecovered(c, chunks)
	})
}

// poolOf returns the pool of a layer, or nil if no existing group has the layer.
func (r *Run) poolOf(l *layer) *placement.Pool {
	for _, p := range l.parts {
		if g := r.groups[p.group]; g != nil {
			return g.Pool
		}
	}
	return nil
}

// keepCopy gives the data of a file or holder to a file in lost+found as well. It is called if the layer may
// belong to a newer clone, whose data must survive when the file or snapshot is deleted again.
func (r *Run) keepCopy(ino ashlar.Inode) {
	i := r.inode(ino)
	l, chunks := r.layer(i.Object.Layer), r.visible(i.Object.Layer)
	if len(chunks) == 0 || r.poolOf(l) == nil {
		return
	}
	heads, err := namespace.BeginFreeze(r.Meta, i)
	if r.check(err); err != nil {
		return
	}
	size := r.grownSize(&i.Object.Layout, chunks, i.Attr.Size)
	namespace.ReserveTop(r.Meta, heads[1], r.addFile(namespace.Content{Object: r.unreadableObject(), Size: size}, l, chunks))
	key.StoreMark(r.Scratch, reservedTable.key(uint64(heads[1])))
}

// addRecovered creates a file in lost+found for a top layer that has a pool. The chunks are those that show in it.
func (r *Run) addRecovered(content namespace.Content, chunks []chunk) {
	r.addFile(content, r.layer(content.Object.Layer), chunks)
}

// addFile creates a file in lost+found, and names it after a layer and its chunks.
func (r *Run) addFile(content namespace.Content, l *layer, chunks []chunk) ashlar.Inode {
	pool := r.poolOf(l)
	f := &namespace.Recovered{Content: content, Pool: pool.ID, Dir: append(slices.Clone(r.Dir), "files")}
	if !l.hasChunks() {
		f.Dir[len(r.Dir)] = "snapshots"
	}
	for _, c := range chunks { // those of the top layer come first
		if f.Modified = max(f.Modified, cmp.Or(c.Origin.Mtime, c.Modified)); f.Origin.Hint == "" {
			f.Origin = c.Origin
		}
	}
	ino, err := meta.Namespace.AddRecovered(r.Meta, r.Now, pool.Name, f)
	r.check(err)
	r.take(content.Object.Layer, ino)
	r.recordChange(report.ChangedFile{Inode: uint64(ino), Changes: []string{report.ChangeRecovered}, Size: f.Size, Was: f.Origin.Hint})
	return ino
}

// eachFile calls fn with the regular files of the metadata, except those that this run has created.
func (r *Run) eachFile(fn func(*namespace.Inode)) {
	var compared uint64
	r.eachMeta(key.VolumePartition, key.KindInode, func(k, v []byte) {
		i := new(namespace.Inode)
		r.check(key.Decode(v, i))
		i.Attr.Inode = ashlar.Inode(key.Tail64(k, 0))
		if i.Attr.Type == ashlar.TypeFile && r.takenBy(i.Object.Layer) != i.Attr.Inode && r.err == nil {
			fn(i)
		}
		compared++
		r.Progress(compared)
	})
}

func (r *Run) inode(ino ashlar.Inode) *namespace.Inode {
	i := new(namespace.Inode)
	_, err := key.Load(r.Meta, key.Inode(ino), i)
	r.check(err)
	i.Attr.Inode = ino
	return i
}

// isTemporary reports whether the masters would delete a file without a name. It may have got a name since.
func (r *Run) isTemporary(i *namespace.Inode) bool {
	_, inVolume := r.images[i.Volume]
	return inVolume && i.Attr.Nlink == 0 && i.Attr.Flags&ashlar.Held == 0 && !namespace.IsHolder(i) && !namespace.IsTrashed(r.Meta, i.Attr.Inode)
}
