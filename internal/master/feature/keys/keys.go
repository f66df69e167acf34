// Package keys issues, lists and revokes the keys of clients and nodes.
package keys

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Manager runs the certificate authority (CA) during one term.
type Manager struct {
	l       leader.Leader
	term    *leader.Term
	keyRing *trust.KeyRing
	peers   func() []*rpc.Peer
	nodes   func(meta.Tx) ([]string, error)

	trusted    atomic.Pointer[trusted]
	listedKeys sync.Map    // the IDs of the keys that Admit has accepted
	founded    atomic.Bool // this term has created the CA
	reports    reports
	progress   leader.Signal // a node has reported
}

// New returns the Manager of a term. peers lists the connections to this node, and nodes the names of all nodes.
func New(l leader.Leader, keyRing *trust.KeyRing, peers func() []*rpc.Peer, nodes func(meta.Tx) ([]string, error)) *Manager {
	return &Manager{l: l, term: l.Term(), keyRing: keyRing, peers: peers, nodes: nodes, reports: reports{byNode: map[string]report{}}}
}

// Feature declares the operations on keys and trust settings.
func (f *Manager) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.WatchTrust{}, Serve: f.watchTrust},
			{Request: &wire.SyncTrust{}, Serve: f.syncTrust},
			{Request: &wire.SetTrust{}, Serve: f.setTrust},
			{Request: &wire.Certify{}, Serve: f.certify},
			{Request: &wire.RenewCertificate{}, Serve: f.renewCertificate},
			{Request: &wire.Revoke{}, Serve: f.revoke},
			{Request: &wire.ListKeys{}, Serve: f.listKeys},
			{Request: &wire.GetSecret{}, Serve: f.getSecret},
			{Request: &wire.GetSuccessorKey{}, Serve: f.getSuccessorKey},
			{Request: &wire.ImportKey{}, Serve: f.importKey},
			{Request: &wire.StartRotation{}, Serve: f.startRotation},
			{Request: &wire.GetRotation{}, Serve: f.getRotation},
			{Request: &wire.ForceRotation{}, Serve: f.forceRotation},
			leader.Anywhere(&wire.CryptTargetSecret{}, f.cryptTargetSecret),
		},
		Tasks: []leader.Task{
			{Name: "retire the cluster secret", Every: checkEvery, Wake: f.progress.Subscribe(), Step: leader.Pass(f.retireSecret)},
			{Name: "continue the rotation of the certificate authority", Every: checkEvery, Wake: f.progress.Subscribe(), Step: leader.Pass(f.continueRotation)},
		},
		Load:   f.Load,
		Status: f.facts,
	}
}

// Version returns a number that changes with the trust settings and the list of revoked keys.
func (f *Manager) Version() uint64 { return f.trusted.Load().trust.Version }

const (
	// trustWait is how long WatchTrust and SyncTrust wait at most.
	trustWait = 30 * time.Second
	// checkEvery is how often the leader checks whether it can retire the secret, or continue a rotation.
	checkEvery = 500 * time.Millisecond
)

// trusted is the authority's record as it is applied. It is replaced, never changed.
type trusted struct {
	trust        wire.Trust
	authority    *trust.Authority // nil while there is none
	other        *trust.Authority // nil unless this master has the private key of trust.Other
	revokedNodes []wire.KeyID
	phaseBegan   clock.Time // when this leader first saw this phase of this rotation
	replaced     chan struct{}
}

// issuers returns the CAs of wire.Trust.Issuers.
func (t *trusted) issuers() []*trust.Authority {
	if t.other == nil {
		return []*trust.Authority{t.authority}
	}
	return []*trust.Authority{t.authority, t.other}
}

// Load must be called whenever the CA's record has changed. This node enforces
// the new record before any watcher is notified.
func (f *Manager) Load(tx meta.Tx) error {
	s, err := authority.Load(tx)
	if err != nil {
		return err
	}
	old := cmp.Or(f.trusted.Load(), &trusted{replaced: make(chan struct{})})
	t := &trusted{trust: s.Trust, phaseBegan: old.phaseBegan, replaced: make(chan struct{})}
	if s.Phase != old.trust.Phase || !bytes.Equal(s.Newest(), old.trust.Newest()) {
		t.phaseBegan = f.term.Clock.Now()
	}
	if t.revokedNodes, err = old.nodesAmong(tx, s.Revoked); err != nil {
		return err
	}
	if t.trust.Expired, err = old.expiredAmong(tx, s.Revoked); err != nil {
		return err
	}
	if s.Version != 0 {
		if err := t.open(s, f.keyRing.Secret()); err != nil {
			return err
		}
		f.keyRing.Update(&t.trust, t.authority.Secrets(f.keyRing.Secret()))
	}
	f.term.Wakeups.Failure.Notify() // sessions of a key that was revoked are lost at once
	f.trusted.Store(t)
	close(old.replaced)
	return nil
}

