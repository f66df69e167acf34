package scsi

import (
	"sync/atomic"
)

// Nexus is one initiator port at one target port. Its methods may be called
// from several goroutines.
type Nexus struct {
	target *Target
	id     NexusID
	way    way
	// paths holds the path to each LUN at its number, nil where there is none.
	// It is changed under Target.mu.
	paths   atomic.Pointer[[]*path]
	nowhere *path         // takes commands for LUNs that are not there
	closing bool          // guarded by Target.mu
	closed  chan struct{} // closed when Close is done
	notices chan Notice
}

// ID returns the name of the nexus.
func (n *Nexus) ID() NexusID { return n.id }

// Closed returns a channel that is closed when Close has finished.
func (n *Nexus) Closed() <-chan struct{} { return n.closed }

// Begin takes a command into the task set. It returns at once; commands are
// ordered as they were begun. Every task is run and released. The command and
// its buffers belong to the task until then.
func (n *Nexus) Begin(c *Command) *Task {
	t := newTask(n, c)
	p := n.find(c.LUN)
	if !p.enter(t) && !n.nowhere.enter(t) { // the unit has just been removed
		t.phase.Store(taskAborted) // the nexus is closed
	}
	return t
}

// find returns the path to a LUN.
func (n *Nexus) find(lun [8]byte) *path {
	i, ok := UnitNumber(lun)
	if paths := *n.paths.Load(); ok && i < len(paths) && paths[i] != nil {
		return paths[i]
	}
	return n.nowhere
}

// UnitNumber returns the number that a LUN means, in one of the forms of SAM-5 §4.7.7:
// peripheral device (00b) on bus 0, or flat space (01b). There is no unit in any other.
func UnitNumber(lun [8]byte) (number int, ok bool) {
	if lun[0]>>6 > 1 || lun[0]>>6 == 0 && lun[0] != 0 || [6]byte(lun[2:]) != [6]byte{} {
		return 0, false
	}
	return int(lun[0]&0x3f)<<8 | int(lun[1]), true
}

// appendLUN encodes a LUN in the shortest form (SAM-5 §4.7.7).
func appendLUN(b []byte, lun uint16) []byte {
	if lun > 0xff {
		lun |= 0x4000
	}
	return append(b, byte(lun>>8), byte(lun), 0, 0, 0, 0, 0, 0)
}

// connect makes the paths to the units of the target and returns those that
// are not among them any more, to be ended. Target.mu must be held.
func (n *Nexus) connect(units []numbered) (gone []*path) {
	var old []*path
	if p := n.paths.Load(); p != nil {
		old = *p
	}
	var paths []*path
	if len(units) > 0 {
		paths = make([]*path, int(units[len(units)-1].lun)+1)
	}
	for _, u := range units {
		if int(u.lun) < len(old) && old[u.lun] != nil && old[u.lun].unit == u.unit {
			paths[u.lun] = old[u.lun]
			continue
		}
		paths[u.lun] = newPath(n, u.unit)
	}
	n.paths.Store(&paths)
	for i, p := range old {
		if p != nil && (i >= len(paths) || paths[i] != p) {
			gone = append(gone, p)
		}
	}
	return gone
}

// attention establishes a unit attention at every logical unit.
func (n *Nexus) attention(c code) {
	for _, p := range *n.paths.Load() {
		if p != nil {
			p.attention(c)
		}
	}
}

// Close ends the nexus: its tasks are aborted and nothing of them is applied
// after it returned (I-7). What is registered under its name stays; what
// RESERVE got it and what it kept from removal is free (SAM-5 §6.3.4). It waits
// for the tasks that run, so none of them may call it.
func (n *Nexus) Close() {
	n.target.mu.Lock()
	first := !n.closing
	n.closing = true
	var gone []*path
	if first {
		gone = append(n.connect(nil), n.nowhere)
	}
	n.target.mu.Unlock()
	if !first {
		<-n.closed
		return
	}
	endAll(gone)
	for _, p := range gone {
		p.lost()
	}
	n.target.mu.Lock()
	delete(n.target.nexuses, n.id)
	n.target.mu.Unlock()
	close(n.closed)
}
