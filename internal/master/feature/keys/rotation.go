package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file replaces the CA and the cluster secret. The phase is in the metadata, so any leader continues a
// rotation. The new secret is never in the metadata, where the old secret could expose it.
// See docs/internals/protocol/trust.md.

// startRotation serves wire.StartRotation.
func (f *Manager) startRotation(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	t := f.trusted.Load()
	switch {
	case t.trust.Phase != wire.RotationNone || !bytes.Equal(t.trust.Authority, r.Msg.(*wire.StartRotation).Authority):
		return nil, nil
	case !t.trust.SecretRetired:
		return nil, ashlar.E("rotate", ashlar.Invalid, "", errors.New("anyone who has the old secret could fetch the new one; run `ashlar trust retire-secret` first"))
	}
	return nil, f.begin(ctx, t, r.Peer)
}

// begin creates a new secret and a new CA. Only this leader's memory has the secret, until the nodes fetch it.
func (f *Manager) begin(ctx context.Context, t *trusted, by *rpc.Peer) error {
	secrets := vault.Parse(f.keyRing.Secret())
	if len(secrets.All) >= vault.SecretsMax {
		return ashlar.E("rotate", ashlar.TooBig, "", fmt.Errorf("the cluster has reached its lifetime limit of %d secrets", vault.SecretsMax))
	}
	secret := config.NewSecret()
	next, err := trust.NewAuthority(f.term.Cluster)
	if err != nil {
		return err
	}
	encrypted, err := next.EncryptKey(secret)
	if err != nil {
		return err
	}
	f.keyRing.AddSecret(secret)
	return f.changePhase(ctx, t, by, func(tx meta.Tx, s *authority.State) ([]wire.Event, error) {
		s.Begin(tx, f.term.ClusterTime(), next.Certificate(), encrypted)
		return rotationEvent("started"), nil
	})
}

func rotationEvent(what string) []wire.Event {
	return []wire.Event{{Kind: wire.EventTrust, Subject: "rotation", What: what}}
}

// changePhase commits a step of the rotation, unless another step has followed t. by is nil for the leader itself.
func (f *Manager) changePhase(ctx context.Context, t *trusted, by *rpc.Peer, step func(meta.Tx, *authority.State) ([]wire.Event, error)) error {
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		s, err := authority.Load(tx)
		if err == nil && by != nil {
			err = admits(tx, s, by)
		}
		if err != nil || s.Phase != t.trust.Phase || !bytes.Equal(s.Newest(), t.trust.Newest()) {
			return "", err
		}
		events, err := step(tx, s)
		if err != nil {
			return "", err
		}
		return "rotation of the CA", f.term.Events(tx, by).Add(events...)
	})
}

// continueRotation ends the current phase when nothing is pending.
func (f *Manager) continueRotation(ctx context.Context) error {
	t := f.trusted.Load()
	switch {
	case t.trust.Phase == wire.RotationNone:
		return nil
	case t.trust.Phase == wire.RotationNodes && t.other == nil:
		return f.begin(ctx, t, nil) // the previous leader failed before this node had the new secret
	}
	s, err := leader.Query(f.l, func(tx meta.Tx) (*wire.RotationState, error) { return f.rotationState(tx, t) })
	if err != nil || len(s.Pending) > 0 || t.trust.Phase == wire.RotationClients && !s.Settled {
		return err
	}
	return f.endPhase(ctx, t, nil)
}

// forceRotation serves wire.ForceRotation.
func (f *Manager) forceRotation(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m, t := r.Msg.(*wire.ForceRotation), f.trusted.Load()
	if m.Phase == wire.RotationNone || t.trust.Phase != m.Phase || !bytes.Equal(t.trust.Newest(), m.Newest) {
		return nil, nil
	}
	if !f.allHadTime(t) || t.trust.Phase == wire.RotationNodes && t.other == nil {
		return nil, ashlar.E("force the rotation", ashlar.NotReady, "", errors.New("running nodes and clients are still renewing their certificates"))
	}
	masters, err := f.l.Masters(ctx)
	if err != nil {
		return nil, err
	}
	voters, ready := 0, 0
	for _, member := range masters.Members {
		if !member.Learner {
			if voters++; bytes.Equal(f.reports.of(member.Name).Stored, m.Newest) {
				ready++
			}
		}
	}
	if ready <= voters/2 {
		return nil, ashlar.E("force the rotation", ashlar.Busy, "", fmt.Errorf(
			"only %d of %d masters have stored their new credentials, so the cluster would lose its quorum; check the logs of the others", ready, voters))
	}
	return nil, f.endPhase(ctx, t, r.Peer)
}

// endPhase switches to the new CA and secret, or discards the old CA.
func (f *Manager) endPhase(ctx context.Context, t *trusted, by *rpc.Peer) error {
	if t.trust.Phase == wire.RotationClients {
		return f.changePhase(ctx, t, by, func(tx meta.Tx, s *authority.State) ([]wire.Event, error) {
			events, err := f.finish(tx, s)
			// A process that had not heard of the switch may have stored a secret since then.
			return events, errors.Join(err, reencrypt(tx, s, t.authority.Secrets(f.keyRing.Secret())))
		})
	}
	bridge, err := t.authority.Bridge(t.other)
	if err != nil {
		return err
	}
	secret := t.other.Secrets(f.keyRing.Secret())
	return f.changePhase(ctx, t, by, func(tx meta.Tx, s *authority.State) ([]wire.Event, error) {
		s.Switch(tx, f.term.ClusterTime(), bridge)
		return rotationEvent("switched to the new certificate authority and secret"), reencrypt(tx, s, secret)
	})
}

// eventsMax limits the events about the keys that one rotation revokes.
const eventsMax = 100

func (f *Manager) finish(tx meta.Tx, s *authority.State) (events []wire.Event, _ error) {
	revoked, err := s.Finish(tx, f.term.ClusterTime())
	for _, h := range revoked {
		if h.Kind == wire.PrincipalKey && len(events) < eventsMax { // every node has a new key
			events = append(events, *keyEvent(&h, "revoked by the rotation"))
		}
	}
	return append(events, rotationEvent("finished")...), err
}

// reencrypt encrypts the stored secrets with the current cluster secret. It leaves published images for the end
// of the rotation, because clients of 0.15.0 derive the lock of a fence from the ciphertext (I-7).
func reencrypt(tx key.Tx, s *authority.State, secret []byte) error {
	for _, kind := range vault.RecordKinds {
		if kind.IdentifiedByCiphertext() && s.Phase != wire.RotationNone {
			continue
		}
		err := document.Rewrite(tx, kind.Prefix, func(name string, value []byte) []byte { return kind.Reseal(secret, name, value) })
		if err != nil {
			return err
		}
	}
	return nil
}
