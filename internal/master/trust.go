package master

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// trustWait is how long WatchTrust waits at most.
const trustWait = 30 * time.Second

// trusted is the authority's record as it is applied. It is replaced, never changed.
type trusted struct {
	trust     wire.Trust
	authority *trust.Authority // nil while there is none
	replaced  chan struct{}
}

// loadTrust reads the authority's record, and has this node go by it before anybody is told
// that it has changed. It is for the apply goroutine.
func (l *lead) loadTrust(tx meta.Tx) error {
	s, err := authority.Load(tx)
	if err != nil {
		return err
	}
	t := &trusted{trust: s.Trust, replaced: make(chan struct{})}
	if s.Version != 0 {
		if t.authority, err = trust.OpenAuthority(s.Authority, s.Sealed, l.m.cfg.Secret); err != nil {
			return err
		}
		if t.trust.GrantKey, err = t.authority.GrantKey(); err != nil {
			return err
		}
	}
	l.m.cfg.Ring.SetTrust(&t.trust)
	l.deathProven() // sessions of a key that was revoked are lost at once
	if old := l.trusted.Swap(t); old != nil {
		close(old.replaced)
	}
	return nil
}

// found gives the cluster an authority if it has none.
func (l *lead) found(ctx context.Context) error {
	if l.trusted.Load().authority != nil {
		return nil
	}
	a, err := trust.NewAuthority(l.m.cfg.Cluster)
	if err != nil {
		return err
	}
	sealed, err := a.Seal(l.m.cfg.Secret)
	if err != nil {
		return err
	}
	return l.change(ctx, func(tx meta.Tx, now int64) (string, error) {
		if changed, err := authority.Found(tx, now, a.Certificate(), sealed); !changed {
			return "", err
		}
		return "authority made", nil
	})
}

// watchTrust serves wire.WatchTrust.
func (l *lead) watchTrust(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := l.found(ctx); err != nil {
		return nil, err
	}
	if t := l.trusted.Load(); t.trust.Version == r.Msg.(*wire.WatchTrust).Version {
		if err := l.await(ctx, t.replaced, trustWait); err != nil {
			return nil, err
		}
	}
	return &wire.TrustNow{Trust: l.trusted.Load().trust, Now: l.m.clusterTime()}, l.confirm(ctx)
}

// changeTrust has a change evaluated, unless whoever asks was shut out by one before it. eval
// returns what it did, nil for nothing.
func (l *lead) changeTrust(ctx context.Context, r *rpc.Request, eval func(meta.Tx) (*wire.Event, error)) error {
	if err := l.found(ctx); err != nil {
		return err
	}
	return l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		if err := admits(tx, r.Peer); err != nil {
			return "", err
		}
		e, err := eval(tx)
		if e == nil {
			return "", err
		}
		return e.Subject + " " + e.What, l.events(tx, r.Peer).Add(*e)
	})
}

// admits fails if the stored trust settings shut a peer out.
func admits(tx meta.Tx, p *rpc.Peer) error {
	s, err := authority.Load(tx)
	if err != nil || p.Local {
		return err
	}
	return trust.Admits(&s.Trust, &p.Holder, p.Addr)
}

// trustEvents are the events of changes.
var trustEvents = map[wire.TrustChange]*wire.Event{
	wire.EncryptData:      {Kind: wire.EventTrust, Subject: "data", What: "encrypted"},
	wire.AuthenticateData: {Kind: wire.EventTrust, Subject: "data", What: "not encrypted"},
	wire.RetireSecret:     {Kind: wire.EventTrust, Subject: "secret", What: "retired"},
	wire.RevokeUnlisted:   {Kind: wire.EventKey, Subject: "unlisted keys", What: "revoked"},
}

// setTrust serves wire.SetTrust.
func (l *lead) setTrust(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SetTrust)
	return nil, l.changeTrust(ctx, r, func(tx meta.Tx) (*wire.Event, error) {
		if changed, err := authority.Set(tx, l.m.clusterTime(), m); !changed {
			return nil, err
		}
		return trustEvents[m.Change], nil
	})
}

// certify serves wire.Certify. A certificate is handed out when its key is in the log, so that
// there is none that cannot be revoked.
func (l *lead) certify(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Certify)
	if !config.ValidName(m.Holder.Name) {
		return nil, ashlar.E("certify", ashlar.Invalid, m.Holder.Name, errors.New(config.NameRule))
	}
	if err := l.found(ctx); err != nil {
		return nil, err
	}
	wall := l.m.clusterTime()
	certificate, err := l.trusted.Load().authority.Issue(m, time.Unix(0, wall))
	if err != nil {
		return nil, err
	}
	k := wire.Key{Holder: m.Holder, Created: wall, By: r.Peer.Holder.String()}
	k.Holder.ID = trust.IDOf(m.PublicKey)
	if r.Peer.Role == wire.RoleNode {
		k.By = cmp.Or(m.Inviter, k.By)
	}
	err = l.changeTrust(ctx, r, func(tx meta.Tx) (*wire.Event, error) {
		if changed, err := authority.Add(tx, &k); !changed {
			return nil, err
		}
		return keyEvent(&k.Holder, "created"), nil
	})
	return &wire.Certified{Certificate: certificate, Trust: l.trusted.Load().trust}, err
}

func keyEvent(h *wire.Holder, what string) *wire.Event {
	return &wire.Event{Kind: wire.EventKey, Subject: h.String(), What: what + ", ID " + h.ID.String()}
}

// revoke serves wire.Revoke.
func (l *lead) revoke(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return nil, l.changeTrust(ctx, r, func(tx meta.Tx) (*wire.Event, error) {
		h, err := authority.Revoke(tx, l.m.clusterTime(), r.Msg.(*wire.Revoke).ID)
		if h == nil {
			return nil, err
		}
		return keyEvent(h, "revoked"), nil
	})
}

// listKeys serves wire.ListKeys.
func (l *lead) listKeys(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	var users []wire.SecretUser
	seen := map[ashlar.Incarnation]bool{r.Peer.Incarnation: true}
	for _, p := range l.m.cfg.Server.Peers() {
		if p.Holder.Kind == wire.HolderSecret && !seen[p.Incarnation] && len(users) < wire.KeysPageMax {
			users, seen[p.Incarnation] = append(users, wire.SecretUser{Name: p.Name, Addr: p.Addr}), true
		}
	}
	return l.do(ctx, newRequest(func(tx *layered, _ *meta.Env) (wire.Message, string, error) {
		page, err := authority.List(tx, r.Msg.(*wire.ListKeys).After)
		page.Caller, page.BySecret = r.Peer.Holder, users
		return page, "", err
	}))
}

// getSecret serves wire.GetSecret.
func (l *lead) getSecret(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if r.Peer.Holder.Kind == wire.HolderSecret { // perhaps without TLS
		return nil, ashlar.E("get cluster secret", ashlar.Invalid, "", errors.New("a node that already authenticates with the cluster secret is not allowed to"+
			" request the secret from the masters"))
	}
	return &wire.Secret{Secret: l.m.cfg.Secret}, l.confirm(ctx)
}
