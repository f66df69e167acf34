package rpc

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestLargeTransfersDoNotShareAConnectionWithHeartbeats(t *testing.T) {
	for _, m := range []wire.Message{
		new(wire.Write), new(wire.Read), new(wire.Replicate), new(wire.Copy), new(wire.Fetch), new(wire.CopyBatch),
		new(wire.ReadBlocks), new(wire.StoreBlocks), new(wire.WriteBackupFile), new(wire.ReadBackupFile),
		new(wire.AppendLog), new(wire.ReadLog), new(wire.SnapshotData),
	} {
		if classOf(m) == classOf(new(wire.ServerRenew)) {
			t.Errorf("%T uses the connection of heartbeats", m)
		}
	}
}