// open decrypts the keys of the CAs.
func (t *trusted) open(s *authority.State, secret []byte) (err error) {
	if t.authority, err = trust.OpenAuthority(s.Authority, s.EncryptedKey, secret); err != nil {
		return err
	}
	if t.trust.GrantKey, err = t.authority.GrantKey(); err != nil {
		return err
	}
	if t.other, _ = trust.OpenAuthority(s.Other, s.OtherEncryptedKey, secret); t.other != nil { // continueRotation handles a failure
		t.trust.OtherGrantKey, err = t.other.GrantKey()
	}
	return err
}

// nodesAmong returns the keys of nodes among some revoked keys. It reads only the records that t does not cover.
func (t *trusted) nodesAmong(tx meta.Tx, revoked []wire.KeyID) (nodes []wire.KeyID, _ error) {
	for _, id := range revoked {
		_, isNode := slices.BinarySearch(t.revokedNodes, id)
		if _, known := slices.BinarySearch(t.trust.Revoked, id); !known {
			k, err := authority.Find(tx, id)
			if err != nil {
				return nil, err
			}
			// S3 keys have no record, but a restore can also lose the record of a node.
			_, restored := tx.Get(key.Restore())
			isNode = k == nil && restored || k != nil && k.Principal.Kind == wire.PrincipalNode
		}
		if isNode {
			nodes = append(nodes, id)
		}
	}
	return nodes, nil
}

// expiredAmong returns the revoked keys that had reached their expiry. It reads only the records that t does not cover.
func (t *trusted) expiredAmong(tx meta.Tx, revoked []wire.KeyID) (expired []wire.KeyID, err error) {
	for _, id := range revoked {
		_, isExpired := slices.BinarySearch(t.trust.Expired, id)
		if _, known := slices.BinarySearch(t.trust.Revoked, id); !known {
			if isExpired, err = authority.EndedByExpiry(tx, id); err != nil {
				return nil, err
			}
		}
		if isExpired {
			expired = append(expired, id)
		}
	}
	return expired, nil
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
	encrypted, err := a.EncryptKey(f.keyRing.Secret())
	if err != nil {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		if changed, err := authority.Found(tx, env.Now, a.Certificate(), encrypted); !changed {
			return "", err
		}
		f.founded.Store(true)
		return "authority made", nil
	})
}

// watchTrust serves wire.WatchTrust.
func (f *Manager) watchTrust(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	if err := f.awaitChange(ctx, r.Msg.(*wire.WatchTrust).Version); err != nil {
		return nil, err
	}
	return &wire.TrustNow{Trust: f.trusted.Load().forAdministrators(), Now: f.term.ClusterTime()}, f.l.Confirm(ctx)
}

// forAdministrators returns the trust record without the grant key, which only nodes need.
func (t *trusted) forAdministrators() wire.Trust {
	out := t.trust
	out.GrantKey, out.OtherGrantKey = nil, nil
	return out
}

// awaitChange waits for a while if the trust record has a version.
func (f *Manager) awaitChange(ctx context.Context, version uint64) error {
	if t := f.trusted.Load(); t.trust.Version == version {
		return f.l.Wait(ctx, t.replaced, trustWait)
	}
	return nil
}

// changeTrust commits a change, unless an earlier change has revoked the
// sender. eval returns the event, or nil if there is nothing to log.
func (f *Manager) changeTrust(ctx context.Context, r *rpc.Request, eval func(meta.Tx, *authority.State) (*wire.Event, error)) error {
	if err := f.ensureAuthority(ctx); err != nil {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		s, err := authority.Load(tx)
		if err == nil {
			err = admits(tx, s, r.Peer)
		}
		if err != nil {
			return "", err
		}
		e, err := eval(tx, s)
		if e == nil {
			return "", err
		}
		return e.Subject + " " + e.What, f.term.Events(tx, r.Peer).Add(*e)
	})
}

