package file

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fileLocks is the locks of one file. grants.mu guards it.
type fileLocks struct {
	here   bool                       // this client grants the locks, and held is complete
	held   map[locker]wire.LockRanges // this client's locks, granted here or by the masters; no entry is empty
	in     ashlar.SessionID           // the session that holds them
	ranges int                        // number of ranges in held
	asked  int                        // requests in flight to the masters
	owed   int                        // releases in progress in the background
	moving chan struct{}              // closed when a change of the delegation ends; nil without one
	notYet clock.Time                 // no delegation is requested before this time
	used   bool                       // since the last sweep
	gaveUp bool                       // an exclusive lock was released, and its writes may still be cached here

	// While they are granted here: owners that came with the delegation and are not known here (a
	// session may have a volume open twice), and owners that unlocked after the session's lease was over.
	foreign, late map[locker]bool

	claim *claim // nil unless the locks are being recovered (relock.go)

	requests map[locker]*lockRequests // owners whose locks at the masters may differ from held
}

// lockRequests is one owner's requests in flight to the masters.
type lockRequests struct {
	count     int
	restoring bool          // further requests must wait (grants.restore)
	answered  chan struct{} // closed when count reaches 0
}

// beginRequest counts a request to the masters. grants.mu must be held.
func (f *fileLocks) beginRequest(o locker) *lockRequests {
	if f.requests == nil {
		f.requests = map[locker]*lockRequests{}
	}
	if f.requests[o] == nil {
		f.requests[o] = &lockRequests{answered: make(chan struct{})}
	}
	f.asked++
	f.requests[o].count++
	return f.requests[o]
}

// endRequest undoes beginRequest. grants.mu must be held.
func (f *fileLocks) endRequest(o locker) {
	r := f.requests[o]
	f.asked--
	if r.count--; r.count == 0 {
		close(r.answered)
		delete(f.requests, o)
	}
}

// move begins a change of the delegation. grants.mu must be held.
func (f *fileLocks) move() (over chan struct{}) {
	f.moving = make(chan struct{})
	return f.moving
}

// endMove ends a change of the delegation. grants.mu must be held.
func (f *fileLocks) endMove() {
	close(f.moving)
	f.moving = nil
}

// delegate has the locks granted here. held is all that the session in holds.
func (f *fileLocks) delegate(in ashlar.SessionID, held []wire.OwnerLocks) {
	known := f.held
	f.here, f.in, f.held, f.ranges = true, in, map[locker]wire.LockRanges{}, 0
	for _, x := range held {
		o := locker{x.Class, x.Owner}
		if f.put(o, x.Ranges); known[o] == nil {
			f.foreign = addLocker(f.foreign, o)
		}
	}
}

// undelegate has the masters grant the locks.
func (f *fileLocks) undelegate() {
	f.here = false
	for o := range f.foreign {
		f.put(o, nil)
	}
}

func addLocker(set map[locker]bool, o locker) map[locker]bool {
	if set == nil {
		set = map[locker]bool{}
	}
	set[o] = true
	return set
}

// list returns the held locks, sorted. grants.mu must be held.
func (f *fileLocks) list() []wire.OwnerLocks {
	out := make([]wire.OwnerLocks, 0, len(f.held))
	for o, r := range f.held {
		out = append(out, wire.OwnerLocks{Class: o.class, Owner: o.owner, Ranges: r})
	}
	slices.SortFunc(out, func(a, b wire.OwnerLocks) int {
		return cmp.Or(cmp.Compare(a.Class, b.Class), cmp.Compare(a.Owner, b.Owner))
	})
	return out
}

// conflict returns the first lock of another owner that conflicts with l.
func (f *fileLocks) conflict(l *wire.Lock) (in wire.Lock, found bool) {
	for o, ranges := range f.held {
		if !o.class.Meets(l.Class) || o == (locker{l.Class, l.Owner}) {
			continue
		}
		if r, ok := ranges.Meets(l.Start, l.End, l.Type); ok && (!found || r.Start < in.Start) {
			in = wire.Lock{Inode: l.Inode, Class: o.class, Type: r.Type, Owner: o.owner, Start: r.Start, End: r.End, PID: r.PID}
			found = true
		}
	}
	return in, found
}

// set sets a lock as the masters do (internal/master/meta/lock). fits is false if the table is full.
func (f *fileLocks) set(l *wire.Lock, now int64) (granted, fits bool) {
	o := locker{l.Class, l.Owner}
	if l.Type != wire.Unlocked {
		if _, found := f.conflict(l); found {
			f.refuse(l)
			return false, true
		}
	}
	ranges := f.held[o].Lay(rangeOf(l, now))
	if f.ranges-len(f.held[o])+len(ranges) > wire.DelegatedMax {
		return false, false
	}
	f.put(o, ranges)
	return true, true
}

// record applies the masters' answer in a session to held.
func (f *fileLocks) record(in ashlar.SessionID, l *wire.Lock, granted bool, now int64) {
	if !granted && l.Type != wire.Unlocked {
		f.refuse(l)
		return
	}
	o := locker{l.Class, l.Owner}
	f.in = in
	f.put(o, f.held[o].Lay(rangeOf(l, now)))
}

// refuse releases a flock that cannot be converted. Otherwise two owners that convert would deadlock.
func (f *fileLocks) refuse(l *wire.Lock) {
	o := locker{l.Class, l.Owner}
	if had := f.held[o]; l.Class == wire.LockFlock && len(had) > 0 && had[0].Type != l.Type {
		f.put(o, nil)
	}
}

// rangeOf returns the range that a lock sets.
func rangeOf(l *wire.Lock, now int64) wire.LockRange {
	n := wire.LockRange{Start: l.Start, End: l.End, Type: l.Type, PID: l.PID, Since: now}
	if l.Class == wire.LockFlock {
		n.Start, n.End = 0, wire.LockEnd
	}
	return n
}

// put replaces an owner's ranges.
func (f *fileLocks) put(o locker, ranges wire.LockRanges) {
	delete(f.foreign, o)
	f.gaveUp = f.gaveUp || f.here && f.held[o].Exclusive(0, wire.LockEnd)
	f.ranges += len(ranges) - len(f.held[o])
	if f.held[o] = ranges; len(ranges) == 0 {
		delete(f.held, o)
	}
}
