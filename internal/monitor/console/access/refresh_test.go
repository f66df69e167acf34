package access

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// slowNetwork delays each request and its reply by the next two durations of delays.
type slowNetwork struct {
	*documenttest.Memory
	delays chan [2]time.Duration
}

func (n slowNetwork) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	delay := <-n.delays
	<-time.After(delay[0])
	docs, revision, err := n.Memory.Documents(ctx, prefix)
	<-time.After(delay[1])
	return docs, revision, err
}

func TestALateReplyDoesNotRestoreOlderSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := slowNetwork{&documenttest.Memory{}, make(chan [2]time.Duration, 2)}
		gate := NewGate(network, func(wire.KeyID) bool { return false })
		// The first request arrives after the change. The second arrives before it, and its reply is the last.
		network.delays <- [2]time.Duration{3 * time.Second, 0}
		network.delays <- [2]time.Duration{0, 4 * time.Second}
		done := make(chan error)
		for range 2 {
			go func() { done <- gate.Refresh(t.Context()) }()
			<-time.After(time.Second)
		}
		must(t, SetReadOnly(t.Context(), network.Memory, true))
		must(t, <-done)
		must(t, <-done)
		if !gate.State().ReadOnly {
			t.Error("the console is writable again")
		}
	})
}
