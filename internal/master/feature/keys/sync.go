package keys

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file keeps the trust settings and certificates of nodes and clients up to date.

// reports has the last wire.SyncTrust of each node in this term.
type reports struct {
	mu     sync.Mutex
	byNode map[string]report
}

type report struct {
	wire.SyncTrust
	process ashlar.Incarnation
}

// set ignores a report that its process has already replaced. A node abandons its request when it has stored
// a certificate from the newest CA, and the next request may overtake the abandoned one.
func (r *reports) set(p *rpc.Peer, m *wire.SyncTrust, newest []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byNode[p.Name]
	late := len(old.Stored) > 0 && len(m.Stored) == 0 || bytes.Equal(old.Stored, newest) && !bytes.Equal(m.Stored, newest)
	if !late || old.process != p.Incarnation {
		r.byNode[p.Name] = report{*m, p.Incarnation}
	}
}

// of returns the zero report for a node that has sent none.
func (r *reports) of(node string) wire.SyncTrust {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byNode[node].SyncTrust
}

// syncTrust serves wire.SyncTrust.
func (f *Manager) syncTrust(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SyncTrust)
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	if err := f.recordReport(ctx, r.Peer, m); err != nil {
		return nil, err
	}
	if err := f.awaitChange(ctx, m.Version); err != nil {
		return nil, err
	}
	return f.updateFor(ctx, r.Peer)
}

// recordReport records which certificate a node or client has stored.
func (f *Manager) recordReport(ctx context.Context, p *rpc.Peer, m *wire.SyncTrust) error {
	if err := f.checkPeer(p); err != nil {
		return err
	}
	t := &f.trusted.Load().trust
	if p.Role == wire.RoleNode {
		f.reports.set(p, m, t.Newest())
		f.progress.Notify()
	}
	if p.Principal.Kind != wire.PrincipalKey || t.Phase != wire.RotationClients || !bytes.Equal(m.Stored, t.Authority) {
		return nil
	}
	was, err := leader.Query(f.l, func(tx meta.Tx) (authority.Renewal, error) { return authority.RenewalOf(tx, p.Principal.ID) })
	if err != nil || was == authority.Stored {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "certificate stored", authority.RecordRenewal(tx, m.Stored, p.Principal.ID, authority.Stored)
	})
}

// updateFor returns the trust settings as a peer may know them.
func (f *Manager) updateFor(ctx context.Context, p *rpc.Peer) (*wire.TrustUpdate, error) {
	t := f.trusted.Load()
	u := &wire.TrustUpdate{Trust: t.trust, Now: f.term.ClusterTime()}
	if p.Role == wire.RoleNode {
		u.Secret = t.authority.Secrets(f.keyRing.Secret())
	} else {
		u.Trust.Revoked, u.Trust.GrantKey, u.Trust.OtherGrantKey, u.Trust.Bridges = t.revokedNodes, nil, nil, nil
		u.Trust.Expired = nil
	}
	if err := f.checkPeer(p); err != nil { // it may have been revoked while it waited
		return nil, err
	}
	var err error
	if u.EarlyTokens, err = leader.Exists(f.l, key.RetireSecret()); err != nil {
		return nil, err
	}
	return u, f.l.Confirm(ctx)
}

