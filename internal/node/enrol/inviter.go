package enrol

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of tokens.
const (
	// TokensMax is the most tokens of one node that are not over.
	TokensMax = 1024
	// ValidMax is the longest that a token is good.
	ValidMax = 7 * 24 * time.Hour
)

// electionWait is how long a join waits for a leader, before the node vouches for the new node itself.
const electionWait = 4 * time.Second

// inviter makes tokens and takes them back. They are in its memory alone: so a first master has
// them for the second, and no time of day ends them.
type inviter struct {
	node    *config.Serve
	keyRing *trust.KeyRing
	leader  Leader
	conn    *admin.Conn
	report  func(context.Context, wire.Event)
	// refresh fetches the leader's trust settings.
	refresh func(context.Context) (*wire.TrustUpdate, error)

	mu     sync.Mutex
	tokens map[wire.KeyID]*invitation
}

type invitation struct {
	by rpc.Peer
	// authority is the node's CA when the token was created. It is empty for an early token, which is from
	// the time when the secret was the only credential.
	authority []byte
	used      *wire.Join // for which; inviter.mu
	// secretOnly says that the node got no certificate. inviter.mu guards it.
	secretOnly bool
}

// authorized reports whether the token's creator may still add nodes. No token outlives its CA, although the
// console's connection does. An early token outlives the automatic retirement of the secret, which takes
// only seconds. earlyTokens is as in wire.TrustUpdate.
func (v *invitation) authorized(t *wire.Trust, earlyTokens bool) bool {
	admitted := v.by.Local || trust.Admits(t, &v.by.Principal, v.by.Addr) == nil
	if len(v.authority) > 0 {
		return admitted && t.Accepts(v.authority)
	}
	rotated := t.Phase != wire.RotationNone || len(t.Bridges) > 0
	return !rotated && (admitted || earlyTokens)
}

// leaderView is the result of asking the leader before a join. It is empty on a node without a certificate.
type leaderView struct {
	masters     []string
	earlyTokens bool  // see wire.TrustUpdate
	noLeader    error // why no leader has responded
}

// Invite makes a node's server handle wire.MakeToken and wire.Join. report adds to the event log. The renewer must not
// be running yet.
func Invite(s *rpc.Server, node *config.Serve, k *Renewer, conn *admin.Conn, report func(context.Context, wire.Event)) {
	i := &inviter{node: node, keyRing: k.conf.KeyRing, leader: k.conf.Leader, conn: conn, report: report, tokens: map[wire.KeyID]*invitation{}}
	i.refresh, k.invited = func(ctx context.Context) (*wire.TrustUpdate, error) { return k.sync(ctx, 0) }, i.uncertified
	s.Handle((*wire.MakeToken)(nil).Kind(), i.makeToken)
	s.Handle((*wire.Join)(nil).Kind(), i.join)
}

// uncertified returns the nodes that have joined with an unexpired token before the cluster had a CA.
func (i *inviter) uncertified() (names []string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, v := range i.tokens {
		if v.used != nil && v.secretOnly {
			names = append(names, v.used.Name)
		}
	}
	return names
}

func (i *inviter) makeToken(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	valid := time.Duration(r.Msg.(*wire.MakeToken).Valid)
	if valid <= 0 || valid > ValidMax {
		return nil, ashlar.E("token", ashlar.Invalid, valid.String(), fmt.Errorf("the validity period of a join token must be greater than 0 and at most %v", ValidMax))
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.tokens) >= TokensMax {
		return nil, ashlar.E("token", ashlar.Busy, "", fmt.Errorf("node %s has reached the limit of %d unexpired join tokens; wait until one expires", i.node.Name, TokensMax))
	}
	t := &wire.Token{Addr: i.node.Advertise}
	_, _ = rand.Read(t.Secret[:]) // never fails
	id, end := i.keyRing.Invite(t)
	i.tokens[id] = &invitation{by: *r.Peer, authority: i.keyRing.Trust().Authority}
	time.AfterFunc(valid, func() {
		end()
		i.mu.Lock()
		defer i.mu.Unlock()
		delete(i.tokens, id)
	})
	i.report(ctx, wire.Event{Kind: wire.EventKey, Subject: "token", What: fmt.Sprintf("created for %v, ID %v", valid, id), By: r.Peer.Actor()})
	return t, nil
}

