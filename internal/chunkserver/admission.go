package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// connSession is the session whose ticket a connection has presented.
type connSession struct {
	session ashlar.SessionID
	expires int64 // masters' time
	history ashlar.History
}

// handleAttach takes the ticket of the session whose requests a connection
// will carry.
func (s *Server) handleAttach(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	k, err := s.openTicket(&r.Peer.Principal, r.Msg.(*wire.Attach).Ticket)
	if err != nil {
		return nil, err
	}
	if k.Cluster != s.cfg.Cluster {
		return nil, ashlar.E("attach", ashlar.WrongCluster, k.Cluster.String(), nil)
	}
	a := &connSession{session: k.Session, expires: k.Expires, history: k.History}
	if err := l.check(a, k.Session); err != nil {
		return nil, err
	}
	r.Conn.SetValue(a)
	return nil, nil
}

// check fails unless a connection may carry the requests of a session (I-7).
func (l *incarnation) check(a *connSession, id ashlar.SessionID) error {
	switch {
	case a == nil || a.session != id:
		return ashlar.E("request", ashlar.Auth, "", errors.New("the client has not presented a session ticket, the masters' proof that the session belongs to it"))
	case a.expires <= l.lease.mastersTime(l.lease.clk.Now()):
		return ashlar.E("request", ashlar.Auth, "", errors.New("the client's session ticket (the masters' proof that the session belongs to it) has expired"))
	case a.history < l.history: // restored masters cannot fence a session that they do not know
		return ashlar.E("request", ashlar.NoSession, "", errors.New("the client's session ended when the metadata was restored, so the chunkserver rejects its requests"))
	case l.fenced(id):
		return ashlar.E("request", ashlar.NoSession, "", errors.New("the client's session has expired and is fenced, so the chunkserver rejects its requests"))
	}
	return nil
}

// admit returns the serving primary for a client's request. It checks the lease (I-6), the session (I-7)
// and the epoch (I-4). It waits briefly if the group is about to serve, or if the client knows a newer
// epoch. The generation (I-10) is checked later, when the range is locked.
func (l *incarnation) admit(ctx context.Context, r *rpc.Request, a *wire.Address) (*replica, error) {
	if !l.lease.valid() {
		return nil, ashlar.NoLease
	}
	if r.Peer.Role == wire.RoleNode { // on behalf of a session that showed its ticket there
		if l.fenced(a.Session) {
			return nil, ashlar.E("request", ashlar.NoSession, "", errors.New("the client's session has expired and is fenced, so the chunkserver rejects its requests"))
		}
	} else {
		have, _ := r.Conn.Value().(*connSession)
		if err := l.check(have, a.Session); err != nil {
			return nil, err
		}
	}
	if t := l.primary(a.Group); t != nil && t.ready(a.Epoch) == nil {
		return t, nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	return l.await(ctx, a.Group, a.Epoch, r.Msg)
}

// primary returns the replica here that is the primary of a group, or else any.
func (l *incarnation) primary(g ashlar.PGID) *replica {
	l.mu.RLock()
	defer l.mu.RUnlock()
	list := l.byGroup[g]
	if len(list) == 1 {
		return list[0]
	}
	for _, t := range list {
		t.mu.Lock()
		p := t.sm.Primary()
		t.mu.Unlock()
		if p {
			return t
		}
	}
	if len(list) > 0 {
		return list[0]
	}
	return nil
}

// ready fails unless the replica serves requests of an epoch.
func (t *replica) ready(e ashlar.Epoch) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.readyLocked(e)
}

func (t *replica) readyLocked(e ashlar.Epoch) error {
	if err := t.sm.Ready(e); err != nil {
		return err
	}
	if !t.recovered {
		return ashlar.NotReady
	}
	return nil
}

// firstEpoch is the epoch of a new group. A client may learn of it before the members do.
const firstEpoch = 1

// hasMoved reports whether waiting for a group without a local replica is pointless. After the first
// epoch, only an existing replica can become the primary.
func (l *incarnation) hasMoved(g ashlar.PGID, e ashlar.Epoch) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return e > firstEpoch || l.gone[g]
}

