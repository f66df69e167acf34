package keydetails

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// countingLeader counts the transactions.
type countingLeader struct {
	*leadertest.Leader
	changes int
}

func (l *countingLeader) Confirm(context.Context) error { return nil }

func (l *countingLeader) Change(ctx context.Context, f leader.Transaction) error {
	l.changes++
	return l.Leader.Change(ctx, f)
}

func newTracker(l leader.Leader) *Tracker {
	return New(l, trust.NewKeyRing(nil, nil), func() []*rpc.Peer { return nil })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAKeyIsRevokedAtItsLatestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &countingLeader{Leader: leadertest.New(t)}
		l.MustChange(func(tx meta.Tx) error {
			_, err := authority.Add(tx, &wire.Key{Principal: wire.Principal{Kind: wire.PrincipalKey, ID: 7, Name: "web"}})
			return err
		})
		tracker := newTracker(l)
		expire := func(after time.Duration) error {
			_, err := tracker.set(t.Context(), &rpc.Request{Peer: new(rpc.Peer), Msg: &wire.SetKeyDetails{ID: 7, Expires: l.Term().ClusterTime() + int64(after)}})
			return err
		}
		revokedAfter := func(d time.Duration) bool {
			<-time.After(d)
			check(t, tracker.revokeExpired(t.Context()))
			s, err := leader.Query(l, authority.Load)
			check(t, err)
			return slices.Contains(s.Revoked, 7)
		}
		for _, lifetime := range []time.Duration{2 * time.Hour, 9 * time.Hour, 2 * time.Hour} {
			if check(t, expire(lifetime)); revokedAfter(time.Hour) {
				t.Fatalf("revoked one hour into a life of %v", lifetime)
			}
		}
		if !revokedAfter(time.Hour) {
			t.Fatal("the expired key is still valid")
		}
		if err := expire(time.Hour); !errors.Is(err, ashlar.Invalid) {
			t.Errorf("extending a revoked key: %v", err)
		}
	})
}

func TestUsesAreStoredRarelyAndSurviveTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &countingLeader{Leader: leadertest.New(t)}
		tracker := newTracker(l)
		lag := func(of *Tracker) time.Duration {
			page, err := of.list(t.Context(), &rpc.Request{Msg: &wire.ListKeyDetails{}})
			check(t, err)
			return time.Duration(l.Term().ClusterTime() - page.(*wire.KeyDetailsPage).Keys[0].LastUsed)
		}
		for range time.Hour / storeEvery {
			<-time.After(storeEvery)
			check(t, tracker.revokeExpired(t.Context()))
			tracker.RecordUse(&wire.Principal{Kind: wire.PrincipalKey, ID: 7})
			_, err := tracker.storeUses(t.Context())
			check(t, err)
		}
		if l.changes > 5 || lag(tracker) != 0 || lag(newTracker(l)) > storedLagMax {
			t.Errorf("%d transactions in an hour; the leader lags by %v, and the next by %v", l.changes, lag(tracker), lag(newTracker(l)))
		}
	})
}
