package master

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// However many clients come, each has some of what disks keep, and all together no more
// than that. What one had who is gone is there for others some time later.
func TestAllowancesTogetherAreNoMoreThanDisksKeep(t *testing.T) {
	const kept = 128 << 20
	var a allowances
	now := clock.Time(1)
	sum := func() (sum uint64) {
		for _, x := range a.m {
			sum += x.bytes
		}
		return sum
	}
	for s := range ashlar.SessionID(20) {
		for range 3 { // each asks again and again
			if n := a.give(allowee{s, 1}, kept, now); n == 0 || sum() > kept {
				t.Fatalf("client %d has %d of %d bytes that are given", s, n, sum())
			}
		}
	}
	first := a.give(allowee{0, 1}, kept, now)
	now = now.Add(allowanceKept + 1)
	if n := a.give(allowee{0, 1}, kept, now); n != kept/allowancePart || n <= first || len(a.m) != 1 {
		t.Errorf("%d bytes when the others are gone, and %d before", n, first)
	}
	if n := a.give(allowee{0, 1}, 0, now); n != 0 {
		t.Errorf("%d bytes where disks keep nothing", n)
	}
}

// Clients are allowed nothing in a pool before every disk has told that it keeps something.
func TestAnAllowanceIsOfWhatEveryDiskKeeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		servers := []*fakeServer{c.fakeServer("n1", 1, 1), c.fakeServer("n2", 1, 2)}
		conn := c.dial("client")
		root := c.makeVolume(conn)
		allowed := func() uint64 {
			var r wire.AllowanceReply
			c.do(conn, &wire.GetAllowance{Inode: root}, &r)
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
		eventually(t, "a part of the least is allowed", func() bool { return allowed() == (1<<20+90<<30/256)/allowancePart })
	})
}
