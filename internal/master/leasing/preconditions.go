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
//  4. The version is compared in the transaction that discards the data or begins the layer change.
//
// The version is replicated and never falls, so delayed messages and leader changes do not matter.
//
// An S3 gateway caches no versions. Its attempts name a position in Changes instead (wire.UsesPosition).
// One position serves for all objects that no other session has changed since. An attempt that creates an
// object also requires that no other protocol has changed its path, because a removed file leaves no version.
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
	reserved []*reservation // at most one for each operation
}

// CheckedTx is the transaction of an operation that reservations can delay.
type CheckedTx interface {
	Tx
	// Changed reports whether the operation has written or deleted a key.
	Changed(k []byte) bool
}

// flushTimeout replaces Preconditions.Timeout while a request waits for the writers of a volume to flush.
const flushTimeout = time.Minute

// reservation delays all other changes of some files and an S3 object, and the leases of other sessions.
type reservation struct {
	operationID
	inodes    []ashlar.Inode
	object    namespace.ObjectName
	path      [][]byte // as in namespace.Discarded, if a change of it caused a refusal
	leases    []*lease.Wait
	stopTimer func() bool
	ended     chan struct{}

	// A volume is reserved under its root. pause denies exclusive leases. When the last one has
	// ended, stoppedAt is set, and all other changes of the volume wait.
	pause     *Pause
	stoppedAt *wire.Precondition
}

func (r *reservation) isFor(o *wire.Operation) bool { return r.operationID == idOf(o) }

// Outdated reports whether an operation would discard another version than its precondition names.
func Outdated(tx meta.Tx, o *wire.Operation) bool { return mismatch(o, discarded(tx, o.Body)) }

