package chunkserver

import (
	"errors"
	"math"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Restored masters do not know the sessions that began after their backup, so they cannot fence them. I-7
func TestATicketFromBeforeARestoreIsRejected(t *testing.T) {
	l := &incarnation{history: 2, lease: lease{clk: clock.Real}}
	l.fences.Store(&map[ashlar.SessionID]bool{})
	if err := l.check(&attached{session: 5, expires: math.MaxInt64, history: 1}, 5); !errors.Is(err, ashlar.NoSession) {
		t.Errorf("a ticket of the earlier history: got %v", err)
	}
	if err := l.check(&attached{session: 5, expires: math.MaxInt64, history: 2}, 5); err != nil {
		t.Errorf("a ticket of the current history: got %v", err)
	}
}
