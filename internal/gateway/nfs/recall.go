package nfs

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client may trust a delegation for one lease after its last SEQUENCE without statusRevoked. The
// masters hold back conflicting operations until the client has given the delegation up, or that time
// has passed.
//
//	held --recall--> recalled --DELEGRETURN--> deleted
//	                    |  the client is in contact and returnTime has passed, or its lease has expired
//	                    v
//	                 revoked: SEQUENCE has statusRevoked --FREE_STATEID--> deleted
//	                    |  one lease after the last SEQUENCE without the flag
//	                    v
//	                 released: the masters no longer enforce it; the client is still told

// superviseEvery is how often recalled delegations are checked for their deadlines.
const superviseEvery = 250 * time.Millisecond

// recallState is how far the recall of a delegation has come.
type recallState struct {
	contacted    time.Time // first contact from the client after the recall
	revocation   uint64    // number of its revocation among the client's; 0 if it is not revoked
	trustedUntil time.Time // once it is revoked
	heard        time.Time // when the client was known to have seen statusRevoked for it
}

// recalls is a client's delegations. caller.mu guards all but seen.
type recalls struct {
	delegations map[ashlar.Inode]*delegation // the newest of each file, unless it is revoked
	recalled    map[uint64]*delegation       // and not yet released
	revoked     map[uint64]*delegation
	unsent      []*delegation // need a CB_RECALL
	recalledAll bool
	uncontacted bool // a recalled delegation has no time of contact

	renewed     time.Time // last SEQUENCE, or when this gateway took the client over
	revocations uint64
	seen        atomic.Uint64 // revocations that a reply has reported which the client is known to have received

	sending, supervising bool
}

func (r *recalls) init() {
	r.delegations, r.recalled, r.revoked = map[ashlar.Inode]*delegation{}, map[uint64]*delegation{}, map[uint64]*delegation{}
	r.renewed = time.Now()
}