// renewCertificate serves wire.RenewCertificate. A client gets the rights of its record, whatever its old
// certificate says, because the old CA may be compromised.
func (f *Manager) renewCertificate(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m, p := r.Msg.(*wire.RenewCertificate), r.Peer
	q := &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: p.Name}, PublicKey: m.PublicKey, Hosts: m.Hosts}
	if p.Role != wire.RoleNode {
		k, err := leader.Query(f.l, func(tx meta.Tx) (*wire.Key, error) { return authority.Find(tx, p.Principal.ID) })
		if err != nil {
			return nil, err
		}
		if k == nil || k.Principal.Kind != wire.PrincipalKey || trust.IDOf(m.PublicKey) != p.Principal.ID {
			return nil, ashlar.E("renew certificate", ashlar.Auth, p.Principal.String(), errors.New("a client can renew only the listed key with which it is connected"))
		}
		q.Principal = k.Principal
	}
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	if err := f.completeJoin(ctx, r); err != nil {
		return nil, err
	}
	t := f.trusted.Load()
	i := slices.IndexFunc(t.issuers(), func(a *trust.Authority) bool { return bytes.Equal(a.Certificate(), m.Authority) })
	if i < 0 || i > 0 && p.Role != wire.RoleNode {
		return nil, errAuthorityChanged
	}
	certificate, err := f.issue(ctx, r, t.issuers()[i], q, authority.Issued)
	if err != nil {
		return nil, err
	}
	u, err := f.updateFor(ctx, p)
	if err == nil {
		u.Certificate = certificate
	}
	return u, err
}

// completeJoin records the key of a node that has joined without a leader. It precedes the node's first
// certificate, which during a rotation may be for another key.
func (f *Manager) completeJoin(ctx context.Context, r *rpc.Request) error {
	h := &r.Peer.Principal
	if h.Provisional == 0 {
		return nil
	}
	return f.changeTrust(ctx, r, func(tx meta.Tx, _ *authority.State) (*wire.Event, error) {
		k := &wire.Key{Principal: wire.Principal{Kind: wire.PrincipalNode, ID: h.Provisional, Name: h.Name}, Created: f.term.ClusterTime(), By: h.String()}
		if voucher, err := authority.Find(tx, h.ID); err != nil {
			return nil, err
		} else if voucher != nil { // so the revocation of the voucher lists this node
			k.By = voucher.Principal.String()
		}
		if added, err := authority.Add(tx, k); !added {
			return nil, err
		}
		return takeName(tx, k)
	})
}

// takeName lets the new key of a joining machine replace the node of that name, so the old system disk loses its access.
func takeName(tx meta.Tx, k *wire.Key) (*wire.Event, error) {
	switch n, err := authority.RevokeEarlier(tx, k.Created, &k.Principal); {
	case err != nil:
		return nil, err
	case n > 0:
		return keyEvent(&k.Principal, "created, and its earlier certificate revoked"), nil
	}
	return keyEvent(&k.Principal, "created"), nil
}

var errAuthorityChanged = ashlar.E("issue certificate", ashlar.Conflict, "", errors.New("the certificate authority was replaced at the same time; try again"))

// issue signs a certificate. The key is committed before its certificate is returned, so every certificate can be revoked.
func (f *Manager) issue(ctx context.Context, r *rpc.Request, by *trust.Authority, m *wire.Certify, progress authority.Renewal) ([]byte, error) {
	wall := f.term.ClusterTime()
	certificate, err := by.Issue(m, time.Unix(0, wall))
	if err != nil {
		return nil, err
	}
	k := wire.Key{Principal: m.Principal, Created: wall, By: r.Peer.Principal.String()}
	k.Principal.ID = trust.IDOf(m.PublicKey)
	if r.Peer.Role == wire.RoleNode && m.Inviter != "" {
		k.By = m.Inviter
	}
	return certificate, f.changeTrust(ctx, r, func(tx meta.Tx, s *authority.State) (*wire.Event, error) {
		if !s.Accepts(by.Certificate()) {
			return nil, errAuthorityChanged
		}
		added, err := authority.Add(tx, &k)
		if err == nil {
			err = authority.RecordRenewal(tx, by.Certificate(), k.Principal.ID, progress)
		}
		if !added || err != nil {
			return nil, err
		}
		if _, joins := r.Msg.(*wire.Certify); joins && k.Principal.Kind == wire.PrincipalNode {
			return takeName(tx, &k)
		}
		return keyEvent(&k.Principal, "created"), nil
	})
}
