// Package keydetails keeps the owners of keys, records their last use, and revokes the client keys that expire.
package keydetails

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Tracker serves the details of keys during one term.
type Tracker struct {
	l       leader.Leader
	term    *leader.Term
	keyRing *trust.KeyRing
	peers   func() []*rpc.Peer
	uses    uses

	// nextExpiry is a time before which no valid key expires. It is 0 if the store must be read.
	nextExpiry atomic.Int64
	// now is the cluster's time at the last tick. Reading the clock itself takes a lock.
	now atomic.Int64
}

// New returns the Tracker of a term. peers lists the connections to this node.
func New(l leader.Leader, keyRing *trust.KeyRing, peers func() []*rpc.Peer) *Tracker {
	return &Tracker{l: l, term: l.Term(), keyRing: keyRing, peers: peers}
}

// Feature declares the operations and the tasks.
func (t *Tracker) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.ListKeyDetails{}, Serve: t.list},
			{Request: &wire.SetKeyDetails{}, Serve: t.set},
			{Request: &wire.ReportKeyUse{}, Serve: t.report},
			{Request: &wire.RememberRevoked{}, Serve: t.rememberRevoked},
		},
		Tasks: []leader.Task{
			{Name: "revoke expired keys", Step: leader.Pass(t.revokeExpired)},
			{Name: "store the last use of keys", Every: storeEvery, Step: t.storeUses},
		},
		Load: func(meta.Tx) error {
			t.now.Store(t.term.ClusterTime())
			return nil
		},
	}
}

// list serves wire.ListKeyDetails.
func (t *Tracker) list(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	after := r.Msg.(*wire.ListKeyDetails).After
	t.recordConnections()
	return leader.QueryConfirmed(ctx, t.l, func(tx meta.Tx) (wire.Message, error) {
		var stored []wire.KeyDetails
		err := authority.ScanDetails(tx, after, func(d wire.KeyDetails) bool {
			stored = append(stored, d)
			return len(stored) <= wire.KeysPageMax
		})
		all := t.uses.merge(stored, after)
		return &wire.KeyDetailsPage{Keys: all[:min(len(all), wire.KeysPageMax)], More: len(all) > wire.KeysPageMax}, err
	})
}

// set serves wire.SetKeyDetails.
func (t *Tracker) set(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SetKeyDetails)
	return nil, t.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		t.nextExpiry.Store(0)
		h, err := authority.SetDetails(tx, t.term.ClusterTime(), m)
		if h == nil {
			return "key details", err
		}
		expires := "never"
		if m.Expires != 0 {
			expires = time.Unix(0, m.Expires).UTC().Format(time.RFC3339)
		}
		what := fmt.Sprintf("changed: owner %q, expires %s", m.Owner, expires)
		return h.String() + " " + what, t.term.Events(tx, r.Peer).Add(wire.Event{Kind: wire.EventKey, Subject: h.String(), What: what})
	})
}

// rememberRevoked serves wire.RememberRevoked.
func (t *Tracker) rememberRevoked(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return nil, t.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "S3 key revoked", authority.RememberRevoked(tx, t.term.ClusterTime(), r.Msg.(*wire.RememberRevoked).ID)
	})
}

// revokeExpired runs at every tick. It reads the store only if a key may have expired.
func (t *Tracker) revokeExpired(ctx context.Context) error {
	if t.now.Store(t.term.ClusterTime()); t.now.Load() < t.nextExpiry.Load() {
		return nil
	}
	err := t.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		now, next := t.term.ClusterTime(), int64(math.MaxInt64)
		var due []wire.KeyID
		err := authority.ScanDetails(tx, "", func(d wire.KeyDetails) bool {
			if id, err := strconv.ParseUint(string(d.Key), 16, 64); d.Expires > now {
				next = min(next, d.Expires)
			} else if d.Expires != 0 && err == nil {
				due = append(due, wire.KeyID(id))
			}
			return true
		})
		for _, id := range due {
			err = errors.Join(err, t.revoke(tx, now, id))
		}
		t.nextExpiry.Store(next) // transactions run one at a time, so this cannot overwrite a later reset by set
		return "expired keys revoked", err
	})
	if err != nil {
		t.nextExpiry.Store(0)
	}
	return err
}

func (t *Tracker) revoke(tx meta.Tx, now int64, id wire.KeyID) error {
	h, err := authority.Revoke(tx, now, id)
	switch {
	case errors.Is(err, ashlar.NotExist): // its import has failed
		return nil
	case h == nil:
		return err
	}
	return t.term.Events(tx, nil).Add(wire.Event{Kind: wire.EventKey, Subject: h.String(), What: "revoked because it has expired, ID " + id.String()})
}
