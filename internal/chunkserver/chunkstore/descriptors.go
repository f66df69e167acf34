package chunkstore

import (
	"slices"
	"sync"
)

// handlesMax is the most chunks that one disk of a DescriptorPool keeps open. It bounds their memory.
const handlesMax = 8192

// DescriptorPool divides a number of open chunks equally among the disks that are open.
type DescriptorPool struct {
	size  int
	mu    sync.Mutex
	disks []*Disk
}

// NewDescriptorPool returns a pool of size descriptors.
func NewDescriptorPool(size int) *DescriptorPool { return &DescriptorPool{size: size} }

// setOpen adds or removes a disk. The other disks close their surplus in the background, so a stalled
// disk cannot delay the caller.
func (p *DescriptorPool) setOpen(d *Disk, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.disks = slices.DeleteFunc(p.disks, func(o *Disk) bool { return o == d }); open {
		p.disks = append(p.disks, d)
	}
	for _, o := range p.disks {
		if limit := int64(min(handlesMax, max(1, p.size/len(p.disks)))); o.handles.max.Swap(limit) > limit {
			o.kick()
		}
	}
}
