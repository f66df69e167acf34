package masterconn

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestARecallReportsWhereADirectoryMoves(t *testing.T) {
	t.Parallel()
	want := wire.Recall{Number: 1, Inode: 7, Keep: wire.LeaseShared}
	moving := wire.Moving{Inode: 7, Parent: 2, Name: "new"}
	f := newFakes(t, 1)
	f.elect(0)
	f.nodes[0].handle(kind[*wire.WatchRecalls](), func(q wire.Message) (wire.Message, error) {
		r := &wire.Recalls{LeaseRecalls: wire.LeaseRecalls{Term: 1}, Moving: []wire.Moving{moving}}
		if q.(*wire.WatchRecalls).After == 0 {
			r.Recalls = []wire.Recall{want}
		}
		return r, nil
	})
	moved, recalled := make(chan wire.Moving, 1), make(chan wire.Recall, 1)
	f.dial(t, func(cfg *Config) {
		cfg.Leases = func() []wire.HeldLease { return nil }
		cfg.OnMoving = func(d wire.Moving) { moved <- d }
		cfg.OnRecall = func(r wire.Recall) { recalled <- r }
	})
	if got := <-recalled; got != want {
		t.Errorf("recalled is %+v, want %+v", got, want)
	}
	if len(moved) != 1 || <-moved != moving {
		t.Error("the move was not reported before the recall")
	}
}
