package master

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// TicketTime is how long a ticket is good for; a fresh one is given when half
// of it has passed. A fence stays listed as long (I-7).
const TicketTime = time.Minute

// clientSession is what the leader knows of a session beside its record.
type clientSession struct {
	id          ashlar.SessionID
	name        string
	release     string // of its client; empty before its hello
	incarnation ashlar.Incarnation
	process     ashlar.Incarnation // that it ends with, 0 for none
	key         wire.KeyID         // that it was opened with, 0 for none
	renewed     clock.Time
	hello       bool // it has told this leader what it holds
	generation  uint64
	undecided   bool         // a change of an older generation may be evaluated, but not yet applied
	lowest      uint64       // sequence it waits for, as it last said
	small       int          // files that it has written since one that was not
	written     ashlar.Inode // the last of those
	ticket      clock.Time   // when the last was given, 0 for never
	ticketKey   []byte       // the grant key that has signed that one
	expires     int64        // when that one does, in operation time
	mayReturn   bool         // its client keeps files open across an expired session, and has not closed it
	expiring    bool         // it has expired or is about to, so its requests are refused
	fence       uint64       // revision, once the loss is logged
}

// loadSessions makes the table of a new leader: every live session counts as
// renewed now, when leadership was confirmed (I-6).
func (l *leaderCore) loadSessions(tx meta.Tx) error {
	now := l.m.clk.Now()
	l.steady, l.ticked = now, now
	all, err := session.List(tx)
	if err != nil {
		return err
	}
	for i := range all {
		s := &all[i]
		if s.State == session.Closed || s.State == session.Fenced {
			l.ended[s.ID] = true
		}
		if s.Node != 0 || s.State == session.Closed || s.State == session.Fenced {
			continue
		}
		cs := &clientSession{id: s.ID, name: s.Name, incarnation: s.Incarnation, process: s.Process, renewed: now, mayReturn: s.Leases}
		if cs.key, err = session.KeyOf(tx, s.ID); err != nil {
			return err
		}
		cs.expiring, cs.fence = s.State == session.Expired, s.Fence
		l.opens.await(s.ID) // until its hello, or until it has expired and is fenced
		if s.Leases {
			l.leases.Await(s.ID)
		}
		l.sessions[s.ID] = cs
	}
	return l.loadServers(tx, now)
}

func noSession(id ashlar.SessionID) error {
	return ashlar.E("session", ashlar.NoSession, "", nil)
}

// live returns a session that has not expired. sessMu must be held.
func (l *leaderCore) live(id ashlar.SessionID) (*clientSession, error) {
	s := l.sessions[id]
	if s == nil || s.expiring {
		return nil, noSession(id)
	}
	return s, nil
}

// hear raises the lowest sequence that an operation carries to what its session
// has said since it was sent, so that one that was given up and overtaken is
// refused (I-3), and refuses one whose session has expired meanwhile. It is called
// when the operation is evaluated: what was evaluated before has spoken. The
// low-water mark in the state follows in steps; what this leader heard is lost with it,
// and the next one hears it in the hello that it waits for.
func (l *leaderCore) hear(o *wire.Operation) error {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.live(o.Session)
	if err != nil {
		return err
	}
	if o.Seq != 0 && o.Generation < s.generation {
		// I-7. NoSession would claim that the change had no effect, but it may have begun a layer change.
		return ashlar.E("operation", ashlar.NotReady, "", errors.New("the client's session has reconnected since it sent the request"))
	}
	s.lowest = max(s.lowest, o.Lowest)
	o.Lowest = s.lowest
	return nil
}

// errUndecided refuses an operation that needs awaitOlderChanges first.
var errUndecided error = ashlar.E("operation", ashlar.NotReady, "", errors.New("the client's session has reconnected, and its earlier changes may not be committed yet"))

// awaitOlderChanges waits until each change of a session's older generations is applied or will be refused.
// A read then shows the final outcome of an abandoned change (I-7). The hello itself must not wait,
// because a slow commit would let the session expire.
func (l *leaderCore) awaitOlderChanges(ctx context.Context, id ashlar.SessionID) error {
	l.sessMu.Lock()
	s, err := l.live(id)
	if err != nil {
		l.sessMu.Unlock()
		return err
	}
	generation := s.generation
	l.sessMu.Unlock()
	if err := l.barrier(ctx); err != nil {
		return err
	}
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	if s.generation == generation {
		s.undecided = false
	}
	return nil
}

