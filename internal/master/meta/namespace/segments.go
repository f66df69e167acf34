package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// An object gets more segments, and with them more placement groups, as it grows:
//
//   - The layout of a file has a limit. Its writer asks for more with wire.Grow.
//   - The layouts of images and of S3 uploads have no limit, because their writers never ask. They get
//     their segments when their size is set.
//   - A file without a limit is from a release before 0.9.0 or from S3. It gets a limit when it outgrows
//     its last segment.
//
// A layout without a limit maps every chunk, so a new segment changes the place of some chunks. No client
// may use the old layout for them afterwards. An upload writes only where it was told to. For images and
// files, a truncation at their present size raises the generation first (I-10).

// Spreader places the later segments of large objects. placement.Table describes its methods.
type Spreader interface {
	SegmentEnd(pool uint32, l *ashlar.Layout, size uint64) uint32
	Extend(pool uint32, l *ashlar.Layout, policy ashlar.Policy, size, seed uint64) error
}

// relativesMax bounds the layers that the resize of an image reads.
const relativesMax = 4 * StackMax

// cover gives a layout that has a limit further segments, until it covers size bytes.
func (o *Op) cover(i *Inode, to destination, size uint64) error {
	l := i.Object.Layout
	if l.Limit == 0 || size <= uint64(l.Limit)*uint64(l.ChunkSize) {
		return nil
	}
	if err := o.Env.Spreader.Extend(to.pool, &l, to.policy, size, uint64(i.Object.Layer)); err != nil {
		return err
	}
	i.Object.Layout = l
	return nil
}

// outgrows reports whether a layout without a limit needs another segment for an object of the given size.
func (o *Op) outgrows(l *ashlar.Layout, to destination, size uint64) bool {
	if o.Env.Spreader == nil || l.Limit != 0 {
		return false
	}
	end := o.Env.Spreader.SegmentEnd(to.pool, l, size)
	return end != 0 && size > uint64(end)*uint64(l.ChunkSize)
}

// spread gives a layout without a limit the segments for size bytes. The first used bytes stay where they
// are. If no groups can be chosen, the last segment takes the new data.
func (o *Op) spread(i *Inode, to destination, used, size uint64) {
	l := i.Object.Layout
	if !o.outgrows(&l, to, size) {
		return
	}
	l.Limit = max(o.Env.Spreader.SegmentEnd(to.pool, &l, size), stripeSetEnd(&l, used))
	size = max(size, uint64(l.Limit)*uint64(l.ChunkSize)+1)
	if err := o.Env.Spreader.Extend(to.pool, &l, to.policy, size, uint64(i.Object.Layer)); err == nil {
		l.Limit = 0
		i.Object.Layout = l
	}
}

// stripeSetEnd returns the first chunk at which a new segment can begin without moving the first size bytes.
func stripeSetEnd(l *ashlar.Layout, size uint64) uint32 {
	last := l.Segments[len(l.Segments)-1]
	width := uint32(len(last.Groups))
	chunks := max(l.Chunks(size), last.First+1) - last.First
	return last.First + (chunks+width-1)/width*width
}

// ExtendUpload is extend for a file that an S3 gateway writes up to size bytes.
func (o *Op) ExtendUpload(i *Inode, chunk uint32, size uint64) error {
	to, err := o.pools().destinationOf(i)
	if err != nil {
		return err
	}
	if err := o.widen(i, to, chunk); err != nil {
		return err
	}
	o.spread(i, to, i.Attr.Size, size)
	return nil
}

// enlarge adds the segments for a larger size that a client sets. For an image, it may fail with a NeedLayerChange.
// If the file has a layer change, all groups must have made it.
func (o *Op) enlarge(i *Inode, size uint64) error {
	l := &i.Object.Layout
	if o.Env.Spreader == nil || o.predicted || len(l.Segments) < 2 {
		return nil
	}
	to, err := o.pools().destinationOf(i)
	if ashlar.KindOf(err) == ashlar.Stale {
		return nil // an open file of a deleted volume
	} else if err != nil {
		return err
	}
	if !to.image || l.Limit != 0 {
		// A client asks the leader before each read beyond the limit. Without space, Grow tries again.
		_ = o.cover(i, to, size)
		return nil
	}
	// The changes between two snapshots are found group by group. The image must therefore agree with
	// its snapshots on the place of every chunk, also after a rollback or a reduction of its size.
	longest, used, err := o.relatives(i)
	if err != nil {
		return err
	}
	n := len(l.Segments)
	adopts := len(longest.Segments) > n && size > uint64(longest.Segments[n].First)*uint64(l.ChunkSize)
	switch {
	case i.Attr.Size == 0 || !adopts && !o.outgrows(l, to, size):
	case !i.LayerChanging:
		need := newTruncation(i, i.Attr.Size, i.Object.Gen+1, false)
		need.Enlarges = true
		return need
	default:
		*l = longest
		o.spread(i, to, used, size)
	}
	return nil
}

