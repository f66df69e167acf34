package chunkserver

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Restored masters do not know the sessions that began after their backup, so they cannot fence them. I-7
func TestATicketFromBeforeARestoreIsRejected(t *testing.T) {
	l := &incarnation{history: 2, lease: lease{clk: clock.Real}}
	l.fences.Store(&map[ashlar.SessionID]bool{})
	if err := l.check(&connSession{session: 5, expires: math.MaxInt64, history: 1}, 5); !errors.Is(err, ashlar.NoSession) {
		t.Errorf("a ticket of the earlier history: got %v", err)
	}
	if err := l.check(&connSession{session: 5, expires: math.MaxInt64, history: 2}, 5); err != nil {
		t.Errorf("a ticket of the current history: got %v", err)
	}
}

// The masters fail during a truncation, and the restored ones know nothing of it. I-5
func TestATruncationOfOneReplicaIsUndoneAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		k := chunkstore.Key{Group: 1, Layer: 5}
		if err := c.nodes[1].cs.disks[0].store.Truncate(k, 100, c.groupNow(1).Epoch+1); err != nil {
			t.Fatal(err)
		}
		c.leave(1)
		c.leader.mu.Lock()
		c.leader.restores++
		c.leader.mu.Unlock()
		c.rejoin(1, 2)
		c.wantStored(5, want, 0, 1)
	})
}