// superseded reports whether the client may have abandoned a change and sent later ones (I-7).
// A client that still waits for the change sends it again.
func (l *leaderCore) superseded(o *wire.Operation) bool {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.live(o.Session)
	return o.Seq != 0 && (err != nil || !s.hello || o.Generation < s.generation || o.Seq < s.lowest)
}

func (l *leaderCore) sessionOpen(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q, key := r.Msg.(*wire.SessionOpen), sessionKey(&r.Peer.Principal)
	var made *session.Session
	req := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		s, existed, err := session.Make(tx, env.Now, &session.Request{Name: q.Name, Incarnation: q.Incarnation, Nonce: q.Nonce, Leases: q.Leases, Process: q.Process, Key: key})
		if err == nil {
			err = checkSessionLimit(tx, &r.Peer.Principal)
		}
		if err != nil {
			tx.Rollback()
			return nil, "", err
		}
		made = s
		if existed {
			return &wire.Empty{}, "", nil
		}
		return &wire.Empty{}, "session opened: " + q.Name, nil
	})
	// The evaluator adds it, so that its loss can not be decided before.
	req.batched = func(wire.Message) {
		l.sessMu.Lock()
		defer l.sessMu.Unlock()
		// Another of this number was never made: its batch lost its place.
		if s := l.sessions[made.ID]; s == nil || s.incarnation != made.Incarnation || s.key != key {
			l.sessions[made.ID] = &clientSession{
				id: made.ID, name: made.Name, incarnation: made.Incarnation, process: made.Process, key: key, renewed: l.m.clk.Now(), hello: true,
				mayReturn: made.Leases, release: r.Peer.Build.String(),
			}
		}
	}
	if _, err := l.do(ctx, req); err != nil {
		return nil, err
	}
	if err := l.mayRenew(); err != nil {
		return nil, err
	}
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.live(made.ID)
	if err != nil {
		return nil, err
	}
	s.renewed = l.m.clk.Now()
	return &wire.SessionOpenReply{
		Session: s.id, LeaseMs: ms(l.m.cfg.Lease), DeadMs: ms(l.m.cfg.Dead), RenewMs: ms(l.m.cfg.Renew),
		Term: l.term, Cluster: l.m.cfg.Cluster, History: l.info.History, Ticket: l.freshTicket(s),
	}, nil
}

func ms(d time.Duration) uint32 { return uint32(d / time.Millisecond) }

// mayRenew refuses to renew anybody's lease while the leader's own does not
// hold (I-6).
func (l *leaderCore) mayRenew() error {
	if !l.m.node.Load().LeaseValid() {
		return ashlar.E("renew", ashlar.NotReady, "", errors.New("the leader has not confirmed its leadership with a majority of the masters"))
	}
	return nil
}

// freshTicket signs a ticket for a session. sessMu must be held.
func (l *leaderCore) freshTicket(s *clientSession) []byte {
	secret := l.m.cfg.Secret
	if s.key != 0 {
		s.ticketKey = l.m.cfg.KeyRing.Trust().GrantKey
		secrets, err := l.m.cfg.KeyRing.TicketSecrets(s.key)
		if err != nil {
			return nil // with the next renewal, then
		}
		secret = secrets[0]
	}
	s.ticket, s.expires = l.m.clk.Now(), l.OperationTime()+int64(TicketTime)
	return rpc.SignTicket(secret, &wire.Ticket{
		Cluster: l.m.cfg.Cluster, History: l.info.History, Session: s.id, Incarnation: s.incarnation,
		Expires: s.expires,
	})
}

// renew renews a session's lease and makes the answer. sessMu must be held.
func (l *leaderCore) renew(s *clientSession) *wire.SessionRenewReply {
	if s.key != 0 && !s.hello { // clients of all volumes wait for that: a key does not put it off
		return &wire.SessionRenewReply{Term: l.term, NeedHello: true}
	}
	s.renewed = l.m.clk.Now()
	reply := &wire.SessionRenewReply{LeaseMs: ms(l.m.cfg.Lease), Term: l.term, NeedHello: !s.hello}
	rotated := s.key != 0 && !bytes.Equal(s.ticketKey, l.m.cfg.KeyRing.Trust().GrantKey)
	// The time of day may have jumped.
	if s.ticket == 0 || rotated || s.renewed.Sub(s.ticket) >= TicketTime/2 || s.expires-l.OperationTime() < int64(TicketTime/2) {
		reply.Ticket = l.freshTicket(s)
	}
	return reply
}