// admits fails if the stored trust settings shut a peer out. During a rotation, an intruder may have the old
// CA's key, so a certificate must also match the record of its key.
func admits(tx meta.Tx, s *authority.State, p *rpc.Peer) error {
	if p.Local {
		return nil
	}
	h := &p.Principal
	if err := trust.Admits(&s.Trust, h, p.Addr); err != nil || s.Phase == wire.RotationNone || h.Authority == nil {
		return err
	}
	k, err := authority.Find(tx, h.ID)
	if err == nil && (k == nil || k.Principal.Kind != h.Kind || k.Principal.Admin != h.Admin) {
		err = ashlar.E("request", ashlar.Auth, h.String(), errors.New("the masters have not issued this certificate"))
	}
	return err
}

// checkPeer is admits with the applied metadata.
func (f *Manager) checkPeer(p *rpc.Peer) error {
	return f.l.Read(func(tx meta.Tx) error {
		s, err := authority.Load(tx)
		if err != nil {
			return err
		}
		return admits(tx, s, p)
	})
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
	return nil, f.changeTrust(ctx, r, func(tx meta.Tx, s *authority.State) (*wire.Event, error) {
		// Such a client exports and applies unencrypted data as the default, so its request proves no decision.
		if m.Change == wire.AuthenticateData && s.EncryptData && r.Peer.Build.Capability < wire.BaseCapability {
			return nil, ashlar.E("turn off encryption in transit", ashlar.Invalid, "", fmt.Errorf(
				"this client (release %v) is too old; use release %s or later, or set encrypt_data = true in the file that you apply",
				r.Peer.Build, wire.BaseCapability.Since()))
		}
		if m.Change == wire.RetireSecret { // even after the automatic retirement, this ends the early join tokens
			tx.Delete(key.RetireSecret())
		}
		if changed, err := authority.Set(tx, f.term.ClusterTime(), m); !changed {
			return nil, err
		}
		return trustEvents[m.Change], nil
	})
}

// certify serves wire.Certify.
func (f *Manager) certify(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Certify)
	if !config.ValidName(m.Principal.Name) {
		return nil, ashlar.E("certify", ashlar.Invalid, m.Principal.Name, errors.New(config.NameRule))
	}
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	t := f.trusted.Load()
	certificate, err := f.issue(ctx, r, t.authority, m, authority.Stored)
	return &wire.Certified{Certificate: certificate, Trust: t.forAdministrators()}, err
}

func keyEvent(h *wire.Principal, what string) *wire.Event {
	return &wire.Event{Kind: wire.EventKey, Subject: h.String(), What: what + ", ID " + h.ID.String()}
}

// revoke serves wire.Revoke.
func (f *Manager) revoke(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return nil, f.changeTrust(ctx, r, func(tx meta.Tx, _ *authority.State) (*wire.Event, error) {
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
		if p.Principal.Kind == wire.PrincipalSecret && !seen[p.Incarnation] && len(users) < wire.KeysPageMax {
			users, seen[p.Incarnation] = append(users, wire.SecretUser{Name: p.Name, Addr: p.Addr}), true
		}
	}
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		page, err := authority.List(tx, r.Msg.(*wire.ListKeys).After)
		page.Caller, page.BySecret = r.Peer.Principal, users
		return page, err
	})
}

// getSecret serves wire.GetSecret.
func (f *Manager) getSecret(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	secret := f.keyRing.Secret()
	if err := f.checkPeer(r.Peer); err != nil {
		return nil, err
	}
	return &wire.Secret{Secret: secret}, f.l.Confirm(ctx)
}

// cryptTargetSecret serves wire.CryptTargetSecret.
func (f *Manager) cryptTargetSecret(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.CryptTargetSecret)
	v := vault.New(f.keyRing.Secret(), vault.ImageTarget)
	if !m.Decrypt {
		return &wire.Secret{Secret: v.Seal(m.Record, m.Text)}, nil
	}
	text, err := v.Open(m.Record, m.Text)
	if err != nil {
		return nil, ashlar.E("decrypt CHAP secret", ashlar.Invalid, m.Record, errors.New("the secret belongs to another image or cluster; unpublish the image and publish it again"))
	}
	return &wire.Secret{Secret: text}, nil
}
