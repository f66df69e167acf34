package filetest

import (
	"bytes"
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// object is the bytes of a layer: what clients see, and what a power loss
// leaves.
type object struct {
	gen    ashlar.Generation
	data   []byte
	stable []byte
}

// merged is the generation of a layer that was frozen: nobody is to take it for an
// empty one.
const merged = ^ashlar.Generation(0)

// cutObject makes a layer shorter, or puts its bytes into the two over it. c.mu must be
// held.
func (c *Cluster) cutObject(n *meta.NeedLayerChange) {
	o := c.object(n.Layer)
	if n.Freeze {
		for _, head := range n.Cuts[0].Heads {
			c.objects[head] = &object{gen: 1, data: bytes.Clone(o.data), stable: bytes.Clone(o.data)} // a freeze syncs
		}
		c.objects[n.Layer] = &object{gen: merged}
		return
	}
	o.gen = n.Gen
	o.data = o.data[:min(uint64(len(o.data)), n.Size)]
	o.stable = o.stable[:min(uint64(len(o.stable)), n.Size)]
}

// object returns a layer, empty if nothing was written to it. c.mu must be held.
func (c *Cluster) object(id ashlar.LayerID) *object {
	o := c.objects[id]
	if o == nil {
		o = &object{gen: 1}
		c.objects[id] = o
	}
	return o
}

// find admits a data request (I-10). A layer that was deleted is a hole, as one that was
// never written. c.mu must be held.
func (c *Cluster) find(ref *file.Ref, off, n uint64) (*object, error) {
	o := c.object(ref.Layer)
	if ref.Gen < o.gen {
		return nil, e(ashlar.WrongGeneration, "object")
	}
	for n > 0 {
		x, err := ref.Layout.Locate(off, n)
		if err != nil {
			return nil, err
		}
		off, n = off+uint64(x.Len), n-uint64(x.Len)
	}
	return o, nil
}

func (cl *Client) fault(ctx context.Context, op string) error {
	if err := cl.faulty(op); err != nil {
		return err
	}
	return ctx.Err()
}

func (cl *Client) ReadAt(ctx context.Context, ref *file.Ref, p []byte, off uint64) error {
	if err := cl.fault(ctx, "read"); err != nil {
		return err
	}
	c := cl.c
	c.mu.Lock()
	defer c.mu.Unlock()
	o, err := c.find(ref, off, uint64(len(p)))
	if err != nil {
		return err
	}
	n := 0
	if off < uint64(len(o.data)) {
		n = copy(p, o.data[off:])
	}
	clear(p[n:])
	return nil
}

func (cl *Client) StartRead(ref *file.Ref, p []byte, off uint64, then func(error)) bool {
	go func() { then(cl.ReadAt(context.Background(), ref, p, off)) }()
	return true
}

func (cl *Client) WriteAt(ctx context.Context, ref *file.Ref, p []byte, off uint64, flags uint32) error {
	if err := cl.fault(ctx, "write"); err != nil {
		return err
	}
	c := cl.c
	c.mu.Lock()
	defer c.mu.Unlock()
	o, err := c.find(ref, off, uint64(len(p)))
	switch {
	case err != nil:
		return err
	case c.full && flags&wire.WriteAllowed == 0:
		return e(ashlar.NoSpace, "write")
	}
	c.writes++
	o.data = put(o.data, p, off)
	if flags&wire.WriteSync != 0 {
		o.stable = put(o.stable, p, off)
	}
	return nil
}

func put(b, p []byte, off uint64) []byte {
	if end := off + uint64(len(p)); end > uint64(len(b)) {
		if end > uint64(cap(b)) {
			b = append(make([]byte, 0, 2*end), b...)
		}
		old := len(b)
		b = b[:end]
		clear(b[old:])
	}
	copy(b[off:], p)
	return b
}

func (cl *Client) SyncWritten(ctx context.Context, ref *file.Ref) error { return cl.Sync(ctx, ref, 0) }

func (cl *Client) Sync(ctx context.Context, ref *file.Ref, _ uint64) error {
	if err := cl.fault(ctx, "sync"); err != nil {
		return err
	}
	if cl.Synced != nil {
		defer cl.Synced()
	}
	c := cl.c
	c.mu.Lock()
	defer c.mu.Unlock()
	o, err := c.find(ref, 0, 0)
	if err != nil {
		return err
	}
	c.syncs++
	o.stable = append(o.stable[:0], o.data...)
	return nil
}

func (cl *Client) Zero(ctx context.Context, ref *file.Ref, off, n uint64) error {
	return cl.WriteAt(ctx, ref, make([]byte, n), off, 0)
}

// seekBlock is what data is told by, in bytes.
const seekBlock = ashlar.BlockSize

// Seek implements file.Data: blocks of zeros are holes.
func (cl *Client) Seek(ctx context.Context, ref *file.Ref, off, size uint64, hole bool) (uint64, error) {
	if err := cl.fault(ctx, "seek"); err != nil {
		return 0, err
	}
	c := cl.c
	c.mu.Lock()
	defer c.mu.Unlock()
	o, err := c.find(ref, 0, 0)
	if err != nil {
		return 0, err
	}
	for off < size {
		end := (off/seekBlock + 1) * seekBlock
		data := false
		for at := end - seekBlock; at < min(end, uint64(len(o.data))); at++ {
			data = data || o.data[at] != 0
		}
		if data != hole {
			return off, nil
		}
		off = min(end, size)
	}
	return size, nil
}

// Copy implements file.Data: every other one is refused.
func (cl *Client) Copy(ctx context.Context, from *file.Ref, fromOff uint64, to *file.Ref, off, n uint64) error {
	if cl.copies.Add(1)%2 == 0 {
		return e(ashlar.Unsupported, "copy")
	}
	p := make([]byte, n)
	if err := cl.ReadAt(ctx, from, p, fromOff); err != nil {
		return e(ashlar.Unsupported, "copy")
	}
	return cl.WriteAt(ctx, to, p, off, 0)
}

// Requests returns how many data writes and syncs were served.
func (c *Cluster) Requests() (writes, syncs int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writes, c.syncs
}

// PowerLoss drops all data that was not synced.
func (c *Cluster) PowerLoss() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.objects {
		o.data = append([]byte(nil), o.stable...)
	}
}

// Fill leaves no space on disks.
func (c *Cluster) Fill() { c.setFull(true) }

// Empty gives disks space again.
func (c *Cluster) Empty() { c.setFull(false) }

func (c *Cluster) setFull(full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.full = full
}
