package reconcile

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// catchUp gives a file of exact metadata the changes that do not wait for the log archive: the end of a
// truncation or freeze, writes, and a new layer for a rewrite.
func (r *Run) catchUp(i *namespace.Inode) {
	ino := i.Attr.Inode
	if i.LayerChanging && !r.changeIsUnfinished(i, r.layer(i.Object.Layer)) {
		r.finishLayerChange(i)
		i = r.inode(ino)
	}
	l := r.layer(i.Object.Layer)
	r.take(i.Object.Layer, ino)
	rewritten := r.linked(ownerTable, uint64(ino))
	if i.Attr.Nlink == 0 && l.written != 0 && !i.LayerChanging && namespace.IsTrashed(r.Meta, ino) {
		r.check(trash.OrphanTrashed(r.Meta, i)) // it may have left the trash
	}
	switch {
	case i.LayerChanging, namespace.IsHolder(i):
		r.report(i, i.Attr.Size, nil)
	case r.isTemporary(i) && (l.touched() || !r.awaitsTrash(i)):
		if l.present() && r.setAside(i) {
			r.check(trash.OrphanTrashed(r.Meta, i))
			r.replaceLayer(i, 0)
		}
	case len(rewritten) > 0 && i.Attr.Nlink > 0 && r.setAside(i):
		top := rewritten[len(rewritten)-1]
		r.take(top, ino)
		c := r.grown(wire.Object{Layer: top, Gen: 1, Layout: i.Object.Layout}, 0)
		c.Size, c.Modified = dataEnd(&c.Object.Layout, r.chunks(top), ashlar.ImageSizeMax), cmp.Or(r.layer(top).written, r.Now)
		r.store(i, &c, report.ChangeWritten, report.ChangeTruncated)
	default:
		r.addWrites(i, l)
	}
}

// finishLayerChange ends a truncation or freeze that every replica has made. Repeating a truncation would
// remove the data that was written after it (I-10).
func (r *Run) finishLayerChange(i *namespace.Inode) {
	_, _, heads, err := namespace.PendingLayerChange(r.Meta, i)
	if r.check(err); len(heads) == wire.HeadsMax {
		// The second head belongs to a clone whose name is lost, to a pending copy, or to the snapshots that share the data.
		second := r.layer(heads[1])
		hasOwner := r.storedLayer(heads[1]).Inode != 0 || namespace.SharesData(r.Meta, i.Attr.Inode)
		if r.poolOf(second) != nil && (second.hasChunks() || !hasOwner) {
			r.check(namespace.FinishFreezeForClone(r.Meta, r.Now, i, heads))
			r.addRecovered(r.grown(wire.Object{Layer: heads[1], Gen: 1, Layout: i.Object.Layout}, i.Attr.Size), r.visible(heads[1]))
			return
		}
	}
	r.check(meta.Namespace.FinishLayerChange(r.Meta, r.Now, i.Object.Layer))
}

// setAside gives the layer of a file to the snapshots that share it, or else to a file in lost+found. It
// reports whether the file may get another layer.
func (r *Run) setAside(i *namespace.Inode) bool {
	id := i.Object.Layer
	switch l := r.layer(id); {
	case namespace.SharesData(r.Meta, i.Attr.Inode):
		r.giveToSnapshots(i, i.Object)
	case l.present() && r.poolOf(l) != nil:
		chunks, c := r.visible(id), r.grown(i.Object, i.Attr.Size)
		if i.Attr.Size == 0 { // the size of an upload is recorded at its end
			c.Size = dataEnd(&c.Object.Layout, chunks, ashlar.ImageSizeMax)
		}
		r.addRecovered(c, chunks)
	default:
		return r.storedLayer(id).Parent == 0
	}
	return true
}

// grown returns the content of an object that had size bytes, with the data that was appended to its top layer.
func (r *Run) grown(o wire.Object, size uint64) namespace.Content {
	chunks := r.chunks(o.Layer)
	o.Layout = r.layoutOf(chunks, o.Layout, r.layer(o.Layer).groups())
	return namespace.Content{Object: o, Size: r.grownSize(&o.Layout, chunks, size)}
}

// addWrites updates the size and the modification time of a file whose top layer has recent chunks.
func (r *Run) addWrites(i *namespace.Inode, l *layer) {
	written := l.written
	if l.noted > i.Attr.Mtime {
		written = max(written, l.noted)
	}
	c := namespace.Content{Object: i.Object, Size: i.Attr.Size}
	if i.Attr.IsWriteOnce() {
		written = 0 // only a repair can have written its chunks
	} else if written != 0 || l.recent && !namespace.SharesData(r.Meta, i.Attr.Inode) {
		if c = r.grown(i.Object, i.Attr.Size); c.Size > i.Attr.Size && !r.wasAppended(i, &c.Object.Layout) {
			c.Size = i.Attr.Size
		}
	}
	if gen := l.gen(); gen != wire.GenerationMerged {
		c.Object.Gen = max(c.Object.Gen, gen)
	}
	if written == 0 && c.Size == i.Attr.Size && c.Object.Gen == i.Object.Gen {
		r.report(i, c.Size, nil)
		return
	}
	r.doubtSnapshots(i)
	c.Modified = cmp.Or(written, i.Attr.Mtime)
	r.store(i, &c, report.ChangeWritten)
}

// wasAppended reports whether a recent write may explain the data beyond the size of a file. It ignores the chunks
// in which a scrub has stored the file's present modification time, because a write clears that time.
func (r *Run) wasAppended(i *namespace.Inode, layout *ashlar.Layout) bool {
	written := slices.DeleteFunc(r.chunks(i.Object.Layer), func(c chunk) bool { return c.Origin.Mtime != 0 && c.Origin.Mtime == i.Attr.Mtime })
	return r.grownSize(layout, written, i.Attr.Size) > i.Attr.Size
}

// store gives a file newer content, and lists the file. An image never shrinks.
func (r *Run) store(i *namespace.Inode, c *namespace.Content, changes ...string) {
	if c.Size = r.growImage(i.Attr.Inode, c.Size); r.images[i.Volume] {
		c.Size = max(c.Size, i.Attr.Size)
	}
	r.check(meta.Namespace.SetContent(r.Meta, r.Now, i.Attr.Inode, c))
	r.report(i, c.Size, changes)
}
