package master

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

func capacityAdministrator(t *testing.T, c *cluster) *advice.Administrator {
	return &advice.Administrator{T: t, Status: func() (*report.Status, error) { return c.status(), nil }}
}

func (f *fakeServer) setFree(bytes uint64) { f.snapshot(func() { f.disks[0].Free = bytes }) }

func TestStatusWarnsBeforeSpaceOrInodesRunOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(c *Config) { c.Replicas = 2 })
		c.startAll()
		servers := []*fakeServer{c.fakeServer("n1", 1, 1), c.fakeServer("n2", 1, 2), c.fakeServer("n3", 1, 3)}
		conn, admin := c.dial("client"), capacityAdministrator(t, c)
		root := c.makeVolume(conn)
		admin.Healthy()

		servers[0].setFree(5 << 30)
		admin.Problem(wire.ProblemDiskFilling, "on n1. has only 5 GiB free")
		servers[1].setFree(5 << 30)
		admin.Problem(wire.ProblemPoolFilling, "10 GiB of 150 GiB usable space is free; too little history.*\n.*what uses the space: ashlar usage --pool default;")
		servers[0].setFree(0)
		admin.Problem(wire.ProblemDiskFull, "on n1. is full\ndelete files")
		for _, f := range servers {
			f.setFree(50 << 30) // files were deleted
		}
		admin.Healthy()

		inodes := func(free uint64) {
			for _, f := range servers[:2] {
				m := &wire.ReportSpace{Session: f.reg.Session, Disks: []wire.DiskSpace{{UUID: f.disks[0].UUID, Inodes: 1e6, FreeInodes: free}}}
				if err := f.leader.Call(c.ctx(), m, nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		inodes(5000)
		admin.Problem(wire.ProblemDiskInodes, "running out of inodes: 5000 of 1000000")
		var df, quota wire.StatFSReply
		c.do(conn, &wire.StatSpace{Inode: root}, &df)
		c.do(conn, &wire.StatFS{Inode: root}, &quota)
		if df.InodesLeft != 10000 || quota.InodesLeft != math.MaxUint64 {
			t.Errorf("df has %d inodes left, and quotas %d", df.InodesLeft, quota.InodesLeft)
		}
		inodes(0)
		admin.Problem(wire.ProblemDiskInodes, "is out of inodes, although it has 50 GiB free")
		if c.do(conn, &wire.StatSpace{Inode: root}, &df); df.Free != 0 {
			t.Errorf("df has %d bytes free without inodes", df.Free)
		}
		inodes(5e5)
		admin.Healthy()
	})
}

func TestTheForecastSurvivesAChangeOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(c *Config) { c.Replicas = 2 })
		c.startAll()
		for i, name := range []string{"n1", "n2"} {
			c.fakeServer(name, 1, byte(i+1)).setFree(25 << 30)
		}
		c.makeVolume(c.dial("client"))
		leader := c.leader()
		l := leader.master.core.Load()

		// The pool has lost 5 GiB a day.
		const hours = 48
		history, now := placement.Growth{Pool: c.status().Pools[0].ID}, l.OperationTime()
		for i := range int64(hours + 1) {
			history = history.Observe(now-(hours-i)*int64(time.Hour), placement.Capacity{Total: 100 << 30, Free: uint64(35<<30 - i*(5<<30)/24), Disks: 2})
		}
		c.change(func(tx meta.Tx, _ *meta.Env) error {
			placement.StoreGrowth(tx, []placement.Growth{history})
			return nil
		})
		c.kill(leader.name)
		p := capacityAdministrator(t, c).Problem(wire.ProblemPoolFilling, "25 GiB of 100 GiB")
		if !strings.Contains(p.What, "full in about 5 days") {
			t.Errorf("the new leader says: %s", p.What)
		}
	})
}
