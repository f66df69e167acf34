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

func TestAdviceForARetentionAboveTheLimitLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Lease, cfg.Dead = 10*time.Second, 20*time.Second })
		a, conn := c.administrator(), c.adminConn()
		const hour = 3600
		add := func(name string, hours int64) error {
			return c.withClient(func(cl *client.Client) error {
				_, err := cl.AddSchedule(c.ctx(), admin.Schedule{Name: name, Volume: "vol", Path: "/first", Every: hour, Keep: hours * hour}, true)
				if err != nil {
					return err
				}
				return cl.RunSchedule(c.ctx(), name)
			})
		}
		if err := add("one", 1000); !errors.Is(err, ashlar.TooBig) {
			t.Fatalf("adding a schedule that keeps 1,000 snapshots: %v", err)
		}
		c.ok(add("one", 24))
		c.ok(add("two", 24))
		for _, name := range []string{"one", "two"} { // 0.15.0 has stored such schedules
			c.ok(state.Change(c.ctx(), conn, admin.ScheduleDocuments+name, func(s *admin.Schedule) { s.Keep = 1000 * hour }))
		}

		const advice = "the limit is 900.*\n.*with --replace and a shorter --keep"
		a.Problem(wire.ProblemSchedule, "one.*would keep 2004 snapshots.*"+advice)
		c.ok(add("one", 400))
		a.Problem(wire.ProblemSchedule, "two.*would keep 1404 snapshots.*"+advice)
		c.ok(add("two", 400))
		a.Healthy()
	})
}

func TestAdviceForAScheduleThatHasReachedTheLimitLeadsToAHealthyCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("this test takes and deletes 900 snapshots")
	}
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Lease, cfg.Dead = 10*time.Second, 20*time.Second })
		a := c.administrator()
		c.ok(c.withClient(func(cl *client.Client) error {
			short := admin.Schedule{Name: "often", Volume: "vol", Path: "/first", Every: 60, Keep: 60}
			_, err := cl.AddSchedule(c.ctx(), short, false)
			c.ok(err)
			var owner string
			c.ok(state.Change(c.ctx(), cl, admin.ScheduleDocuments+"often", func(s *admin.Schedule) {
				s.Keep, owner = 1000*s.Every, admin.ScheduleDocuments+s.ID // 0.15.0 has stored such schedules
			}))
			v, err := cl.Volume(c.ctx(), "vol")
			c.ok(err)
			for range admin.ScheduledVolumeMax {
				_, err := v.CreateSnapshot(client.SnapshotOptions{Owner: owner})
				c.ok(err)
			}
			<-time.After(2 * time.Minute)
			if err := cl.RunSchedule(c.ctx(), "often"); !errors.Is(err, ashlar.TooBig) {
				t.Fatalf("a run at the limit: %v", err)
			}

			a.Problem(wire.ProblemSchedule, "failing.*schedules stop at 900.*\n.*with --replace and a shorter --keep")
			_, err = cl.AddSchedule(c.ctx(), short, true)
			c.ok(err)
			if err := cl.RunSchedule(c.ctx(), "often"); !errors.Is(err, ashlar.TooBig) {
				t.Fatalf("the run that deletes the expired snapshots: %v", err)
			}
			return cl.RunSchedule(c.ctx(), "often")
		}))
		a.Healthy()
	})
}
