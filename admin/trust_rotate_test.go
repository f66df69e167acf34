package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// stuckRotation is a leader whose rotation waits for the node n3 until it is forced.
type stuckRotation struct {
	adminconn.Route
	phase wire.RotationPhase
	// returns makes n3 renew its certificate in the second phase.
	returns bool
}

func (l *stuckRotation) Do(context.Context, wire.Message, wire.Message) error {
	return ashlar.Unsupported
}

func (l *stuckRotation) Call(_ context.Context, req, reply wire.Message) error {
	switch req.(type) {
	case *wire.GetRotation:
		*reply.(*wire.RotationState) = wire.RotationState{Phase: l.phase, Settled: true, Pending: []wire.Pending{{Cause: wire.PendingNode, Principal: "node:n3"}}}
	case *wire.ForceRotation:
		if l.phase++; l.phase > wire.RotationClients || l.returns {
			l.phase = wire.RotationNone
		}
	default:
		return ashlar.Unsupported
	}
	return nil
}

func TestAForcedRotationWaitsOnlyForNodesThatAreUp(t *testing.T) {
	for _, c := range []struct{ up, returns bool }{{false, false}, {true, false}, {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			status := &report.Status{Nodes: []report.NodeStatus{{Name: "n1", Alive: true}, {Name: "n3", Alive: c.up}}}
			conn := (*Conn)(adminconn.New(&stuckRotation{phase: wire.RotationNodes, returns: c.returns}, adminconn.Options{Status: status}))
			began := time.Now()
			r, err := conn.awaitRotation(t.Context(), &RotateOptions{Force: true})
			if err != nil {
				t.Fatal(err)
			}
			if waited := time.Since(began); waited >= rotationTimeout != c.up {
				t.Errorf("%+v: waited for %v", c, waited)
			}
			if cutOff := len(r.Pending) == 1 && r.Pending[0].CutOff; cutOff == c.returns {
				t.Errorf("%+v: pending: %+v", c, r.Pending)
			}
		})
	}
}
