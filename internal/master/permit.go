package master

import (
	"cmp"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/master/rights"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sessionKey returns whose the sessions of a holder are. Those of the secret and of nodes are all
// of 0: a process comes by a certificate, and goes on.
func sessionKey(h *wire.Principal) wire.KeyID {
	if h.Kind == wire.PrincipalKey {
		return h.ID
	}
	return 0
}

// serve checks the sender's release and rights, serves the request, and filters
// the reply by those rights.
func (l *leaderCore) serve(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := l.features.releases.Admit(r); err != nil {
		return nil, err
	}
	if err := l.features.keys.Admit(ctx, r); err != nil {
		return nil, l.m.wrap(err)
	}
	l.features.keyUses.RecordUse(&r.Peer.Principal)
	if err := l.permit(r); err != nil {
		return nil, err
	}
	if h := &r.Peer.Principal; !h.Administers() && mayWait(r.Msg) {
		waiting := &l.totals.of(h.ID).waiting
		defer waiting.Add(-1)
		if waiting.Add(1) > keyWaitsMax {
			return nil, tooMany(h, ashlar.NoLocks, keyWaitsMax, "waiting lock requests")
		}
	}
	reply, err := l.serveAlone(ctx, r)
	return l.show(r, reply, err)
}

// permit refuses a request in another's session, and one beyond the rights or totals of a key.
func (l *leaderCore) permit(r *rpc.Request) error {
	h := &r.Peer.Principal
	if o, ok := r.Msg.(*wire.Operation); ok {
		o.Client = r.Peer.Incarnation
	}
	if err := l.ownSession(sessionKey(h), r.Msg); err != nil || h.Administers() {
		return err
	}
	if o, ok := r.Msg.(*wire.Operation); ok {
		o.By = h
	}
	return l.Read(func(tx meta.Tx) error {
		if err := rights.Check(tx, h, r.Msg); err != nil {
			return err
		}
		return l.charge(tx, h, r.Msg)
	})
}

// permitted checks a key's operation with the state that it is evaluated on.
func permitted(tx meta.Tx, o *wire.Operation) error {
	if o.By == nil {
		return nil
	}
	return rights.Check(tx, o.By, o)
}

// show returns an answer as it is for the holder who has asked.
func (l *leaderCore) show(r *rpc.Request, reply wire.Message, err error) (wire.Message, error) {
	if h := &r.Peer.Principal; err == nil && !h.Administers() {
		err = l.Read(func(tx meta.Tx) error { return rights.Show(tx, l.m.cfg.KeyRing, h, r.Msg, reply) })
	}
	return reply, l.m.wrap(err)
}

// ownSession refuses a request that names a session of another key as if there were none.
func (l *leaderCore) ownSession(key wire.KeyID, m wire.Message) error {
	switch m := m.(type) {
	case *wire.SessionRenew:
		return l.owns(key, m.Session)
	case *wire.SessionHello:
		return l.owns(key, m.Session)
	case *wire.SessionClose:
		return l.owns(key, m.Session)
	case *wire.WatchRecalls:
		return l.owns(key, m.Session)
	case *wire.Operation:
		if q, ok := m.Body.(*wire.Outcome); ok {
			return cmp.Or(l.owns(key, m.Session), l.owned(key, q.Session))
		}
		return l.owns(key, m.Session)
	}
	return nil
}

func (l *leaderCore) owns(key wire.KeyID, id ashlar.SessionID) error {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	if s := l.sessions[id]; s == nil && key != 0 || s != nil && s.key != key {
		return noSession(id)
	}
	return nil
}

// owned is owns for asking about a session that is over.
func (l *leaderCore) owned(key wire.KeyID, id ashlar.SessionID) error {
	return l.Read(func(tx meta.Tx) error {
		of, err := session.KeyOf(tx, id)
		if err == nil && of != key {
			return ashlar.E("outcome", ashlar.OutcomeUnknown, "", nil)
		}
		return err
	})
}

// revoked tells whether a session's key was revoked.
func (l *leaderCore) revoked(s *clientSession) bool {
	_, found := slices.BinarySearch(l.m.cfg.KeyRing.Trust().Revoked, s.key)
	return found && s.key != 0
}

// whyRevoked returns the cause of the end of a session whose key is revoked.
func (l *leaderCore) whyRevoked(s *clientSession) string {
	if slices.Contains(l.m.cfg.KeyRing.Trust().Expired, s.key) {
		return "its key has expired"
	}
	return "its key was revoked"
}
