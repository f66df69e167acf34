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
// An S3 gateway caches no versions. Its attempts name a position in Changes instead (wire.UsesPosition).
// One position serves for all objects that no other session has changed since.
//
// A refusal reserves the file for the next attempt, which writers could otherwise starve.
// A reservation can safely end at any time.
type Preconditions struct {
	Tables *Tables
	Clock  clock.Clock
	// Timeout limits a reservation. Its client may have given up, or wait for a client that it blocks.
	Timeout time.Duration
	Changes Changes

	discarded namespace.Discarded // by the operation that the evaluator is running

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

	// A volume is reserved under its root. pause denies exclusive leases. When the last one has
	// ended, stoppedAt is set, and all other changes of the volume wait.
	pause     *Pause
	stoppedAt *wire.Precondition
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
	reply, note, outdated, err := p.collect(tx, env, o)
	if current.Inode != 0 {
		p.discarded.Inodes, outdated = append(p.discarded.Inodes, current.Inode), mismatch(o, current)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reserved) == 0 && !outdated && p.discarded.Volume == 0 {
		return reply, note, err
	}
	p.release(func(r *reservation) bool { return r.session == o.Session && r.seq < o.Lowest })
	_, atime := o.Body.(*wire.Accessed)
	cut := meta.AsNeedCut(err)
	if o.Seq == 0 || atime || AsRecall(err) != nil || cut != nil && cut.Pending {
		return reply, note, err
	}
	if touched := tx.Touched(); len(touched) > 0 || cut != nil || err == nil && len(p.discarded.Keys) > 0 {
		refusal := p.checkReservations(tx, o, append(touched, p.discarded.Inodes...), cut)
		switch {
		case refusal != nil:
		case p.discarded.Volume != 0:
			refusal = p.checkVolume(tx, o, p.discarded.Volume, p.discarded.Inodes[0])
		case outdated:
			refusal = p.refuse(o, current)
		}
		if refusal != nil {
			tx.Rollback()
			return nil, "", refusal
		}
	}
	if cut == nil {
		p.release(func(r *reservation) bool { return r.isFor(o) })
	}
	return reply, note, err
}

// EvaluateAfterCut is Tables.Evaluate for the operation that began a cut. It writes nothing if the
// position has become outdated. The next Evaluate then refuses the attempt.
func (p *Preconditions) EvaluateAfterCut(tx Tx, env *meta.Env, o *wire.Operation) (wire.Message, string, error) {
	reply, note, outdated, err := p.collect(tx, env, o)
	if outdated {
		tx.Rollback()
		return nil, "", nil
	}
	return reply, note, err
}

// collect is Tables.Evaluate. If the operation has a position, it also fills p.discarded and checks it.
func (p *Preconditions) collect(tx Tx, env *meta.Env, o *wire.Operation) (reply wire.Message, note string, outdated bool, err error) {
	d := &p.discarded
	*d = namespace.Discarded{Inodes: d.Inodes[:0], Keys: d.Keys[:0]}
	if o.If != nil && wire.UsesPosition(o.Body) {
		env.Discarded = d
	}
	reply, note, err = p.Tables.Evaluate(tx, env, o)
	outdated = env.Discarded != nil && p.Changes.since(o, d) // only now, because a lease can end at any time
	env.Discarded = nil
	return reply, note, outdated, err
}

// checkReservations returns a *Recall if an operation changes an inode or a volume that is reserved
// for another one. p.mu must be held.
func (p *Preconditions) checkReservations(tx Tx, o *wire.Operation, inos []ashlar.Inode, cut *meta.NeedCut) error {
	for ino, r := range p.reserved {
		inVolume := func(ino ashlar.Inode) bool { return namespace.VolumeOfInode(tx, ino) == r.pause.volume }
		conflict := false
		switch {
		case r.isFor(o):
		case r.pause == nil:
			conflict = slices.Contains(inos, ino)
		case r.stoppedAt == nil: // the writers must be able to flush
			conflict = p.discarded.Volume == r.pause.volume
		default:
			conflict = slices.Contains(inos, ino) || slices.ContainsFunc(inos, inVolume) || cut != nil && inVolume(cut.Inode)
		}
		if conflict {
			return &Recall{Paused: r.ended}
		}
	}
	return nil
}

// refuse reserves the discarded inodes, and reports the precondition for the next attempt. p.mu must be held.
func (p *Preconditions) refuse(o *wire.Operation, current wire.Precondition) error {
	for _, ino := range p.discarded.Inodes {
		if p.reserved[ino] == nil {
			p.reserve(o, ino).leases = p.Tables.Leases.Recall(o.Session, []ashlar.Inode{ino}, ashlar.LeaseNone)
		}
	}
	if wire.UsesPosition(o.Body) {
		current = p.Changes.report()
	}
	return wire.PreconditionFailed(current)
}

// checkVolume admits the deletion of a volume only if a reservation has stopped all its writers ever
// since the operation's position. p.mu must be held.
func (p *Preconditions) checkVolume(tx Tx, o *wire.Operation, volume ashlar.VolumeID, root ashlar.Inode) error {
	r := p.reserved[root]
	if r == nil {
		r = p.reserve(o, root)
	}
	if r.pause == nil {
		r.pause = p.Tables.deletions.begin(volume)
	}
	if r.stoppedAt != nil && *r.stoppedAt == *o.If {
		return nil
	}
	// The evaluation has checked the leases on the root, so every other session has reported its leases.
	written, _ := p.Tables.Leases.Select(lease.Selection{Volume: volume, Keep: ashlar.LeaseShared},
		func(ino ashlar.Inode) ashlar.VolumeID { return namespace.VolumeOfInode(tx, ino) })
	if p.Tables.Leases.Blocked(0, written, ashlar.LeaseShared) {
		return &Recall{Inodes: written, Keep: ashlar.LeaseShared, Own: true}
	}
	if r.stoppedAt == nil {
		r.stoppedAt = new(p.Changes.report())
	}
	return wire.PreconditionFailed(*r.stoppedAt)
}

// reserve adds a reservation for an operation. p.mu must be held.
func (p *Preconditions) reserve(o *wire.Operation, ino ashlar.Inode) *reservation {
	r := &reservation{session: o.Session, seq: o.Seq, ended: make(chan struct{})}
	r.stopTimer = p.Clock.AfterFunc(p.Timeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.release(func(other *reservation) bool { return other == r })
	})
	if p.reserved == nil {
		p.reserved = map[ashlar.Inode]*reservation{}
	}
	p.reserved[ino] = r
	return r
}

// release ends the matching reservations. p.mu must be held.
func (p *Preconditions) release(match func(*reservation) bool) {
	for ino, r := range p.reserved {
		if match(r) {
			delete(p.reserved, ino)
			r.stopTimer()
			if r.leases != nil {
				r.leases.End()
			}
			if r.pause != nil {
				r.pause.End()
			}
			close(r.ended)
		}
	}
}
