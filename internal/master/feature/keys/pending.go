package keys

import (
	"bytes"
	"cmp"
	"context"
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

// settleMargin is the time that a running client needs to replace its connections and its session ticket.
const settleMargin = 2 * time.Second

// settled reports whether every live session has had time to reach this leader in this phase, and to renew
// its credentials. A session that stays away longer than Dead has expired.
func (f *Manager) settled(t *trusted) bool {
	return f.term.Clock.Now().Sub(t.phaseBegan) >= f.term.Dead+settleMargin
}

// getRotation serves wire.GetRotation.
func (f *Manager) getRotation(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) { return f.rotationState(tx, f.trusted.Load()) })
}

func (f *Manager) rotationState(tx meta.Tx, t *trusted) (*wire.RotationState, error) {
	s := &wire.RotationState{Phase: t.trust.Phase, Newest: t.trust.Newest(), Settled: f.settled(t)}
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
			s.Pending = append(s.Pending, wire.Pending{Cause: wire.PendingNode, Holder: wire.Holder{Kind: wire.HolderNode, Name: name}.String()})
		}
	}
	if s.Phase == wire.RotationClients {
		s.Pending = append(s.Pending, f.pendingProcesses(s.Newest)...)
		if s.Pending, err = appendPendingKeys(tx, s.Pending); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(s.Pending, func(a, b wire.Pending) int {
		return cmp.Or(strings.Compare(a.Holder, b.Holder), strings.Compare(a.Process, b.Process))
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
		done[p.Incarnation] = done[p.Incarnation] || bytes.Equal(p.Holder.Authority, newest)
	}
	for _, p := range peers {
		if done[p.Incarnation] || p.Holder.Authority == nil {
			continue
		}
		done[p.Incarnation] = true
		cause := wire.PendingConnection
		if !p.Build.RenewsCertificates() {
			cause = wire.PendingOldRelease
		}
		pending = append(pending, wire.Pending{Cause: cause, Holder: p.Holder.String(), Process: p.Name + " at " + p.Addr})
	}
	return pending
}

// appendPendingKeys appends the client keys that are not renewed, unless a process of theirs is pending.
func appendPendingKeys(tx meta.Tx, pending []wire.Pending) ([]wire.Pending, error) {
	keys, err := authority.Valid(tx)
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{}
	for _, p := range pending {
		listed[p.Holder] = true
	}
	for _, k := range keys {
		if k.Holder.Kind != wire.HolderKey || listed[k.Holder.Name] {
			continue
		}
		switch r, err := authority.RenewalOf(tx, k.Holder.ID); {
		case err != nil:
			return nil, err
		case r == authority.NotRenewed:
			pending = append(pending, wire.Pending{Cause: wire.PendingAbsent, Holder: k.Holder.Name})
		case r == authority.Issued:
			pending = append(pending, wire.Pending{Cause: wire.PendingUnstored, Holder: k.Holder.Name})
		}
	}
	return pending, nil
}