// IsImageVolume reports whether a volume stores the images of a pool.
func IsImageVolume(v *Volume) bool {
	_, ok := ashlar.ImagePool(v.Name)
	return ok
}

// relatives looks at an image and at the nearest images that share layers with it. It returns the longest
// layout that continues the image's layout, and the largest size.
func (o *Op) relatives(i *Inode) (longest ashlar.Layout, size uint64, err error) {
	longest, size = i.Object.Layout, i.Attr.Size
	type visit struct{ layer, from ashlar.LayerID }
	queue := []visit{{layer: i.Object.Layer}}
	for n := 0; n < min(len(queue), relativesMax); n++ {
		at := queue[n]
		l, _, err := o.layer(at.layer)
		if err != nil {
			return longest, 0, err
		}
		for _, next := range append(l.Children, l.Parent) {
			if next != 0 && next != at.from {
				queue = append(queue, visit{next, at.layer})
			}
		}
		if l.Inode == 0 || l.Inode == i.Attr.Inode {
			continue
		}
		other, err := LoadInode(o.Tx, l.Inode) // o.file would hide an image in the trash
		if err != nil {
			return longest, 0, err
		} else if other == nil {
			return longest, 0, o.Fail(ashlar.Stale, "")
		}
		size = max(size, other.Attr.Size)
		if continues(&other.Object.Layout, &longest, i.Attr.Size) {
			longest = other.Object.Layout
		}
	}
	return longest, size, nil
}

// continues reports whether layout a is b with more segments, all of them beyond size bytes.
func continues(a, b *ashlar.Layout, size uint64) bool {
	n := len(b.Segments)
	return a.Limit == 0 && len(a.Segments) > n && a.Segments[n].First >= stripeSetEnd(b, size) &&
		slices.EqualFunc(a.Segments[:n], b.Segments, ashlar.Segment.Equal)
}

// noteOutgrown tells the leader of a file without a limit that outgrows its last segment.
func (o *Op) noteOutgrown(i *Inode, size uint64) {
	if o.Env.Outgrown == nil || i.Object.Layout.Limit != 0 || size <= i.Attr.Size {
		return
	}
	if to, err := o.pools().destinationOf(i); err == nil && !to.image && o.outgrows(&i.Object.Layout, to, size) {
		o.Env.Outgrown(i.Attr.Inode)
	}
}

// NeedLayoutLimit returns the layer change that gives a file's layout a limit, or nil if the file needs none. The
// change removes all data beyond the file's size, so no client may hold a lease on the file when it begins.
func NeedLayoutLimit(tx key.Tx, ino ashlar.Inode) (*NeedLayerChange, error) {
	var i Inode
	if ok, err := key.Load(tx, key.Inode(ino), &i); !ok || err != nil {
		return nil, err
	}
	i.Attr.Inode = ino
	if l := &i.Object.Layout; i.LayerChanging || l.Limit != 0 || len(l.Segments) == 0 || i.Attr.Size == 0 {
		return nil, nil
	}
	return newTruncation(&i, i.Attr.Size, i.Object.Gen+1, false), nil
}

// keepsSize reports whether a layer change only raises the generation, for a change of the layout.
func (r *layerChange) keepsSize(i *Inode) bool {
	return len(r.Tops) == 0 && r.Size == i.Attr.Size && r.Size > 0
}

// endLayoutChange completes a layer change that has kept the size. It changes no attribute of the file.
func (o *Op) endLayoutChange(i *Inode) error {
	// The layer change of an image ends here if its resize has failed.
	if vol, err := o.Volume(i.Volume); err == nil && !IsImageVolume(vol) {
		i.Object.Layout.Limit = stripeSetEnd(&i.Object.Layout, i.Attr.Size)
	}
	o.Put(i)
	return o.Finish()
}
