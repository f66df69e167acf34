package masterconn

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// A leader tells where a directory goes whose lease it recalls; one of e0b5218, which does
// not know that question, recalls it all the same.
func TestLeasesAreRecalledByLeadersOldAndNew(t *testing.T) {
	t.Parallel()
	want := wire.Recall{Number: 1, Inode: 7, Keep: wire.LeaseShared}
	moving := wire.Moving{Inode: 7, Parent: 2, Name: "new"}
	for _, knows := range []bool{true, false} {
		f := newFakes(t, 1)
		f.elect(0)
		told := func(after uint64) *wire.LeaseRecalls {
			r := &wire.LeaseRecalls{Term: 1}
			if after == 0 {
				r.Recalls = []wire.Recall{want}
			}
			return r
		}
		m := f.nodes[0]
		m.handle(kind[*wire.WatchLeases](), func(q wire.Message) (wire.Message, error) {
			return told(q.(*wire.WatchLeases).After), nil
		})
		if knows {
			m.handle(kind[*wire.WatchRecalls](), func(q wire.Message) (wire.Message, error) {
				return &wire.Recalls{LeaseRecalls: *told(q.(*wire.WatchRecalls).After), Moving: []wire.Moving{moving}}, nil
			})
		}
		moved, recalled := make(chan wire.Moving, 1), make(chan wire.Recall, 1)
		f.dial(t, func(cfg *Config) {
			cfg.Leases = func() []wire.HeldLease { return nil }
			cfg.OnMoving = func(d wire.Moving) { moved <- d }
			cfg.OnRecall = func(r wire.Recall) { recalled <- r }
		})
		if got := <-recalled; got != want {
			t.Errorf("recalled is %+v, want %+v", got, want)
		}
		if len(moved) == 1 != knows || knows && <-moved != moving {
			t.Errorf("a leader that knows %v told of %d", knows, len(moved))
		}
	}
}