func (l *leaderCore) sessionRenew(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.SessionRenew)
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.live(q.Session)
	if err != nil {
		return nil, err
	}
	if s.incarnation != q.Incarnation {
		return nil, noSession(q.Session)
	}
	if err := l.mayRenew(); err != nil {
		return nil, err
	}
	return l.renew(s), nil
}

func (l *leaderCore) sessionHello(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.SessionHello)
	if err := l.lowerWriteOnce(q.Leases); err != nil {
		return nil, err
	}
	l.preconditions.ReleaseAbandoned(q.Session, q.Lowest)
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.live(q.Session)
	switch {
	case err != nil:
		return nil, err
	case s.incarnation != q.Incarnation:
		return nil, noSession(q.Session)
	case q.Generation < s.generation:
		return nil, ashlar.E("resume session", ashlar.Stale, "", errors.New("a newer connection has already resumed this session"))
	}
	if err := l.mayRenew(); err != nil {
		return nil, err
	}
	s.undecided = s.generation != 0 // the first hello to a leader precedes all changes
	s.generation, s.hello, s.lowest = q.Generation, true, max(s.lowest, q.Lowest)
	s.release = r.Peer.Build.String()
	l.opens.told(s.id, q.Opens)
	l.leases.Told(s.id, q.Leases)
	l.wakeups.Placement.Notify()
	l.wakeups.Closed.Notify()
	return l.renew(s), nil
}

func (l *leaderCore) sessionClose(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.SessionClose)
	if q.Unsure {
		l.sessMu.Lock()
		if s := l.sessions[q.Session]; s != nil {
			s.expiring, s.mayReturn = true, false
		}
		l.sessMu.Unlock()
		l.wakeups.Failure.Notify() // so that it expires at once
		return &wire.Empty{}, nil
	}
	err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "session closed", session.Close(tx, q.Session)
	})
	if err != nil {
		return nil, err
	}
	l.forgetSession(q.Session)
	_ = l.releaseEnded(ctx) // completeFences retries, and reports a failure
	return &wire.Empty{}, nil
}

func (l *leaderCore) forgetSession(id ashlar.SessionID) {
	l.sessMu.Lock()
	delete(l.sessions, id)
	l.ended[id] = true
	l.opens.end(id)
	l.leases.End(id) // under the lock, because inheritLeases expects that a missing session has passed on its leases
	l.sessMu.Unlock()
	l.features.nfs.SessionEnded(id)
	l.wakeups.Placement.Notify()
	l.wakeups.Closed.Notify()
}

// longPast returns the operation time of a moment that lies back for the dead
// threshold, which is above the lease; false if this leader has seen none. Only
// sweepSessions calls it.
func (l *leaderCore) longPast() (at int64, ok bool) {
	type moment = struct {
		clock clock.Time
		op    int64
	}
	now := moment{l.m.clk.Now(), l.OperationTime()}
	if n := len(l.past); n == 0 || now.clock.Sub(l.past[n-1].clock) >= l.m.cfg.Dead/4 {
		l.past = append(l.past, now)
	}
	for len(l.past) > 1 && now.clock.Sub(l.past[1].clock) > l.m.cfg.Dead {
		l.past = l.past[1:]
	}
	if first := l.past[0]; now.clock.Sub(first.clock) > l.m.cfg.Dead {
		return first.op, true
	}
	return 0, false
}

