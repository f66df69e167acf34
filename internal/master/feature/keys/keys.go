// Package keys issues, lists and revokes the keys of clients and nodes.
package keys

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Manager runs the certificate authority (CA) during one term.
type Manager struct {
	l      leader.Leader
	term   *leader.Term
	secret []byte
	ring   *trust.Ring
	peers  func() []*rpc.Peer

	trusted    atomic.Pointer[trusted]
	listedKeys sync.Map // the IDs of the keys that Admit has accepted
}

// New returns the Manager of a term. peers lists the connections to this node.
func New(l leader.Leader, secret []byte, ring *trust.Ring, peers func() []*rpc.Peer) *Manager {
	return &Manager{l: l, term: l.Term(), secret: secret, ring: ring, peers: peers}
}

// Feature declares the operations on keys and trust settings.
func (f *Manager) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.WatchTrust{}, Serve: f.watchTrust},
			{Request: &wire.SetTrust{}, Serve: f.setTrust},
			{Request: &wire.Certify{}, Serve: f.certify},
			{Request: &wire.Revoke{}, Serve: f.revoke},
			{Request: &wire.ListKeys{}, Serve: f.listKeys},
			{Request: &wire.GetSecret{}, Serve: f.getSecret},
			{Request: &wire.GetSuccessorKey{}, Serve: f.getSuccessorKey},
			{Request: &wire.ImportKey{}, Serve: f.importKey},
			leader.Anywhere(&wire.CryptTargetSecret{}, f.cryptTargetSecret),
		},
		Load: f.Load,
	}
}

// Version returns a number that changes with the trust settings and the list of revoked keys.
func (f *Manager) Version() uint64 { return f.trusted.Load().trust.Version }

// trustWait is how long WatchTrust waits at most.
const trustWait = 30 * time.Second

// trusted is the authority's record as it is applied. It is replaced, never changed.
type trusted struct {
	trust     wire.Trust
	authority *trust.Authority // nil while there is none
	replaced  chan struct{}
}

// Load must be called whenever the CA's record has changed. This node enforces
// the new record before any watcher is notified.
func (f *Manager) Load(tx meta.Tx) error {
	s, err := authority.Load(tx)
	if err != nil {
		return err
	}
	t := &trusted{trust: s.Trust, replaced: make(chan struct{})}
	if s.Version != 0 {
		if t.authority, err = trust.OpenAuthority(s.Authority, s.Sealed, f.secret); err != nil {
			return err
		}
		if t.trust.GrantKey, err = t.authority.GrantKey(); err != nil {
			return err
		}
	}
	f.ring.SetTrust(&t.trust)
	f.term.Wakeups.Failure.Notify() // sessions of a key that was revoked are lost at once
	if old := f.trusted.Swap(t); old != nil {
		close(old.replaced)
	}
	return nil
}

// ensureAuthority creates the CA if the cluster has none.
func (f *Manager) ensureAuthority(ctx context.Context) error {
	if f.trusted.Load().authority != nil {
		return nil
	}
	a, err := trust.NewAuthority(f.term.Cluster)
	if err != nil {
		return err
	}
	sealed, err := a.Seal(f.secret)
	if err != nil {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		if changed, err := authority.Found(tx, env.Now, a.Certificate(), sealed); !changed {
			return "", err
		}
		return "authority made", nil
	})
}

// watchTrust serves wire.WatchTrust.
func (f *Manager) watchTrust(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	if t := f.trusted.Load(); t.trust.Version == r.Msg.(*wire.WatchTrust).Version {
		if err := f.l.Wait(ctx, t.replaced, trustWait); err != nil {
			return nil, err
		}
	}
	return &wire.TrustNow{Trust: f.trusted.Load().trust, Now: f.term.ClusterTime()}, f.l.Confirm(ctx)
}

