//go:build integration

package guests

import (
	"flag"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/integration/address"
)

var nfsVersion = flag.String("vers", "4.2", "the version of NFS for the tests that can use any")

// mountMain mounts the volume at /mnt, by that version.
func (g *Guest) mountMain(server string) {
	g.t.Helper()
	if *nfsVersion == "3" {
		g.Run("mkdir /run/rpcbind && rpcbind && rpc.statd")
	}
	g.Until(slow, "mount -t nfs -o vers=%s %s:/main /mnt", *nfsVersion, server)
}

// move is one way in which an address leaves its head, and how long a client may wait then.
type move struct {
	how           string // for Heads.Move
	share         int    // of a hundred moves
	median, worst time.Duration
}

// An orderly stop has the bars of a kill, and a link that is cut those of a power loss.
var moves = []move{
	{"moved", 40, 200 * time.Millisecond, 200 * time.Millisecond},
	{"kill -9", 20, time.Second, 2 * time.Second},
	{"drained", 15, 200 * time.Millisecond, 200 * time.Millisecond},
	{"SIGSTOP", 5, 7 * time.Second, 7 * time.Second},
	{"stopped in order", 5, time.Second, 2 * time.Second},
	{"power loss", 5, 7 * time.Second, 7 * time.Second},
	{"no link to clients", 5, 7 * time.Second, 7 * time.Second},
	{"no link to the nodes", 5, 7 * time.Second, 7 * time.Second},
}

// site is heads, two guests that have mounted their address at /mnt, and a mount of the same volume here.
type site struct {
	*address.Heads
	t      *testing.T
	guests [2]*Guest
	here   string
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{Heads: address.StartHeads(t, bridge), t: t}
	s.here = s.Mount()
	for i, name := range []string{"one", "two"} {
		g := Boot(t, name, Options{})
		g.Run("ip address add %s dev eth0", s.Client(g.number))
		g.mountMain(s.Address.String())
		s.guests[i] = g
	}
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
