package master

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file tells a chunkserver which of its disks the masters refuse, and reports those disks in
// status with the same words.

// refusalShown is how long status reports a refusal. A node that still has the disk asks again sooner.
const refusalShown = 30 * time.Second

// refusedNode is the leader's last answer to a node that has refused disks.
type refusedNode struct {
	disks []status.RefusedDisk
	at    clock.Time
	conn  *rpc.ServerConn
}

// checkDisks serves wire.CheckDisks.
func (l *leaderCore) checkDisks(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	v, err := l.Placement()
	if err != nil {
		return nil, err
	}
	q, reply, node := r.Msg.(*wire.CheckDisks), new(wire.RefusedDisks), refusedNode{at: l.m.clk.Now(), conn: r.Conn}
	err = l.Read(func(tx meta.Tx) error {
		for _, d := range q.Disks {
			cause, next, err := l.refusalOf(tx, v, q.Node, &d)
			if err != nil {
				return err
			}
			if refusal := (wire.RefusedDisk{UUID: d.UUID, Cause: cause, Next: next}); cause != "" {
				reply.Disks, node.disks = append(reply.Disks, refusal), append(node.disks, status.RefusedDisk{RefusedDisk: refusal, Path: d.Path})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	l.refused.Store(q.Node, node)
	return reply, l.Confirm(ctx)
}

// refusalOf returns why exchangePositions or register would refuse a disk, and what to do. The cause is
// empty for any other disk, including a disk which shows that the masters themselves are behind.
func (l *leaderCore) refusalOf(tx meta.Tx, v *placement.View, node string, in *wire.OfferedDisk) (cause, next string, err error) {
	foreign, err := isForeign(tx, in.Position, l.m.store.Applied())
	if err != nil {
		return "", "", err
	}
	removed, err := placement.Removed(tx, in.UUID)
	if err != nil {
		return "", "", err
	}
	d := v.DiskOf(in.UUID)
	unknown := fmt.Sprintf("the disk contains %d chunks but is unknown to the masters, because ", in.Chunks)
	switch {
	case d == nil && foreign && (in.Used || in.Chunks > 0):
		return unknown + "it belongs to metadata that they do not have",
			"do not empty the disk if you need its data; if the masters have lost their metadata, see " + restorePage +
				"; if you have restored the metadata without this disk, see " + status.MissedRestorePage, nil
	case removed != nil && removed.Lost:
		return unknown + "it was removed or given up as lost",
			fmt.Sprintf("to save the disk's files or to reuse the disk, see %s; to close the disk and end this warning: ashlar disk remove %d", lostDiskPage, removed.Disk), nil
	case removed != nil:
		return "it was removed from the cluster",
			"the node closes the disk automatically", nil
	case d == nil && in.Chunks > 0:
		return unknown + "it was removed or given up as lost",
			"delete the disk from the node's ashlar.toml and restart the node, or stop the node if it has no other disk; " +
				"to save the disk's files or to reuse the disk, see " + lostDiskPage, nil
	case d == nil:
		return "", "", nil
	case foreign:
		if _, missed, err := beforeRestore(tx, in.UUID, in.Position); err != nil || missed {
			cause, next = placement.MissedRestore(d)
			return cause, next, err
		}
	}
	cause, next = v.OutdatedRefusal(node, &in.DiskInfo)
	return cause, next, nil
}

// refusedDisks returns the refused disks of the nodes that are running, by node.
func (l *leaderCore) refusedDisks() map[string][]status.RefusedDisk {
	out := map[string][]status.RefusedDisk{}
	l.refused.Range(func(name, v any) bool {
		n := v.(refusedNode)
		if l.m.clk.Now().Sub(n.at) <= refusalShown && (n.conn == nil || isOpen(n.conn)) {
			out[name.(string)] = n.disks
		}
		return true
	})
	return out
}