// changeTrust commits a change, unless an earlier change has revoked the
// sender. eval returns the event, or nil if it has changed nothing.
func (f *Manager) changeTrust(ctx context.Context, r *rpc.Request, eval func(meta.Tx) (*wire.Event, error)) error {
	if err := f.ensureAuthority(ctx); err != nil {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		if err := admits(tx, r.Peer); err != nil {
			return "", err
		}
		e, err := eval(tx)
		if e == nil {
			return "", err
		}
		return e.Subject + " " + e.What, f.term.Events(tx, r.Peer).Add(*e)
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
func (f *Manager) setTrust(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SetTrust)
	return nil, f.changeTrust(ctx, r, func(tx meta.Tx) (*wire.Event, error) {
		if changed, err := authority.Set(tx, f.term.ClusterTime(), m); !changed {
			return nil, err
		}
		return trustEvents[m.Change], nil
	})
}

// certify serves wire.Certify. The key is committed before its certificate is
// returned, so every certificate can be revoked.
func (f *Manager) certify(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Certify)
	if !config.ValidName(m.Holder.Name) {
		return nil, ashlar.E("certify", ashlar.Invalid, m.Holder.Name, errors.New(config.NameRule))
	}
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	wall := f.term.ClusterTime()
	certificate, err := f.trusted.Load().authority.Issue(m, time.Unix(0, wall))
	if err != nil {
		return nil, err
	}
	k := wire.Key{Holder: m.Holder, Created: wall, By: r.Peer.Holder.String()}
	k.Holder.ID = trust.IDOf(m.PublicKey)
	if r.Peer.Role == wire.RoleNode {
		k.By = cmp.Or(m.Inviter, k.By)
	}
	err = f.changeTrust(ctx, r, func(tx meta.Tx) (*wire.Event, error) {
		if changed, err := authority.Add(tx, &k); !changed {
			return nil, err
		}
		return keyEvent(&k.Holder, "created"), nil
	})
	return &wire.Certified{Certificate: certificate, Trust: f.trusted.Load().trust}, err
}

func keyEvent(h *wire.Holder, what string) *wire.Event {
	return &wire.Event{Kind: wire.EventKey, Subject: h.String(), What: what + ", ID " + h.ID.String()}
}

// revoke serves wire.Revoke.
func (f *Manager) revoke(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return nil, f.changeTrust(ctx, r, func(tx meta.Tx) (*wire.Event, error) {
		h, err := authority.Revoke(tx, f.term.ClusterTime(), r.Msg.(*wire.Revoke).ID)
		if h == nil {
			return nil, err
		}
		return keyEvent(h, "revoked"), nil
	})
}

// listKeys serves wire.ListKeys.
func (f *Manager) listKeys(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	var users []wire.SecretUser
	seen := map[ashlar.Incarnation]bool{r.Peer.Incarnation: true}
	for _, p := range f.peers() {
		if p.Holder.Kind == wire.HolderSecret && !seen[p.Incarnation] && len(users) < wire.KeysPageMax {
			users, seen[p.Incarnation] = append(users, wire.SecretUser{Name: p.Name, Addr: p.Addr}), true
		}
	}
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		page, err := authority.List(tx, r.Msg.(*wire.ListKeys).After)
		page.Caller, page.BySecret = r.Peer.Holder, users
		return page, err
	})
}

// getSecret serves wire.GetSecret.
func (f *Manager) getSecret(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if r.Peer.Holder.Kind == wire.HolderSecret { // perhaps without TLS
		return nil, ashlar.E("get cluster secret", ashlar.Invalid, "", errors.New("a node that already authenticates with the cluster secret is not allowed to"+
			" request the secret from the masters"))
	}
	return &wire.Secret{Secret: f.secret}, f.l.Confirm(ctx)
}

// cryptTargetSecret serves wire.CryptTargetSecret.
func (f *Manager) cryptTargetSecret(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.CryptTargetSecret)
	aead, err := trust.TargetSecretCipher(f.secret)
	if err != nil {
		return nil, err
	}
	if !m.Decrypt {
		return &wire.Secret{Secret: aead.Seal(nil, nil, m.Text, []byte(m.Record))}, nil
	}
	text, err := aead.Open(nil, nil, m.Text, []byte(m.Record))
	if err != nil {
		return nil, ashlar.E("decrypt CHAP secret", ashlar.Invalid, m.Record, errors.New("the secret belongs to another image or cluster; unpublish the image and publish it again"))
	}
	return &wire.Secret{Secret: text}, nil
}
