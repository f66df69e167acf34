package vfs

import (
	"bytes"
	"path"
	"syscall"
)

// memRegion is memory of the machine whose disk a Mem is.
type memRegion struct {
	m    *Mem
	name string
	b    []byte
}

// Region implements FS. KillClone has copies of all regions, CrashClone none.
func (m *Mem) Region(name string, size int) (Region, error) {
	if size <= 0 {
		return nil, pathErr("map", name, syscall.EINVAL)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	name = path.Base(name)
	if len(m.regions[name]) != size {
		m.regions[name] = make([]byte, size)
	}
	return &memRegion{m, name, m.regions[name]}, nil
}

// CopyRegions gives m a copy of the regions of another disk. With a CrashClone of that disk, it models a
// power loss of the disk alone.
func (m *Mem) CopyRegions(from *Mem) {
	from.mu.Lock()
	regions := map[string][]byte{}
	for name, b := range from.regions {
		regions[name] = bytes.Clone(b)
	}
	from.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.regions = regions
}

func (r *memRegion) Bytes() []byte { return r.b }
func (r *memRegion) Mortal() error { return nil }
func (r *memRegion) Close() error  { return nil }

func (r *memRegion) Free() error {
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	delete(r.m.regions, r.name)
	return nil
}
