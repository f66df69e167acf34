package fusefs

import (
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// deleters finds the deleter that the trash records for a removal. See [wire.Remove].
type deleters struct {
	processes processCache

	mu sync.Mutex
	// creators has the processes that have created journals and lock files since their directory was last listed.
	creators map[ashlar.Inode]map[string]uint32
	count    int // of the names that were added to creators
}

// creatorsMax bounds the names in deleters. A forgotten name counts as an ordinary file.
const creatorsMax = 1 << 16

func mayBeTemporary(name string) bool {
	_, isJournal := wire.DatabaseOf(name)
	return isJournal || wire.IsLockName(name)
}

// created records that a thread has created a file.
func (d *deleters) created(thread uint32, dir ashlar.Inode, name string) {
	if !mayBeTemporary(name) {
		return
	}
	process := d.processes.of(thread)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count++; d.creators == nil || d.count > creatorsMax {
		d.creators, d.count = map[ashlar.Inode]map[string]uint32{}, 1
	}
	if d.creators[dir] == nil {
		d.creators[dir] = map[string]uint32{}
	}
	d.creators[dir][name] = process
}

// listed records that a directory was listed.
func (d *deleters) listed(dir ashlar.Inode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.creators, dir)
}

// of returns the deleter for the removal of a name by a thread.
func (d *deleters) of(thread uint32, dir ashlar.Inode, name string) uint32 {
	process := d.processes.of(thread)
	if process == 0 || !mayBeTemporary(name) {
		return process
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	creator := d.creators[dir][name]
	if delete(d.creators[dir], name); creator == process {
		return wire.DeleterOwner
	}
	return process
}