// take returns the invitation of a holder. It is used up if m has a key.
func (i *inviter) take(h *wire.Principal, m *wire.Join, certified bool) (*invitation, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	v := i.tokens[h.ID]
	switch {
	case v == nil || h.Kind != wire.PrincipalToken:
		return nil, ashlar.E("join", ashlar.Auth, "", errors.New("the join token has expired; create a new one with `ashlar node token`"))
	case v.used != nil:
		return nil, ashlar.E("join", ashlar.Auth, "", fmt.Errorf("the join token was already used by %s", v.used.Name))
	case len(m.PublicKey) > 0:
		v.used, v.secretOnly = m, !certified
	}
	return v, nil
}

func (i *inviter) join(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Join)
	out := &wire.Joined{Cluster: i.node.Cluster, Masters: config.MasterTexts(i.node.Masters)}
	// A node without a certificate was asked for the token by somebody with the secret, and
	// passes on no more than that. Any other may not have heard yet that they were shut out.
	own := i.keyRing.Credential()
	var view leaderView
	if own != nil {
		if view = i.catchUp(ctx); view.noLeader == nil {
			out.Masters = view.masters
		} else if !ashlar.KindOf(view.noLeader).Retryable() {
			return nil, view.noLeader
		}
	}
	v, err := i.take(&r.Peer.Principal, m, own != nil)
	if err != nil {
		return nil, err
	}
	if err := i.admit(ctx, v, m, out, &view); err != nil || len(m.PublicKey) == 0 {
		i.giveBack(v, m)
		return out, err
	}
	i.report(ctx, wire.Event{Kind: wire.EventKey, Subject: "token", What: fmt.Sprintf("used for node %s, ID %v", m.Name, r.Peer.Principal.ID), By: r.Peer.Actor()})
	out.Secret = i.keyRing.Secret()
	return out, nil
}

// giveBack makes a token valid again, if m has used it up and got nothing for it.
func (i *inviter) giveBack(v *invitation, m *wire.Join) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if v.used == m {
		v.used = nil
	}
}

// admit checks the creator of a token, and adds a certificate to out if the request has a key.
func (i *inviter) admit(ctx context.Context, v *invitation, m *wire.Join, out *wire.Joined, view *leaderView) (err error) {
	own, noLeader := i.keyRing.Credential(), view.noLeader
	switch {
	case !v.authorized(i.keyRing.Trust(), view.earlyTokens):
		return ashlar.E("join", ashlar.Auth, "", fmt.Errorf("the join token was created by %v, which is no longer authorized", v.by.Principal))
	// Without a leader, this node may have missed a revocation. So it trusts only its own administrator.
	case noLeader != nil && (own.Provisional() || v.by.Principal.ID != own.Principal.ID || v.by.Principal.Name != own.Principal.Name):
		return ashlar.E("join", ashlar.Invalid, "", fmt.Errorf(
			"the cluster has no leader, so you must create the token as root on a node that has kept its data directory: %s", noLeader.Error()))
	case len(m.PublicKey) == 0:
		return i.checkName(ctx, m.Name)
	case own == nil:
		return nil
	}
	if err := i.checkName(ctx, m.Name); err != nil { // the new certificate revokes the earlier ones
		return err
	}
	if noLeader != nil {
		out.Certified.Trust = *i.keyRing.Trust()
		out.Certified.Certificate, out.Voucher, err = own.Vouch(m.Name, m.PublicKey)
		return err
	}
	q := &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: m.Name}, PublicKey: m.PublicKey, Inviter: v.by.Principal.String()}
	if err := i.leader.Call(ctx, q, &out.Certified); err != nil {
		return err
	}
	issuer := out.Certified.Trust.Authority
	if out.Certified.Trust = *i.keyRing.Trust(); !bytes.Equal(issuer, out.Certified.Trust.Authority) {
		return ashlar.E("join", ashlar.Conflict, "", errors.New("the certificate authority was replaced at the same time; try again"))
	}
	return nil
}

// catchUp updates the ring from the leader.
func (i *inviter) catchUp(ctx context.Context) leaderView {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	u, err := i.refresh(ctx)
	if err != nil {
		return leaderView{noLeader: err}
	}
	var found wire.FindLeaderReply
	view := leaderView{earlyTokens: u.EarlyTokens, noLeader: i.leader.Call(ctx, &wire.FindLeader{}, &found)}
	for _, m := range found.Masters {
		view.masters = append(view.masters, m.Name+"="+m.Addr)
	}
	return view
}
