package nfs

import (
	"context"
	"encoding/binary"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/host"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// lockerPrefix begins the names of tenants that are lockers.
	lockerPrefix = "nlm "
	// lifeKey is that of the note with a locker's life, a u32. Its others are of waiters.
	lifeKey = 0
)

// locker is a machine that takes locks by NLM, known by its address and its name: many have one address behind NAT, and
// many one name. NLM has no lease, so it keeps them until it says that it was started anew.
//
// Lock order: living, process.mu, mu.
type locker struct {
	s       *Server
	tenant  *host.Tenant
	waiters atomic.Int32

	living sync.RWMutex // is shared by who is in a process, and guards life
	life   uint32       // the state of its NSM, 0 if that is not known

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

// asLocker calls do as a call of the tenant that has the locks of a machine.
func (c *request) asLocker(machine string, do func(*locker) status) status {
	name := c.call.Conn.Remote.Addr().String() + " " + shortName(machine)
	who := host.Who{Name: lockerPrefix + name, Label: c.visitorName(), Keep: true, Load: c.s.loadLocker(c.call.Conn.Local.Addr())}
	return c.as(who, func() status { return do(c.tenant.Guest.(*locker)) })
}

// loadLocker returns the Load of a host.Who. What was waited for at the last gateway is so here.
func (s *Server) loadLocker(at netip.Addr) func(*host.Tenant, []wire.Note) host.Guest {
	return func(t *host.Tenant, notes []wire.Note) host.Guest {
		l := &locker{s: s, tenant: t, processes: map[processKey]*process{}}
		for _, n := range notes {
			if n.Key != lifeKey {
				l.resume(at, n)
			} else if len(n.Value) >= 4 {
				l.life = binary.BigEndian.Uint32(n.Value)
			}
		}
		return l
	}
}

// fetchLockers takes those of an address that is coming to this machine: who waits for a grant makes no call.
func (s *Server) fetchLockers(ctx context.Context, at netip.Addr) {
	if err := s.host.Fetch(ctx, host.Who{At: at, Name: lockerPrefix, Keep: true, Load: s.loadLocker(at)}); err != nil && ctx.Err() == nil {
		s.log.Info("nfs: cannot take over the pending NFS 3 lock requests of a floating address; clients must repeat them", "address", at, "err", err)
	}
}

// Parting implements host.Guest. To set a lock again does no harm.
func (*locker) Parting() []host.Answer { return nil }

// hear is told the life in which a lock is asked for. That of a later one may come before the news of the restart.
func (l *locker) hear(ctx context.Context, life uint32) error {
	l.living.RLock()
	known := life <= l.life
	l.living.RUnlock()
	if known {
		return nil
	}
	l.living.Lock()
	defer l.living.Unlock()
	if life <= l.life {
		return nil
	}
	return l.begin(ctx, life, l.life != 0)
}

// restarted gives up all that the machine had, unless it is known to be in that life already, or a later one.
func (l *locker) restarted(ctx context.Context, life uint32) error {
	l.living.Lock()
	defer l.living.Unlock()
	if life != 0 && life <= l.life {
		return nil
	}
	return l.begin(ctx, life, true)
}

// begin notes a life. living must be held, so that nobody is in a process.
func (l *locker) begin(ctx context.Context, life uint32, anew bool) error {
	if anew {
		for key, p := range l.processes {
			if err := p.withdraw(ctx, wire.Lock{End: wire.LockEnd}); err != nil {
				return err
			}
			delete(l.processes, key)
		}
		if err := l.tenant.Clear(ctx); err != nil {
			return err
		}
	}
	err := l.tenant.Put(ctx, wire.Note{Key: lifeKey, Value: binary.BigEndian.AppendUint32(nil, life)})
	if err == nil {
		l.life = life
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
	l.living.RLock()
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
	l.living.RUnlock()
}
