package master

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheTimeToVerifyACheckpointGrowsWithItsSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		receiver := c.fakeServer("s1", 1, 1)
		deadlines := make(chan time.Time, 1)
		for _, m := range []wire.Message{&wire.SnapshotBegin{}, &wire.SnapshotData{}, &wire.SnapshotEnd{}} {
			receiver.handle(m.Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
				if _, ok := r.Msg.(*wire.SnapshotEnd); ok {
					deadline, _ := ctx.Deadline()
					deadlines <- deadline
				}
				return &wire.Empty{}, nil
			})
		}
		const member, pieces = 7, 16
		trans := c.leader().master.trans
		trans.setMembers([]consensus.Member{{ID: member, Name: receiver.name, Addr: receiver.addr}})
		began := time.Now()
		if err := trans.SendCheckpoint(t.Context(), member, bytes.NewReader(make([]byte, pieces*pieceMax))); err != nil {
			t.Fatal(err)
		}
		if got, want := (<-deadlines).Sub(began), pieceWait+(pieces-1)*pieceVerify; got < want {
			t.Errorf("the receiver has %v, want at least %v", got, want)
		}
	})
}