// await waits until a group is served here in an epoch. A postponed recovery admits some requests earlier.
func (l *incarnation) await(ctx context.Context, g ashlar.PGID, e ashlar.Epoch, request wire.Message) (*replica, error) {
	for {
		l.mu.RLock()
		news := l.news
		l.mu.RUnlock()
		t := l.primary(g)
		if t == nil && l.hasMoved(g, e) {
			return nil, ashlar.E("request", ashlar.WrongEpoch, fmt.Sprintf("pg %d", g), errors.New("this node has no replica of the placement group"))
		}
		var own <-chan struct{}
		if t != nil {
			t.mu.Lock()
			var err error
			err, own = t.postponed.admits(e, request), t.news
			ahead := e > t.sm.Epoch()
			t.mu.Unlock()
			if err == nil {
				return t, nil
			}
			if errors.Is(err, errPostponed) {
				return nil, err
			}
			if !errors.Is(err, ashlar.NotReady) {
				return nil, ashlar.E("request", ashlar.KindOf(err), fmt.Sprintf("pg %d", g), nil)
			}
			if ahead {
				own = nil // the watch brings that epoch
			}
		}
		select {
		case <-news:
		case <-own:
		case <-l.ctx.Done(): // a waiting request would delay the next incarnation
			return nil, ashlar.E("request", ashlar.NotReady, fmt.Sprintf("pg %d", g), context.Cause(l.ctx))
		case <-ctx.Done():
			return nil, ashlar.E("request", ashlar.NotReady, fmt.Sprintf("pg %d", g), nil)
		}
	}
}

// member returns the replica that a replica's message is addressed to.
func (l *incarnation) member(d ashlar.DiskID, g ashlar.PGID) (*replica, error) {
	if t := l.find(d, g); t != nil {
		return t, nil
	}
	return nil, ashlar.E("request", ashlar.NotReady, fmt.Sprintf("pg %d on disk %d", g, d), errors.New("this disk has no replica of the placement group"))
}

// checkLease fails if the lease has expired or the disk has failed. The masters may then have chosen
// another primary (I-6).
func (t *replica) checkLease() error {
	switch {
	case !t.l.lease.valid():
		return ashlar.NoLease
	case t.d.store.Failed() != nil, t.d.catalogDropped():
		return ashlar.NotReady
	}
	return nil
}

// checkPrimary fails unless the replica may still reply as the primary of an epoch. It must be called
// after the data was read (I-6).
func (t *replica) checkPrimary(e ashlar.Epoch) error {
	if err := t.checkLease(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.sm.Answers(e) {
		return ashlar.WrongEpoch
	}
	return nil
}

// isPrimaryAt is checkPrimary for a caller that has just read the clock.
func (t *replica) isPrimaryAt(now clock.Time, e ashlar.Epoch) bool {
	if !t.l.lease.holds(now) || t.d.store.Failed() != nil || t.d.catalogDropped() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Answers(e)
}

// checkReadReply fails unless a client may receive the data that was read. Once its session is fenced,
// other clients may have changed the file (I-7).
func (t *replica) checkReadReply(a *wire.Address) error {
	if t.l.fenced(a.Session) {
		return ashlar.NoSession
	}
	return t.checkPrimary(a.Epoch)
}

// checkWriteReply fails unless a write or a sync may be acknowledged.
func (t *replica) checkWriteReply() error {
	if err := t.checkLease(); err != nil {
		return err
	}
	return t.checkWriteMin()
}

// checkWriteMin fails while fewer members are in sync than the pool's write-min. The client retries.
func (t *replica) checkWriteMin() error {
	rules := *t.l.rules.Load()
	if len(rules) == 0 {
		return nil
	}
	t.mu.Lock()
	cfg := t.sm.Config()
	have, want := cfg.Count(ashlar.InSync), int(rules[cfg.Pool].Copies)
	t.mu.Unlock()
	if have < want {
		return ashlar.E("write", ashlar.NotReady, fmt.Sprintf("pg %d", t.group),
			fmt.Errorf("the placement group has too few in-sync replicas for writing (%d, but the pool's write-min is %d)", have, want))
	}
	return nil
}
