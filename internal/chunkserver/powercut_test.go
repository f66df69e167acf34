package chunkserver

import (
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// powerCut cuts the power of some nodes in the middle of an operation. Their disks keep random unsynced changes.
type powerCut struct {
	restored int // the cuts so far; only the test's goroutine uses it

	mu     sync.Mutex
	rng    *rand.Rand
	left   int                // changes of their disks until the cut
	disks  map[*node]*vfs.Mem // of these nodes; as the cut has left them once off is set
	off    bool
	paused bool
}

// attach makes a stopped node subject to the cuts.
func (p *powerCut) attach(n *node) {
	n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.disks[n] == nil {
			return nil
		}
		if !p.off && !p.paused && op.Kind&errfs.Mutation != 0 && strings.HasPrefix(op.Path, "disk/") {
			if p.left--; p.left < 0 {
				p.off = true
				for _, victim := range n.c.nodes {
					if fs := p.disks[victim]; fs != nil {
						p.disks[victim] = fs.CrashClone(p.rng)
					}
				}
			}
		}
		if p.off {
			return syscall.EIO
		}
		return nil
	})
}

// schedule cuts the power of some nodes after so many changes of their disks.
func (p *powerCut) schedule(changes int, nodes []*node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rng, p.left, p.paused, p.disks = rand.New(rand.NewPCG(uint64(changes), 4)), changes, false, map[*node]*vfs.Mem{}
	for _, n := range nodes {
		p.disks[n] = n.fs
	}
}

// pause suspends or resumes the count of changes, and returns the previous setting.
func (p *powerCut) pause(paused bool) (was bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, p.paused = p.paused, paused
	return was
}

// restore restarts the nodes if their power was cut.
func (p *powerCut) restore(c *testbed) {
	p.mu.Lock()
	off, disks := p.off, p.disks
	if p.mu.Unlock(); !off {
		return
	}
	p.restored++
	var killed []*node
	for _, n := range c.nodes {
		if disks[n] != nil && n.cs != nil {
			n.kill()
			killed = append(killed, n)
		}
	}
	p.mu.Lock()
	p.off, p.disks = false, nil
	p.mu.Unlock()
	for _, n := range killed {
		n.fs, n.boot = disks[n], n.boot+" again"
		p.attach(n)
		n.start()
	}
}
