package chunkserver

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client's placement can still name a node whose last disk was moved away.
func TestANodeWithoutTheRoleMakesCallersRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 0)
		srv := rpc.NewServer(rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: "n", Incarnation: 1, Secret: testSecret}, rpc.ServerOptions{Clock: c.clk})
		defer srv.Close()
		ServeWithoutRole(srv)
		ln, err := c.listen()
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = srv.Serve(ln) }()
		for _, m := range []wire.Message{&wire.Read{}, &wire.Sync{}, &wire.OfferReplica{}} {
			if err := c.client.Call(t.Context(), ln.Addr().String(), m, nil); ashlar.KindOf(err) != ashlar.NotReady {
				t.Errorf("%T: got %v", m, err)
			}
		}
	})
}
