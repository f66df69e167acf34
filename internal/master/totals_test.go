package master

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestHeadroomIsCountedSeldomAndComesBack(t *testing.T) {
	var h headroom
	have, counted, now := 0, 0, clock.Time(1)
	count := func() int { counted++; return have }
	for range 1000 {
		if h.take(1, 100, now, count) {
			have++
		}
	}
	if have != 100 || counted != 2 {
		t.Errorf("%d of 100 were given, and counted %d times", have, counted)
	}
	if have--; !h.take(1, 100, now.Add(recountEvery), count) {
		t.Error("what was given back is not to be had")
	}
}

func TestTheLocksOfAllSessionsOfAKeyCountTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leaderCore{m: &Master{clk: clock.Real}, sessions: map[ashlar.SessionID]*clientSession{1: {key: 7}, 2: {key: 7}, 3: {key: 8}}}
		tx := new(metatest.Mem)
		for n := range uint64(keyLocksMax) {
			key.StoreMark(tx, key.Locker(ashlar.SessionID(1+n%2), ashlar.InPartition[ashlar.Inode](key.VolumePartition, n)))
		}
		lock := func(id wire.KeyID, as wire.LockType) error {
			return l.charge(tx, &wire.Principal{ID: id}, &wire.Operation{Body: &wire.SetLock{Lock: wire.Lock{Type: as}}})
		}
		if err := lock(7, wire.Shared); !errors.Is(err, ashlar.NoLocks) {
			t.Errorf("one more: %v", err)
		}
		if err := errors.Join(lock(7, wire.Unlocked), lock(8, wire.Shared)); err != nil {
			t.Errorf("one less, and one of another key: %v", err)
		}
	})
}

func TestLostSessionsCountTowardsAKeyUntilTheyAreSwept(t *testing.T) {
	tx, h := new(metatest.Mem), &wire.Principal{Kind: wire.PrincipalKey, ID: 7}
	var s *session.Session
	for range keySessionsMax + 1 {
		s, _, _ = session.Make(tx, 0, &session.Request{Incarnation: 1, Key: h.ID})
	}
	session.Expire(tx, s.ID, 0)
	session.FenceDone(tx, s.ID)
	if err := checkSessionLimit(tx, h); !errors.Is(err, ashlar.Busy) {
		t.Errorf("one too many: %v", err)
	}
	session.Sweep(tx, 1, 100)
	if of, _ := session.KeyOf(tx, s.ID); of != 0 || checkSessionLimit(tx, h) != nil {
		t.Errorf("swept, it is of key %v: %v", of, checkSessionLimit(tx, h))
	}
}

func TestAKeyIsNotRenewedWhileALeaderWaitsForItsHello(t *testing.T) {
	s := &clientSession{key: 7, renewed: 5}
	if r := new(leaderCore).renew(s); !r.NeedHello || r.LeaseMs != 0 || s.renewed != 5 {
		t.Errorf("%+v, renewed at %v", r, s.renewed)
	}
}
