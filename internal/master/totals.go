package master

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Totals of a key that does not administer, over all of its sessions.
const (
	// keySessionsMax counts expired ones while they are in the list of fences, which one key must not fill.
	keySessionsMax = 1024
	keyOpensMax    = 1 << 20
	keyLocksMax    = 1 << 16 // locked files, and named locks
	keyWaitsMax    = 4096
	// recountEvery is how often it is counted what a key has that is at a limit.
	recountEvery = time.Second
)

// totals is what keys have in use.
type totals struct{ m sync.Map }

type total struct {
	opens, locks headroom
	waiting      atomic.Int64
}

func (t *totals) of(id wire.KeyID) *total {
	x, ok := t.m.Load(id)
	if !ok {
		x, _ = t.m.LoadOrStore(id, new(total))
	}
	return x.(*total)
}

// headroom bounds a number without being told when it falls: it is counted when the limit may have
// been reached. Its mutex is taken before leaderCore.sessMu.
type headroom struct {
	mu   sync.Mutex
	left int        // at least
	next clock.Time // it is not counted before
}

// take tells whether the number is below a limit, and if so notes that it may rise by n.
func (t *headroom) take(n, limit int, now clock.Time, count func() int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.left <= 0 && !now.Before(t.next) {
		if t.left = limit - count(); t.left < limit/16 {
			t.next = now.Add(recountEvery)
		}
	}
	if t.left <= 0 {
		return false
	}
	t.left -= n
	return true
}

func tooMany(h *wire.Principal, kind ashlar.Kind, limit int, what string) error {
	return ashlar.E("", kind, "", fmt.Errorf("key %s has reached its limit of %d %s; move some of its clients to another key", h.Name, limit, what))
}

// checkSessionLimit refuses a session that was just made, if it is one too many.
func checkSessionLimit(tx meta.Tx, h *wire.Principal) error {
	if h.Administers() {
		return nil
	}
	n, err := session.CountOf(tx, h.ID)
	if err == nil && n > keySessionsMax {
		return tooMany(h, ashlar.Busy, keySessionsMax, "sessions")
	}
	return err
}

// charge counts what a key's request may add. Others wait for a hello and for leases, so these
// are not refused: their files are not kept open.
func (l *leaderCore) charge(tx meta.Tx, h *wire.Principal, m wire.Message) error {
	var opens, locks bool
	switch m := m.(type) {
	case *wire.Operation:
		return l.charge(tx, h, m.Body)
	case *wire.SessionHello:
		if !l.takeOpens(h.ID, len(m.Opens)) {
			m.Opens = nil
		}
	case *wire.ReturnLeases:
		for i := range m.Leases {
			m.Leases[i].Open = m.Leases[i].Open && l.takeOpens(h.ID, 1)
		}
	case *wire.Open:
		opens = true
	case *wire.Make:
		opens = m.Open
	case *wire.DelegateLocks, *wire.ReclaimLocks:
		locks = true
	case *wire.SetLock:
		locks = m.Lock.Type != wire.Unlocked
	case *wire.WaitLock:
		locks = m.Lock.Type != wire.Unlocked && !m.Cancel
	case *wire.SetName:
		locks = m.Mode != wire.NoLock
	case *wire.WaitName:
		locks = m.Want.Mode != wire.NoLock && !m.Cancel
	}
	switch {
	case opens && !l.takeOpens(h.ID, 1):
		return tooMany(h, ashlar.Busy, keyOpensMax, "open files")
	case locks && !l.takeLock(tx, h.ID):
		return tooMany(h, ashlar.NoLocks, keyLocksMax, "locks")
	}
	return nil
}

func (l *leaderCore) takeOpens(key wire.KeyID, n int) bool {
	return l.totals.of(key).opens.take(n, keyOpensMax, l.m.clk.Now(), func() int { return l.sum(key, l.opens.count) })
}

func (l *leaderCore) takeLock(tx meta.Tx, key wire.KeyID) bool {
	return l.totals.of(key).locks.take(1, keyLocksMax, l.m.clk.Now(), func() int {
		return l.sum(key, func(s ashlar.SessionID) int { return lock.Count(tx, s) })
	})
}

// sum adds up over the sessions of a key.
func (l *leaderCore) sum(key wire.KeyID, count func(ashlar.SessionID) int) (n int) {
	var ids []ashlar.SessionID
	l.sessMu.Lock()
	for id, s := range l.sessions {
		if s.key == key {
			ids = append(ids, id)
		}
	}
	l.sessMu.Unlock()
	for _, id := range ids {
		n += count(id)
	}
	return n
}

// mayWait tells whether a request is kept for as long as somebody holds a lock.
func mayWait(m wire.Message) bool {
	switch m := m.(type) {
	case *wire.Operation:
		return mayWait(m.Body)
	case *wire.WaitLock:
		return !m.Cancel
	case *wire.WaitName:
		return !m.Cancel
	case *wire.WatchName:
		return true
	}
	return false
}
