package keydetails

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// storeEvery is the pause between two commits of uses.
	storeEvery = 5 * time.Second
	// storedLagMax is how far the stored use of a key may be behind the leader's memory. A change of leader loses that much.
	storedLagMax = 15 * time.Minute
)

// use has the times of one key's last use.
type use struct {
	last   atomic.Int64
	stored int64 // 0 before the first commit of this term; belongs to the task
}

// uses has the keys that were used during this term.
type uses struct {
	byRef sync.Map // wire.KeyRef to *use
	byID  sync.Map // wire.KeyID to the same *use, so that a request formats no ID
}

func (u *uses) of(ref wire.KeyRef) *use {
	v, _ := u.byRef.LoadOrStore(ref, new(use))
	return v.(*use)
}

// merge adds the uses of the keys after a key to stored details, and sorts the result.
func (u *uses) merge(stored []wire.KeyDetails, after wire.KeyRef) []wire.KeyDetails {
	all := map[wire.KeyRef]wire.KeyDetails{}
	for _, d := range stored {
		all[d.Key] = d
	}
	for k, v := range u.byRef.Range {
		if ref := k.(wire.KeyRef); ref > after {
			d := all[ref]
			d.Key, d.LastUsed = ref, cmp.Or(v.(*use).last.Load(), d.LastUsed)
			all[ref] = d
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b wire.KeyDetails) int { return cmp.Compare(a.Key, b.Key) })
}

// RecordUse records that a client or node uses its key now. It changes only the leader's memory.
func (t *Tracker) RecordUse(h *wire.Principal) {
	if h.Kind != wire.PrincipalKey && h.Kind != wire.PrincipalNode {
		return
	}
	v, known := t.uses.byID.Load(h.ID)
	if !known {
		v = t.uses.of(h.ID.Ref())
		t.uses.byID.Store(h.ID, v)
	}
	v.(*use).last.Store(t.now.Load())
}

// recordConnections counts an open connection as a use. The leader's node needs no connection.
func (t *Tracker) recordConnections() {
	if own := t.keyRing.Credential(); own != nil {
		t.RecordUse(&own.Principal)
	}
	for _, p := range t.peers() {
		t.RecordUse(&p.Principal)
	}
}

// report serves wire.ReportKeyUse.
func (t *Tracker) report(_ context.Context, r *rpc.Request) (wire.Message, error) {
	now := t.term.ClusterTime()
	for _, ref := range r.Msg.(*wire.ReportKeyUse).Keys {
		t.uses.of(ref).last.Store(now)
	}
	return nil, nil
}

// storeUses commits a batch of the uses that are the first of this term, or much newer than the stored ones.
func (t *Tracker) storeUses(ctx context.Context) (more bool, _ error) {
	t.recordConnections()
	due := map[wire.KeyRef]int64{}
	for k, v := range t.uses.byRef.Range {
		if u := v.(*use); u.last.Load()-u.stored >= int64(storedLagMax) {
			due[k.(wire.KeyRef)] = u.last.Load()
		}
	}
	if len(due) == 0 {
		return false, nil
	}
	batch := slices.Sorted(maps.Keys(due))[:min(len(due), wire.KeysPageMax)]
	err := t.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		for _, ref := range batch {
			if err := authority.RecordUse(tx, ref, due[ref]); err != nil {
				return "", err
			}
		}
		return "last use of keys", nil
	})
	if err != nil {
		return false, err
	}
	for _, ref := range batch {
		t.uses.of(ref).stored = due[ref]
	}
	return len(batch) < len(due), nil
}
