package master

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
)

// The dead threshold is hours away, so it cannot end the wait. I-1
func TestAVoterThatFailsAfterItHasRespondedDelaysNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, lasting)
		c.startAll()
		m, failed := c.nodes["m1"].master, c.peer("m3")
		round := func(s *startupCheck) (limit *consensus.Limit) {
			eventually(t, "a round returns a limit", func() bool {
				var err error
				if limit, err = s.round(c.ctx()); err != nil {
					t.Fatal(err)
				}
				return limit != nil
			})
			return limit
		}
		s := newStartupCheck(m, m.node.Load())
		eventually(t, "every voter has responded", func() bool { return round(s).Vote })
		newest := consensus.Position{Term: 1000, Index: 1}
		s.firstLogs[failed.Addr] = newest // as if only this voter had the last entries
		c.kill(failed.Name)
		if limit := round(s); !limit.Vote || limit.Log != newest {
			t.Errorf("the limit is %+v, want votes for log %v", limit, newest)
		}
		if round(newStartupCheck(m, m.node.Load())).Vote {
			t.Error("it votes although a voter has never responded")
		}
	})
}
