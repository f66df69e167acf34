package master

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// respondOnce stands in for a stopped master. It reports state to each master
// once and then fails. It returns how often a master has asked.
func (c *roles) respondOnce(name string, state *wire.MasterState) (asked func(by string) int) {
	var mu sync.Mutex
	counts := map[string]int{}
	server := rpc.NewServer(rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: name, Incarnation: 2, Secret: testSecret}, rpc.ServerOptions{})
	server.Handle((&wire.GetMasterState{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		mu.Lock()
		defer mu.Unlock()
		if counts[r.Peer.Name]++; counts[r.Peer.Name] > 1 {
			return nil, ashlar.NotReady
		}
		return state, nil
	})
	ln, err := net.Listen("tcp", c.peer(name).Addr)
	c.ok(err)
	served := make(chan error, 1)
	go func() { served <- server.Serve(ln) }()
	c.t.Cleanup(func() { server.Close(); <-served })
	return func(by string) int {
		mu.Lock()
		defer mu.Unlock()
		return counts[by]
	}
}

// The dead threshold is hours away, so only the earlier response can end the wait.
func TestAVoterThatFailsAfterItHasRespondedDelaysNoElection(t *testing.T) {
	t.Parallel()
	c := newRoles(t, 3, lasting)
	state := c.state("m3")
	c.down("m3")
	c.mkdir("second") // both remaining logs are now newer than that of m3
	c.down("m1", "m2")
	c.respondOnce("m3", state)
	c.up("m1", "m2")
	c.wantDirs("first", "second")
}

// I-1
func TestTheLogOfAVoterThatFailsAfterItHasRespondedStillLimitsVotes(t *testing.T) {
	t.Parallel()
	c := newRoles(t, 3, lasting)
	state := c.state("m3")
	state.LastTerm += 100
	c.down(c.names()...)
	asked := c.respondOnce("m3", state)
	c.up("m1", "m2")
	eventually(t, "several election timeouts pass", func() bool { return min(asked("m1"), asked("m2")) > 10 })
	c.wantNoLeader()
}
