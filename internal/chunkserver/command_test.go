package chunkserver

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-5, I-10: a node that stops closes its replicas, which cancels their requests. Its lease is still valid.
func TestAClosedPrimaryReturnsTheFailureOfAMemberThatMissedACommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paused, resume := context.WithCancel(t.Context())
		defer resume()
		c := refusingPair[*wire.Cut](t, func() error {
			<-paused.Done()
			return ashlar.NotReady
		})
		r, result := c.nodes[0].onlyReplica(), make(chan error, 1)
		go func() {
			cut := &wire.Cut{Group: 1, Epoch: r.epoch(), Layer: 5, Gen: 2, Term: 1, Truncate: true}
			result <- c.asMaster(t.Context(), c.nodes[0].addr, cut, nil)
		}()
		c.eventually("the primary has truncated the layer", func() bool { return r.d.store.Generation(1, 5) == 2 })
		synctest.Wait()
		r.close(ashlar.NoLease)
		wantKind(t, <-result, ashlar.NotReady) // WrongEpoch would come from the check after a success
	})
}

// I-10
func TestACommandIgnoresTheFailureOfASyncingMemberOnlyIfItsResyncRestarts(t *testing.T) {
	for refusal, restarts := range map[ashlar.Kind]bool{ashlar.IO: true, ashlar.NotReady: false} {
		runInBubble(t, refusal.String(), func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leave(1)
			paused, resume := context.WithCancel(t.Context())
			defer resume()
			var attached, refused atomic.Bool
			c.nodes[1].intercept = func(m wire.Message) error {
				if isMessage[*wire.Cut](m) && !refused.Swap(true) {
					return refusal
				}
				if isMessage[*wire.SyncCopies](m) || refused.Load() {
					attached.Store(true)
					<-paused.Done()
				}
				return nil
			}
			c.nodes[1].start()
			c.eventually("the replica is attached", attached.Load)
			cut := &wire.Cut{Group: 1, Epoch: c.groupNow(1).Epoch, Layer: 5, Gen: 2, Term: 1, Truncate: true}
			if err := c.asMaster(t.Context(), c.nodes[0].addr, cut, nil); (err == nil) != restarts || !refused.Load() {
				t.Fatalf("the truncation returns %v; it has reached the member: %v", err, refused.Load())
			}
			if resume(); !restarts {
				c.cutBy(0, cut)
			}
			c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
			c.wantStored(5, make([]byte, len(want)), 0, 1)
		})
	}
}
