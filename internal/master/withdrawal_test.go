package master

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAQueuedLockWithdrawalIsEvaluatedAfterItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		owner, waiter := c.dial("owner"), c.dial("waiter")
		ino, l := c.makeVolume(owner), c.leader().master.core.Load()
		lock := whole(ino, wire.Exclusive)
		c.set(owner, lock)
		c.waits(waiter, 1, lock)
		resume := stallEvaluator(t, l)
		ctx, cancel := context.WithTimeout(c.ctx(), time.Millisecond)
		defer cancel()
		withdrawal := &wire.Operation{Session: waiter.Session(), Generation: 1, Cred: root, Body: &wire.WaitLock{ID: 1, Cancel: true, Lock: lock}}
		if _, err := l.evaluated(ctx, withdrawal); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the withdrawal returned %v", err)
		}
		resume()
		synctest.Wait()
		c.set(owner, whole(ino, wire.Unlocked))
		if !c.set(owner, lock) {
			t.Error("the withdrawn request was granted")
		}
	})
}
