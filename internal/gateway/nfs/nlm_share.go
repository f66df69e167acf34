package nfs

import (
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// shares is the share reservations of a client: to the masters they are what opens of version 4 are.
type shares struct {
	changing sync.Mutex // is held while the masters are asked
	mu       sync.Mutex // is held, too, to change notes
	notes    map[uint64]wire.NFSEntry
}

// reserved tells whether the client has reserved an access to a file. Then nobody else denies it, and calls do not
// say which of its own processes makes them.
func (s *shares) reserved(ino ashlar.Inode, access wire.Share) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.notes {
		if n.Inode == ino && n.Access&access != 0 {
			return true
		}
	}
	return false
}

// sharer is the value of the notes of a machine's reservations.
func sharer(machine string) string { return "share " + shortName(machine) }

// share implements SHARE and UNSHARE.
func (c *nlmCall) share(v *visitor, ino ashlar.Inode) status {
	n := wire.NFSEntry{Key: clientstate.Owner(fmt.Appendf(nil, "%d %q %q", ino, c.machine, c.owner)), Inode: ino}
	v.shares.changing.Lock()
	defer v.shares.changing.Unlock()
	if c.procedure == procShare {
		if !c.s.mayAdd(len(v.shares.notes), statesMax) {
			return errNoSpc
		}
		n.Access, n.Deny, n.Value = wire.Share(c.access), wire.Share(c.deny), []byte(sharer(c.machine))
	}
	return c.putShare(&v.shares, n)
}

// unshareAll gives up the reservations of a machine.
func (c *request) unshareAll(v *visitor, machine string) (st status) {
	v.shares.changing.Lock()
	defer v.shares.changing.Unlock()
	for _, n := range v.shares.notes {
		if st == ok && string(n.Value) == sharer(machine) {
			st = c.putShare(&v.shares, wire.NFSEntry{Key: n.Key})
		}
	}
	return st
}

// putShare makes or changes a reservation, or without a value gives it up. changing must be held.
func (c *request) putShare(s *shares, n wire.NFSEntry) status {
	if n.Value == nil {
		was, found := s.notes[n.Key]
		if !found {
			return ok
		}
		n, n.Value = was, nil
	}
	if err := c.record.Put(c.ctx, n); errors.Is(err, ashlar.Busy) {
		return errDenied
	} else if err != nil {
		return c.statusOf(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.notes[n.Key] = n; n.Value == nil {
		delete(s.notes, n.Key)
	}
	return ok
}
