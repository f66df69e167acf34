package keys

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file finds the nodes and clients for which a rotation waits.

// renewalMargin is the time that a running client needs to replace its connections and its session ticket.
const renewalMargin = 2 * time.Second

// allHadTime reports whether every live session has had time to reach this leader in this phase, and to renew
// its credentials. A session that stays away longer than Dead has expired.
func (f *Manager) allHadTime(t *trusted) bool {
	return f.term.Clock.Now().Sub(t.phaseBegan) >= f.term.Dead+renewalMargin
}

// getRotation serves wire.GetRotation.
func (f *Manager) getRotation(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		t := f.trusted.Load()
		s, err := f.rotationState(tx, t)
		if err != nil {
			return nil, err
		}
		if s.SecretUnused = t.trust.SecretRetired; !s.SecretUnused {
			s.SecretUnused, err = f.secretIsUnused(tx)
		}
		return s, err
	})
}

func (f *Manager) rotationState(tx meta.Tx, t *trusted) (*wire.RotationState, error) {
	s := &wire.RotationState{Phase: t.trust.Phase, Newest: t.trust.Newest(), Settled: f.allHadTime(t)}
	nodes, err := f.nodes(tx)
	if err != nil {
		return nil, err
	}
	for _, name := range nodes {
		r := f.reports.of(name)
		if r.SecretFileError != "" && len(s.StaleSecretFiles) < wire.KeysPageMax {
			s.StaleSecretFiles = append(s.StaleSecretFiles, name+": "+r.SecretFileError)
		}
		if s.Phase != wire.RotationNone && !bytes.Equal(r.Stored, s.Newest) {
			s.Pending = append(s.Pending, wire.Pending{Cause: wire.PendingNode, Principal: wire.Principal{Kind: wire.PrincipalNode, Name: name}.String()})
		}
	}
	if s.Phase == wire.RotationClients {
		s.Pending = append(s.Pending, f.pendingProcesses(s.Newest)...)
		holders, err := renewals(tx)
		if err != nil {
			return nil, err
		}
		s.Pending = appendPendingKeys(s.Pending, holders)
		markSurvivors(s.Pending, holders)
	}
	slices.SortFunc(s.Pending, func(a, b wire.Pending) int {
		return cmp.Or(strings.Compare(a.Principal, b.Principal), strings.Compare(a.Process, b.Process))
	})
	shown := min(len(s.Pending), wire.KeysPageMax)
	s.Pending, s.Omitted = s.Pending[:shown], uint32(len(s.Pending)-shown)
	return s, nil
}

// pendingProcesses returns the processes that have no connection with a certificate from the new CA. The key
// alone is not enough, because several processes can share it.
func (f *Manager) pendingProcesses(newest []byte) (pending []wire.Pending) {
	peers, done := f.peers(), map[ashlar.Incarnation]bool{}
	for _, p := range peers {
		done[p.Incarnation] = done[p.Incarnation] || bytes.Equal(p.Principal.Authority, newest)
	}
	for _, p := range peers {
		if done[p.Incarnation] || p.Principal.Authority == nil {
			continue
		}
		done[p.Incarnation] = true
		cause := wire.PendingConnection
		if !p.Build.RenewsCertificates() {
			cause = wire.PendingOldRelease
		}
		pending = append(pending, wire.Pending{Cause: cause, Principal: p.Principal.String(), Process: p.Name + " at " + p.Addr})
	}
	return pending
}

// renewal is the progress of a node or a client key in a rotation.
type renewal struct {
	kind     wire.PrincipalKind
	progress authority.Renewal
}

// renewals returns the progress of each holder with a valid key, by wire.Principal.String. A node has
// several keys, of which the most advanced counts.
func renewals(tx meta.Tx) (map[string]renewal, error) {
	keys, err := authority.Valid(tx)
	if err != nil {
		return nil, err
	}
	holders := map[string]renewal{}
	for _, k := range keys {
		progress, err := authority.RenewalOf(tx, k.Principal.ID)
		if err != nil {
			return nil, err
		}
		name := k.Principal.String()
		if other, ok := holders[name]; ok && k.Principal.Kind == wire.PrincipalNode {
			progress = max(progress, other.progress)
		} else if ok { // after a metadata restore, two client keys can have one name, and each must be renewed
			progress = min(progress, other.progress)
		}
		holders[name] = renewal{k.Principal.Kind, progress}
	}
	return holders, nil
}

// appendPendingKeys appends the client keys that are not renewed, unless a process of theirs is pending.
func appendPendingKeys(pending []wire.Pending, holders map[string]renewal) []wire.Pending {
	listed := map[string]bool{}
	for _, p := range pending {
		listed[p.Principal] = true
	}
	for _, name := range slices.Sorted(maps.Keys(holders)) {
		switch h := holders[name]; {
		case h.kind != wire.PrincipalKey || listed[name]:
		case h.progress == authority.NotRenewed:
			pending = append(pending, wire.Pending{Cause: wire.PendingAbsent, Principal: name})
		case h.progress == authority.Issued:
			pending = append(pending, wire.Pending{Cause: wire.PendingUnstored, Principal: name})
		}
	}
	return pending
}

// markSurvivors sets wire.Pending.Survives. A client of 0.15.0 never reads its key file again, but it
// reads the file of its machine's node for each connection.
func markSurvivors(pending []wire.Pending, holders map[string]renewal) {
	for i, p := range pending {
		h := holders[p.Principal]
		pending[i].Survives = h.progress != authority.NotRenewed && (p.Cause != wire.PendingOldRelease || h.kind == wire.PrincipalNode)
	}
}