// mismatch also holds if the file has lost its name, because a rename or clone would bring the name back.
func mismatch(o *wire.Operation, current wire.Precondition) bool {
	_, _, discards := wire.Discards(o.Body)
	return discards && o.If != nil && current != *o.If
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
func (p *Preconditions) Evaluate(tx CheckedTx, env *meta.Env, o *wire.Operation) (wire.Message, string, error) {
	current := discarded(tx, o.Body)
	reply, note, outdated, err := p.collect(tx, env, o)
	if current.Inode != 0 {
		p.discarded.Inodes = append(p.discarded.Inodes, current.Inode)
	}
	if refusal := p.admit(tx, o, current, outdated || mismatch(o, current), err); refusal != nil {
		tx.Rollback()
		return nil, "", refusal
	}
	p.recordResult(o, err)
	return reply, note, err
}

// admit returns a *Recall or a refusal if an evaluated attempt must not take effect. err is the evaluation's error.
func (p *Preconditions) admit(tx CheckedTx, o *wire.Operation, current wire.Precondition, outdated bool, err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &p.discarded
	if len(p.reserved) == 0 && !outdated && d.Volume == 0 {
		return nil
	}
	p.release(func(r *reservation) bool { return r.session == o.Session && r.seq < o.Lowest })
	_, atime := o.Body.(*wire.Accessed)
	cut := meta.AsNeedLayerChange(err)
	if o.Seq == 0 || atime || AsRecall(err) != nil || cut != nil && cut.Pending {
		return nil
	}
	if touched := tx.Touched(); len(touched) > 0 || cut != nil || err == nil && (len(d.Keys) > 0 || d.Object.Bucket != 0) {
		refusal := p.checkReservations(tx, o, append(touched, d.Inodes...), cut)
		switch {
		case refusal != nil:
		case d.Volume != 0:
			refusal = p.checkVolume(tx, o, d.Volume, d.Inodes[0])
		case outdated:
			refusal = p.refuse(o, current)
		}
		if refusal != nil {
			return refusal
		}
	}
	if cut == nil {
		p.release(func(r *reservation) bool { return r.isFor(o) })
	}
	return nil
}

// recordResult is called for an admitted attempt.
func (p *Preconditions) recordResult(o *wire.Operation, err error) {
	if err != nil {
		return
	}
	d := &p.discarded
	if d.Deletes {
		p.Changes.recordDeletion(o.Session, d.Object)
	}
	for _, dir := range d.Pruned {
		p.Changes.recordPruned(idOf(o), dir)
	}
	if d.FormerBucket != nil { // an outer bucket gets its files, but has other names for its deleted objects
		p.Changes.RecordPath(d.FormerBucket)
	}
}

// LocksObject reports whether the operation that began a layer change locks an object. Its position was checked then,
// and it changes only the frozen file. The lock therefore takes effect with the end of the freeze (I-13).
func LocksObject(o *wire.Operation) bool {
	_, ok := o.Body.(*wire.SetObject)
	return ok
}

// EvaluateAfterLayerChange is Tables.Evaluate for the operation that began a layer change. It writes nothing if the
// position has become outdated. The next Evaluate then refuses the attempt.
func (p *Preconditions) EvaluateAfterLayerChange(tx Tx, env *meta.Env, o *wire.Operation) (wire.Message, string, error) {
	reply, note, outdated, err := p.collect(tx, env, o)
	if outdated && !LocksObject(o) {
		tx.Rollback()
		return nil, "", nil
	}
	p.recordResult(o, err)
	return reply, note, err
}

// collect is Tables.Evaluate. If the operation has a position, it also fills p.discarded and checks it.
func (p *Preconditions) collect(tx Tx, env *meta.Env, o *wire.Operation) (reply wire.Message, note string, outdated bool, err error) {
	d := &p.discarded
	*d = namespace.Discarded{Inodes: d.Inodes[:0], Keys: d.Keys[:0], Path: d.Path[:0]}
	if o.If != nil && wire.UsesPosition(o.Body) {
		env.Discarded = d
	}
	reply, note, err = p.Tables.Evaluate(tx, env, o)
	outdated = env.Discarded != nil && p.Changes.since(o, d) // only now, because a lease can end at any time
	env.Discarded = nil
	return reply, note, outdated, err
}

// checkReservations returns a *Recall if an operation changes an inode, object or volume that is reserved
// for another one. p.mu must be held.
func (p *Preconditions) checkReservations(tx CheckedTx, o *wire.Operation, inos []ashlar.Inode, cut *meta.NeedLayerChange) error {
	for _, r := range p.reserved {
		isReserved := func(ino ashlar.Inode) bool { return slices.Contains(r.inodes, ino) }
		inVolume := func(ino ashlar.Inode) bool { return namespace.VolumeOfInode(tx, ino) == r.pause.volume }
		conflict := false
		switch {
		case r.isFor(o):
		case r.pause == nil:
			conflict = slices.ContainsFunc(inos, isReserved) || r.object.Bucket != 0 && r.object == p.discarded.Object ||
				!NamesObject(o) && slices.ContainsFunc(r.path, tx.Changed)
		case r.stoppedAt == nil: // the writers must be able to flush
			conflict = p.discarded.Volume == r.pause.volume
		default:
			conflict = slices.ContainsFunc(inos, isReserved) || slices.ContainsFunc(inos, inVolume) || cut != nil && inVolume(cut.Inode)
		}
		if conflict {
			return &Recall{Paused: r.ended}
		}
	}
	return nil
}

// refuse reserves the discarded data, and reports the precondition for the next attempt. p.mu must be held.
func (p *Preconditions) refuse(o *wire.Operation, current wire.Precondition) error {
	r := p.reserve(o)
	r.object = p.discarded.Object
	for _, ino := range p.discarded.Inodes {
		if !slices.Contains(r.inodes, ino) {
			r.inodes = append(r.inodes, ino)
			r.leases = append(r.leases, p.Tables.Leases.Recall(o.Session, []ashlar.Inode{ino}, wire.LeaseNone))
		}
	}
	if wire.UsesPosition(o.Body) {
		if p.Changes.pathChanged(o, &p.discarded) {
			p.reservePath(r)
		}
		p.Changes.watch(r.operationID, &p.discarded)
		current = p.Changes.report()
	}
	return wire.PreconditionFailed(current)
}

// reservePath adds the discarded path to a reservation. It denies leases on the path's directories,
// because the retry would wait for a buffered change that the reservation delays. p.mu must be held.
func (p *Preconditions) reservePath(r *reservation) {
	r.path = slices.Clone(p.discarded.Path)
	for _, k := range r.path {
		if dir, ok := key.DirectoryOf(k); ok {
			r.leases = append(r.leases, p.Tables.Leases.Recall(r.session, []ashlar.Inode{dir}, wire.LeaseShared))
		}
	}
}

// checkVolume admits the deletion of a volume only if a reservation has stopped all its writers ever
// since the operation's position. p.mu must be held.
func (p *Preconditions) checkVolume(tx Tx, o *wire.Operation, volume ashlar.VolumeID, root ashlar.Inode) error {
	p.release(func(r *reservation) bool { return r.isFor(o) && !slices.Contains(r.inodes, root) }) // the name may have moved
	r := p.reserve(o)
	if r.pause == nil {
		r.inodes, r.pause = []ashlar.Inode{root}, p.Tables.deletions.begin(volume)
	}
	if r.stoppedAt != nil && *r.stoppedAt == *o.If {
		return nil
	}
	// The evaluation has checked the leases on the root, so every other session has reported its leases.
	written, _ := p.Tables.Leases.Select(lease.Selection{Volume: volume, Keep: wire.LeaseShared},
		func(ino ashlar.Inode) ashlar.VolumeID { return namespace.VolumeOfInode(tx, ino) })
	if p.Tables.Leases.Blocked(0, written, wire.LeaseShared) {
		return &Recall{Inodes: written, Keep: wire.LeaseShared, Own: true, OnWait: func() func() {
			p.renew(r, max(flushTimeout, p.Timeout))
			return func() { p.renew(r, p.Timeout) }
		}}
	}
	if r.stoppedAt == nil {
		r.stoppedAt = new(p.Changes.report())
	}
	return wire.PreconditionFailed(*r.stoppedAt)
}

// reserve returns the reservation of an operation, and adds it if necessary. p.mu must be held.
func (p *Preconditions) reserve(o *wire.Operation) *reservation {
	for _, r := range p.reserved {
		if r.isFor(o) {
			return r
		}
	}
	r := &reservation{operationID: idOf(o), ended: make(chan struct{})}
	p.startTimer(r, p.Timeout)
	p.reserved = append(p.reserved, r)
	return r
}

// startTimer makes a reservation end after d. p.mu must be held.
func (p *Preconditions) startTimer(r *reservation, d time.Duration) {
	r.stopTimer = p.Clock.AfterFunc(d, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.release(func(other *reservation) bool { return other == r })
	})
}

// renew restarts the timer of a reservation that has not ended.
func (p *Preconditions) renew(r *reservation, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.stopTimer() {
		p.startTimer(r, d)
	}
}

// ReleaseAbandoned ends the reservations of a session's operations below a sequence number.
func (p *Preconditions) ReleaseAbandoned(session ashlar.SessionID, lowest uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release(func(r *reservation) bool { return r.session == session && r.seq < lowest })
}

// release ends the matching reservations. p.mu must be held.
func (p *Preconditions) release(match func(*reservation) bool) {
	p.reserved = slices.DeleteFunc(p.reserved, func(r *reservation) bool {
		if !match(r) {
			return false
		}
		r.stopTimer()
		p.Changes.unwatch(r.operationID)
		for _, w := range r.leases {
			w.End()
		}
		if r.pause != nil {
			r.pause.End()
		}
		close(r.ended)
		return true
	})
}
