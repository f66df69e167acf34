package leasing

import (
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Preconditions makes each operation that discards data (wire.Discards) a compare-and-set on the file's version.
//
// Such an operation never discards a write that another client began after the operation was
// abandoned (I-7):
//  1. Each attempt names a version that its client learned before it gave up.
//  2. The leader reported that version while no other client had an exclusive lease.
//  3. A client raises the version before its first write under an exclusive lease.
//  4. The version is compared in the transaction that discards the data or begins the cut.
//
// The version is replicated and never falls, so delayed messages and leader changes do not matter.
//
// A refusal reserves the file for the next attempt, which writers could otherwise starve.
// Safety does not depend on these reservations.
type Preconditions struct {
	Tables *Tables
	Clock  clock.Clock
	// Timeout limits a reservation. Its client may have given up, or wait for a client that it blocks.
	Timeout time.Duration

	mu       sync.Mutex
	reserved map[ashlar.Inode]*reservation
}

// reservation delays all other changes of a file, and the leases of other sessions.
type reservation struct {
	session   ashlar.SessionID
	seq       uint64
	leases    *lease.Wait
	stopTimer func() bool
	ended     chan struct{}
}

func (r *reservation) isFor(o *wire.Operation) bool { return r.session == o.Session && r.seq == o.Seq }

// Outdated reports whether an operation would discard another version than its precondition names.
func Outdated(tx meta.Tx, o *wire.Operation) bool { return mismatch(o, discarded(tx, o.Body)) }

func mismatch(o *wire.Operation, current wire.Precondition) bool {
	return o.If != nil && current.Inode != 0 && current != *o.If
}

// discarded returns the file whose data an operation would discard, or the zero value.
func discarded(tx meta.Tx, body wire.Message) wire.Precondition {
	ino, name, ok := wire.Discards(body)
	if !ok {
		return wire.Precondition{}
	}
	if name != "" {
		old := named(tx, ino, name)
		if old == nil {
			return wire.Precondition{}
		}
		ino = old[0]
	}
	var i namespace.Inode
	_, _ = key.Load(tx, key.Inode(ino), &i) // the evaluation reports a missing or damaged inode
	return wire.Precondition{Inode: ino, Version: i.Attr.Version}
}

// Evaluate is Tables.Evaluate with preconditions and reservations. These apply only to an attempt that
// would take effect, so recalls, errors and the stored result of an earlier attempt come first.
func (p *Preconditions) Evaluate(tx Tx, env *meta.Env, o *wire.Operation) (wire.Message, string, error) {
	current := discarded(tx, o.Body)
	reply, note, err := p.Tables.Evaluate(tx, env, o)

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reserved) == 0 && o.If == nil {
		return reply, note, err
	}
	p.release(func(r *reservation) bool { return r.session == o.Session && r.seq < o.Lowest })
	_, atime := o.Body.(*wire.Accessed)
	cut := meta.AsNeedCut(err)
	if o.Seq == 0 || atime || AsRecall(err) != nil || cut != nil && cut.Pending {
		return reply, note, err
	}
	if touched := tx.Touched(); len(touched) > 0 || cut != nil {
		if err := p.admit(o, current, touched); err != nil {
			tx.Rollback()
			return nil, "", err
		}
	}
	if cut == nil {
		p.release(func(r *reservation) bool { return r.isFor(o) })
	}
	return reply, note, err
}

// admit returns a *Recall if a file is reserved for another operation, and refuses an outdated
// precondition. p.mu must be held.
func (p *Preconditions) admit(o *wire.Operation, current wire.Precondition, touched []ashlar.Inode) error {
	for ino, r := range p.reserved {
		if !r.isFor(o) && (ino == current.Inode || slices.Contains(touched, ino)) {
			return &Recall{Paused: r.ended}
		}
	}
	if !mismatch(o, current) {
		return nil
	}
	if p.reserved[current.Inode] == nil {
		p.reserve(o, current.Inode)
	}
	return wire.PreconditionFailed(current)
}

// reserve reserves a file for an operation. p.mu must be held.
func (p *Preconditions) reserve(o *wire.Operation, ino ashlar.Inode) {
	r := &reservation{session: o.Session, seq: o.Seq, ended: make(chan struct{})}
	r.leases = p.Tables.Leases.Recall(o.Session, []ashlar.Inode{ino}, ashlar.LeaseNone)
	r.stopTimer = p.Clock.AfterFunc(p.Timeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.release(func(other *reservation) bool { return other == r })
	})
	if p.reserved == nil {
		p.reserved = map[ashlar.Inode]*reservation{}
	}
	p.reserved[ino] = r
}

// release ends the matching reservations. p.mu must be held.
func (p *Preconditions) release(match func(*reservation) bool) {
	for ino, r := range p.reserved {
		if match(r) {
			delete(p.reserved, ino)
			r.stopTimer()
			r.leases.End()
			close(r.ended)
		}
	}
}