// expireSessions declares sessions expired that have not renewed for the dead
// threshold, whose process is proven dead or whose key was revoked, and logs it
// with their fences (I-7).
func (l *leaderCore) expireSessions() {
	now := l.m.clk.Now()
	var lost []ashlar.SessionID
	causes := map[ashlar.SessionID]string{}
	l.sessMu.Lock()
	most := l.fencesMax
	for id, s := range l.sessions {
		if !s.expiring && (now.Sub(later(s.renewed, l.steady)) > l.m.cfg.Dead || l.m.liveness.isDead(s.process) || l.revoked(s)) {
			s.expiring = true
			l.m.log.Warn("ending the session of a client that is unresponsive, has exited or was revoked", "session", uint64(id), "name", s.name)
		}
		if s.expiring && s.fence == 0 {
			lost, causes[id] = append(lost, id), l.whyExpired(s.process, s.renewed)
			if l.revoked(s) {
				causes[id] = l.whyRevoked(s)
			}
		}
	}
	l.sessMu.Unlock()
	if len(lost) == 0 {
		return
	}
	revisions := make([]uint64, len(lost))
	err := l.Change(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		for _, id := range lost {
			l.locks.end(id)
		}
		// The list of fences has a limit, being sent whole. When it is full the
		// rest stays as it is, not served and not released, until others expire.
		fences, err := session.Fences(tx)
		if err != nil {
			return "", err
		}
		if free := max(most-len(fences), 0); free < len(lost) {
			l.m.log.Warn("too many expired sessions are being fenced at once; further expired sessions keep their locks until the fence list has space", "fences", len(fences), "waiting", len(lost)-free)
			for _, id := range lost[free:] {
				delete(causes, id)
			}
			lost = lost[:free]
		}
		if err := l.addExpiryEvents(tx, event.Programs, wire.EventClient, "has lost its session and locks", causes); err != nil {
			return "", err
		}
		for i, id := range lost {
			rev, err := session.Expire(tx, id, env.Now+int64(TicketTime))
			if err != nil {
				return "", err
			}
			revisions[i] = rev
		}
		return "sessions lost", nil
	})
	l.inEvaluator(func() {}) // grants what the expired ones no longer wait for
	if err != nil {
		l.m.log.Warn("cannot end expired client sessions", "err", err)
		return
	}
	for i, id := range lost {
		if revisions[i] == 0 { // it was closed meanwhile
			l.forgetSession(id)
			continue
		}
		l.sessMu.Lock()
		if s := l.sessions[id]; s != nil {
			s.fence = revisions[i]
		}
		l.sessMu.Unlock()
	}
}

func later(a, b clock.Time) clock.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// finishFences releases what expired sessions held, once every chunkserver has
// acknowledged the fence or was outlived (I-7).
func (l *leaderCore) finishFences() error {
	fences := map[ashlar.SessionID]uint64{}
	l.sessMu.Lock()
	for id, s := range l.sessions {
		if s.fence != 0 {
			fences[id] = s.fence
		}
	}
	l.sessMu.Unlock()
	if len(fences) == 0 {
		return nil
	}
	// The nodes are looked at after the fences: one that registered before a
	// fence was logged has to acknowledge it.
	v, err := l.Placement()
	if err != nil {
		return err
	}
	acked := ^uint64(0)
	for _, n := range v.Nodes {
		if n.Up {
			acked = min(acked, n.Fenced)
		}
	}
	for id, fence := range fences {
		if fence > acked {
			continue
		}
		if err := l.retainOrphans(id); err != nil {
			l.info.LogFailure("cannot retain the deleted files that an expired session had open", err)
			if !errors.Is(err, ashlar.Corrupt) { // a damaged record must not keep the locks for ever
				return err
			}
		}
		err := l.Change(l.ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
			return "session fenced", session.FenceDone(tx, id)
		})
		if err != nil {
			return err
		}
		l.m.log.Info("expired session is fenced and can no longer write", "session", uint64(id))
		l.forgetSession(id)
	}
	return nil
}

// sweepSessions removes sessions that have ended. Tickets are judged by chunkservers,
// by the masters' time as of their last renewal: when that has jumped they know
// of it only after the next. So a fence is dropped when the expiry of its
// session's last ticket has been over for the dead threshold: whoever has a
// lease then has renewed since, and refuses the ticket (I-7).
func (l *leaderCore) sweepSessions(ctx context.Context) (bool, error) {
	until, ok := l.longPast()
	l.sessMu.Lock()
	ok = ok && len(l.ended) == 0 // what they hold goes first
	l.sessMu.Unlock()
	if !ok {
		return false, nil
	}
	const limit = 512
	var more bool
	err := l.Change(ctx, func(tx meta.Tx, env *meta.Env) (note string, err error) {
		more, err = session.Sweep(tx, min(env.Now, until), limit)
		return "sessions swept", err
	})
	return err == nil && more, err
}