// recallByKey acts on a recall from the masters.
func (s *Server) recallByKey(rec *clientstate.Record, key uint64) {
	x := callerOf(rec)
	if x == nil { // the record is about to be cleared
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	switch d := x.states[key].(type) {
	case *delegation:
		s.recall(x, d)
	case nil: // the masters have stored a delegation whose refusal overtook it
		rec.Go(func(ctx context.Context) error { return rec.Put(ctx, wire.NFSEntry{Key: key}) })
	}
}

// recallAll recalls all delegations of a client. caller.mu must be held.
func (s *Server) recallAll(x *caller) {
	if !x.recalledAll {
		x.recalledAll = true
		for _, d := range x.delegations {
			s.recall(x, d)
		}
	}
}

// recall begins the recall of a delegation, unless it has begun. caller.mu must be held.
func (s *Server) recall(x *caller, d *delegation) {
	if x.recalled[d.number] != nil || d.revocation != 0 {
		return
	}
	s.delegating.counts.Recalled.Add(1)
	x.recalled[d.number], x.unsent, x.uncontacted = d, append(x.unsent, d), true
	if !x.sending {
		x.sending = true
		go x.sendRecalls()
	}
	if !x.supervising {
		x.supervising = true
		go s.supervise(x)
	}
}

// sendRecalls sends CB_RECALL for each unsent recall, until the client has accepted it.
func (x *caller) sendRecalls() {
	ctx := x.record.Staying()
	for {
		d, received := x.nextRecall()
		if d == nil {
			return
		}
		st, err := x.callBack(ctx, cbRecall, func(w *xdr.Writer) {
			d.id(x).write(w)
			w.Bool(false) // the file is not being truncated, as far as the gateway knows
			w.Opaque(d.handle)
		})
		if err == nil && received && (st == errBadHandle || st == errBadStateID) { // the client does not have it
			x.endLater(d)
			continue
		}
		x.mu.Lock()
		if err == nil && d.contacted.IsZero() {
			d.contacted = time.Now()
		}
		again := err != nil || st != ok
		if again {
			x.unsent = append(x.unsent, d)
		}
		x.mu.Unlock()
		if again && !clock.Sleep(ctx, clock.Real, callbackPause) {
			return
		}
	}
}

// nextRecall returns the next delegation that needs a CB_RECALL, or nil. received reports that the
// reply which granted it can no longer be on its way to the client.
func (x *caller) nextRecall() (d *delegation, received bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for len(x.unsent) > 0 && x.ended.Err() == nil {
		if d, x.unsent = x.unsent[0], x.unsent[1:]; x.states[d.number] == nil || d.revocation != 0 {
			continue
		}
		s := d.grant.session
		if s == nil || x.session(s.id) == nil {
			return d, true
		}
		s.mu.Lock()
		received = d.grant.slot.seq != d.grant.seq
		s.mu.Unlock()
		return d, received
	}
	x.unsent, x.sending = nil, false
	return nil, false
}

// endLater deletes a delegation in the background.
func (x *caller) endLater(d *delegation) {
	x.record.Go(func(ctx context.Context) error { return x.endDelegation(ctx, d) })
}

// supervise revokes and releases the recalled delegations of a client in time.
func (s *Server) supervise(x *caller) {
	for {
		due, more := s.overdue(x)
		for _, d := range due {
			x.record.Go(func(ctx context.Context) error { return x.release(ctx, d) })
		}
		if !more || !clock.Sleep(x.record.Staying(), clock.Real, superviseEvery) {
			return
		}
	}
}

// overdue revokes the delegations whose time is up. It returns those that the client can no longer
// trust, and whether others are still being recalled.
func (s *Server) overdue(x *caller) (due []*delegation, more bool) {
	g := &s.delegating
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	for _, d := range x.recalled {
		if d.revocation == 0 && (now.Sub(x.renewed) > g.lease || !d.contacted.IsZero() && now.Sub(d.contacted) > g.returnTime) {
			s.revoke(x, d)
			s.log.Warn("nfs: revoked a delegation that a client did not return; operations on the file wait until the client has noticed",
				"client", d.from.Addr(), "inode", d.ino, "next", "check that the client is running and can reach the gateway")
		}
		if d.revocation != 0 && now.After(d.trustedUntil) {
			delete(x.recalled, d.number)
			due = append(due, d)
		}
	}
	x.supervising = len(x.recalled) > 0 && x.ended.Err() == nil
	return due, x.supervising
}

// revoke has the client told that a recalled delegation is lost. caller.mu must be held.
func (s *Server) revoke(x *caller, d *delegation) {
	s.delegating.counts.Revoked.Add(1)
	if x.delegations[d.ino] == d {
		delete(x.delegations, d.ino)
	}
	d.trustedUntil = x.renewed.Add(s.delegating.lease)
	x.markRevoked(d)
}

// markRevoked adds a delegation to those that SEQUENCE reports. mu must be held.
func (x *caller) markRevoked(d *delegation) {
	x.revocations++
	d.revocation, x.revoked[d.number] = x.revocations, d
}

// release lets the masters admit the operations that conflict with a revoked delegation.
func (x *caller) release(ctx context.Context, d *delegation) error {
	x.busy.RLock() // the record must not be cleared meanwhile
	defer x.busy.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	x.mu.Lock()
	freed := x.states[d.number] == nil || x.ended.Err() != nil
	x.mu.Unlock()
	if freed {
		return nil
	}
	return x.record.Put(ctx, d.note(false))
}

// revokeUnexported revokes a client's delegations of files that it may no longer use. The client
// cannot return them, because their file handles are refused. x may be nil.
func (s *Server) revokeUnexported(ctx context.Context, x *caller, now *exports) error {
	if x == nil {
		return nil
	}
	x.mu.Lock()
	held := slices.Collect(maps.Values(x.delegations))
	x.mu.Unlock()
	for _, d := range held {
		refused, err := now.refuses(ctx, d.from, d.below, d.ino)
		if err != nil {
			return err
		}
		x.mu.Lock()
		if refused && x.delegations[d.ino] == d {
			s.recall(x, d)
			s.revoke(x, d)
		}
		x.mu.Unlock()
	}
	return nil
}

// renew records a SEQUENCE, and returns the status flags for its reply. revocations is how many
// revocations those flags report.
func (s *Server) renew(in *session) (flags uint32, revocations uint64) {
	x := in.caller
	flags, _ = in.backStatus()
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	x.renewed = now
	if (flags != 0 || len(x.delegations) > 0) && x.callbackSession() == nil {
		flags |= statusPathDown
	}
	if s.delegating.disabled {
		s.recallAll(x)
	}
	if x.uncontacted {
		x.uncontacted = false
		for _, d := range x.recalled {
			if d.contacted.IsZero() {
				d.contacted = now
			}
		}
	}
	for _, d := range x.revoked {
		flags |= statusRevoked
		// A client cannot free a delegation whose grant it never received. The flag must not stay forever.
		if d.heard.IsZero() && d.revocation <= x.seen.Load() {
			d.heard = now
		} else if !d.heard.IsZero() && now.Sub(d.heard) > s.delegating.lease {
			d.heard = now
			x.endLater(d)
		}
	}
	return flags, x.revocations
}
