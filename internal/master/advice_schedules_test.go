package master

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters of these tests run no schedules, so a snapshot is taken only when the test says so.
func TestAdviceForLateAndCorruptSchedulesLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Lease, cfg.Dead = 10*time.Second, 20*time.Second })
		a, conn := c.administrator(), c.adminConn()
		add := func(every int64, replace bool) {
			c.ok(c.withClient(func(cl *client.Client) error {
				_, err := cl.AddSchedule(c.ctx(), admin.Schedule{Name: "often", Volume: "vol", Path: "/first", Every: every, Keep: 10 * every}, replace)
				return err
			}))
		}
		run := func() {
			c.ok(c.withClient(func(cl *client.Client) error { return cl.RunSchedule(c.ctx(), "often") }))
		}
		makeLate := func() {
			c.ok(state.Change(c.ctx(), conn, admin.ScheduleDocuments+"often", func(s *admin.Schedule) {
				s.Changed = time.Now().Add(-time.Hour)
				s.Last = s.Changed
			}))
		}

		add(600, false)
		makeLate()
		a.Problem(wire.ProblemSchedule, "often is late.*\n.*wait for the snapshot")
		run()
		a.Healthy()
		makeLate()
		a.Problem(wire.ProblemSchedule, "often is late.*\n.*with --replace and a longer --every")
		add(6*3600, true)
		a.Healthy()

		record, err := state.Find(c.ctx(), conn, admin.ScheduleDocuments+"often")
		c.ok(err)
		record.Value = []byte("{")
		c.ok(conn.PutDocuments(c.ctx(), record))
		problem := a.Problem(wire.ProblemSchedule, "the configuration record of schedule often is corrupt")
		err = c.withClient(func(cl *client.Client) error { return cl.RemoveSchedule(c.ctx(), "often", true) })
		if !errors.Is(err, ashlar.Corrupt) {
			t.Errorf("deleting the snapshots of a corrupt schedule: %v", err)
		}
		a.Follow(problem.Next)
		add(600, false)
		run()
		a.Healthy()
	})
}
