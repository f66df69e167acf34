package nfs

import (
	"context"
	"encoding/binary"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// lockerPrefix begins the names of the client records of lockers.
	lockerPrefix = "nlm "
	// nsmStateKey is the key of the note with a locker's NSM state, a u32. The other notes belong to waiters.
	nsmStateKey = 0
)

// locker is a machine that takes locks by NLM, known by its address and its name: many have one address behind NAT, and
// many one name. NLM has no lease, so it keeps them until it says that it was started anew.
//
// Lock order: living, process.mu, mu.
type locker struct {
	s       *Server
	record  *clientstate.Record
	waiters atomic.Int32

	restartMu sync.RWMutex // guards nsmState; held shared while a call is in a process
	nsmState  uint32       // the state of its NSM, 0 if that is not known

	mu        sync.Mutex
	processes map[processKey]*process
}

// shortName returns what is the same of all names that a machine has for itself.
func shortName(machine string) string {
	name, _, _ := strings.Cut(strings.ToLower(machine), ".")
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '?'
		}
		return r
	}, name)
}

// asLocker calls do as a call of the client record that holds a machine's locks.
func (c *request) asLocker(machine string, do func(*locker) status) status {
	name := c.call.Conn.Remote.Addr().String() + " " + shortName(machine)
	who := clientstate.Who{Name: lockerPrefix + name, Label: c.visitorName(), Keep: true, Load: c.s.loadLocker(c.call.Conn.Local.Addr())}
	return c.as(who, func() status { return do(c.record.State.(*locker)) })
}

// loadLocker returns the Load of a clientstate.Who. It resumes the lock requests that waited at the previous gateway.
func (s *Server) loadLocker(at netip.Addr) func(*clientstate.Record, []wire.NFSEntry) clientstate.ProtocolState {
	return func(rec *clientstate.Record, notes []wire.NFSEntry) clientstate.ProtocolState {
		l := &locker{s: s, record: rec, processes: map[processKey]*process{}}
		for _, n := range notes {
			if n.Key != nsmStateKey {
				l.resume(at, n)
			} else if len(n.Value) >= 4 {
				l.nsmState = binary.BigEndian.Uint32(n.Value)
			}
		}
		return l
	}
}

// fetchLockers takes those of an address that is coming to this machine: who waits for a grant makes no call.
func (s *Server) fetchLockers(ctx context.Context, at netip.Addr) {
	if err := s.records.Fetch(ctx, clientstate.Who{At: at, Name: lockerPrefix, Keep: true, Load: s.loadLocker(at)}); err != nil && ctx.Err() == nil {
		s.log.Info("nfs: cannot take over the pending NFS 3 lock requests of a floating address; clients must repeat them", "address", at, "err", err)
	}
}

// Parting returns no replies, because setting a lock again does no harm.
func (*locker) Parting() []clientstate.Answer { return nil }

// hear takes the NSM state of a lock request. A request after a restart may arrive before the notification of that
// restart.
func (l *locker) hear(ctx context.Context, nsmState uint32) error {
	l.restartMu.RLock()
	known := nsmState <= l.nsmState
	l.restartMu.RUnlock()
	if known {
		return nil
	}
	l.restartMu.Lock()
	defer l.restartMu.Unlock()
	if nsmState <= l.nsmState {
		return nil
	}
	return l.begin(ctx, nsmState, l.nsmState != 0)
}

// restarted releases all locks of the machine, unless its known NSM state is already nsmState or later.
func (l *locker) restarted(ctx context.Context, nsmState uint32) error {
	l.restartMu.Lock()
	defer l.restartMu.Unlock()
	if nsmState != 0 && nsmState <= l.nsmState {
		return nil
	}
	return l.begin(ctx, nsmState, true)
}

// begin records an NSM state. restartMu must be held exclusively, so that no call is in a process.
func (l *locker) begin(ctx context.Context, nsmState uint32, anew bool) error {
	if anew {
		for key, p := range l.processes {
			if err := p.withdraw(ctx, wire.Lock{End: wire.LockEnd}); err != nil {
				return err
			}
			delete(l.processes, key)
		}
		if err := l.record.Clear(ctx); err != nil {
			return err
		}
	}
	err := l.record.Put(ctx, wire.NFSEntry{Key: nsmStateKey, Value: binary.BigEndian.AppendUint32(nil, nsmState)})
	if err == nil {
		l.nsmState = nsmState
	}
	return err
}

type processKey struct {
	ino   ashlar.Inode
	owner uint64
}

// process is an owner of locks of one file, while it changes them or waits. One thing is done for it at a time.
type process struct {
	processKey
	locker *locker
	users  int // guarded by locker.mu

	mu      sync.Mutex
	waiters []*waiter
}

// enter returns whose a lock is, once nobody else is in it. leave must follow.
func (l *locker) enter(of wire.Lock) *process {
	key := processKey{of.Inode, of.Owner}
	l.restartMu.RLock()
	l.mu.Lock()
	p := l.processes[key]
	if p == nil {
		p = &process{processKey: key, locker: l}
		l.processes[key] = p
	}
	p.users++
	l.mu.Unlock()
	p.mu.Lock()
	return p
}

func (p *process) leave() {
	l := p.locker
	l.mu.Lock()
	if p.users--; p.users == 0 && len(p.waiters) == 0 {
		delete(l.processes, p.processKey)
	}
	l.mu.Unlock()
	p.mu.Unlock()
	l.restartMu.RUnlock()
}
