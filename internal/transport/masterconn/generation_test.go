package masterconn

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-7: a hello can begin after a change has found the session ready.
func TestAChangeCarriesOnlyAGenerationThatALeaderHasAccepted(t *testing.T) {
	t.Parallel()
	f := newFakes(t, 1)
	f.renewMs = uint32(time.Hour / time.Millisecond)
	c := f.dial(t, nil)
	f.elect(-1)
	if err := c.hello(t.Context(), c.leader.view(), c.now); err == nil {
		t.Fatal("the hello was accepted")
	}
	f.elect(0)
	var sent atomic.Uint64
	f.nodes[0].serve.Store(new(func(m wire.Message) (wire.Message, error) {
		sent.Store(m.(*wire.Operation).Generation)
		return &wire.Entry{}, nil
	}))
	if err := c.Do(t.Context(), ashlar.Cred{}, remove(), nil); err != nil {
		t.Fatal(err)
	}
	id := c.Session()
	f.get(func() {
		if got, want := sent.Load(), f.sessions[id]; got != want {
			t.Errorf("the change has generation %d, want %d", got, want)
		}
	})
}
