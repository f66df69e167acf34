package keys

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// retireGrace is how long the leader tries to retire the secret before `ashlar status` reports that it has not.
const retireGrace = 20 * time.Second

// retireSecret retires the secret of a new or restored cluster as soon as no process needs it. An upgraded
// cluster may have absent clients that have only the secret, so there an administrator decides.
func (f *Manager) retireSecret(ctx context.Context) error {
	if t := f.trusted.Load(); t.authority == nil || t.trust.SecretRetired {
		return nil
	}
	// The clients of an earlier leader need time to connect to this one.
	if !f.founded.Load() && f.term.Clock.Now().Sub(f.term.Began) < f.term.Dead {
		return nil
	}
	if due, err := leader.Query(f.l, f.secretIsUnused); err != nil || !due {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		s, err := authority.Load(tx)
		if err != nil {
			return "", err
		}
		if changed, err := authority.Set(tx, f.term.ClusterTime(), &wire.SetTrust{Version: s.Version, Change: wire.RetireSecret}); !changed {
			return "", err
		}
		return "secret retired", f.term.Events(tx, nil).Add(*trustEvents[wire.RetireSecret])
	})
}

// secretIsUnused reports whether the leader may retire the secret now.
func (f *Manager) secretIsUnused(tx meta.Tx) (bool, error) {
	if _, automatic := tx.Get(key.RetireSecret()); !automatic {
		return false, nil
	}
	nodes, err := f.nodes(tx)
	for _, name := range nodes {
		r := f.reports.of(name)
		if r.KeepSecret || f.lacksCertificate(name) {
			return false, err
		}
		for _, invited := range r.Invited {
			if !f.lacksCertificate(invited) {
				continue
			}
			if removed, err := authority.NodeRemoved(tx, invited); !removed {
				return false, err
			}
		}
	}
	return !slices.ContainsFunc(f.peers(), func(p *rpc.Peer) bool { return p.Principal.Kind == wire.PrincipalSecret }), err
}

func (f *Manager) lacksCertificate(node string) bool {
	return !f.trusted.Load().trust.Accepts(f.reports.of(node).Stored)
}

// facts collects the facts about the secret and the rotation.
func (f *Manager) facts(tx meta.Tx, facts *status.Facts) error {
	t := f.trusted.Load()
	if t.trust.Phase != wire.RotationNone {
		var err error
		facts.Rotation, err = f.rotationState(tx, t)
		return err
	}
	// Only a node that reports can have a certificate, and so do without the secret.
	if t.trust.SecretRetired || t.authority == nil || f.lacksCertificate(f.term.Leader) {
		return nil
	}
	nodes, err := f.nodes(tx)
	_, automatic := tx.Get(key.RetireSecret())
	kept := slices.ContainsFunc(nodes, func(name string) bool { return f.reports.of(name).KeepSecret })
	facts.SecretAccepted = !kept && (!automatic || f.term.Clock.Now().Sub(f.term.Began) > retireGrace)
	return err
}
