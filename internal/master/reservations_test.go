package master

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Clients are allowed nothing in a pool before every disk has told that it keeps something.
func TestAnAllowanceIsOfWhatEveryDiskKeeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		servers := []*fakeServer{c.fakeServer("n1", 1, 1), c.fakeServer("n2", 1, 2)}
		conn := c.dial("client")
		root := c.makeVolume(conn)
		allowed := func() uint64 {
			var r wire.SpaceReservation
			c.do(conn, &wire.GetSpaceReservation{Inode: root}, &r)
			return r.Bytes
		}
		for k, f := range servers {
			if n := allowed(); n != 0 {
				t.Errorf("%d bytes are allowed when %d of 2 disks have told", n, k)
			}
			if err := f.leader.Call(c.ctx(), &wire.ReportReserve{Session: f.reg.Session, Bytes: uint64(k+1) << 20}, nil); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "a part of the least is allowed", func() bool { return allowed() == (1<<20+90<<30/256)/4 })
	})
}
