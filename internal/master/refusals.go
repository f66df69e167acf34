package master

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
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
	disks []refusedDisk
	at    clock.Time
	conn  *rpc.ServerConn
}

type refusedDisk struct {
	wire.RefusedDisk
	path string
}

// checkDisks serves wire.CheckDisks.
func (l *lead) checkDisks(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	v, err := l.current()
	if err != nil {
		return nil, err
	}
	q, reply, node := r.Msg.(*wire.CheckDisks), new(wire.RefusedDisks), refusedNode{at: l.m.clk.Now(), conn: r.Conn}
	err = l.view(func(tx meta.Tx) error {
		for _, d := range q.Disks {
			cause, next, err := l.refusalOf(tx, v, q.Node, &d)
			if err != nil {
				return err
			}
			if refusal := (wire.RefusedDisk{UUID: d.UUID, Cause: cause, Next: next}); cause != "" {
				reply.Disks, node.disks = append(reply.Disks, refusal), append(node.disks, refusedDisk{refusal, d.Path})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	l.refused.Store(q.Node, node)
	return reply, l.confirm(ctx)
}

// refusalOf returns why checkPositions or register would refuse a disk, and what to do. The cause is
// empty for any other disk, including a disk which shows that the masters themselves are behind.
func (l *lead) refusalOf(tx meta.Tx, v *placement.View, node string, in *wire.OfferedDisk) (cause, next string, err error) {
	foreign, err := isForeign(tx, in.Position, l.m.store.Applied())
	if err != nil {
		return "", "", err
	}
	d := v.DiskOf(in.UUID)
	unknown := fmt.Sprintf("the disk contains %d chunks but is unknown to the masters, because ", in.Chunks)
	switch {
	case d == nil && foreign && (in.Used || in.Chunks > 0):
		return unknown + "it belongs to metadata that they do not have",
			"do not empty the disk if you need its data; if the masters have lost their metadata, see " + restorePage +
				"; if you have restored the metadata without this disk, see " + missedRestorePage, nil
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
func (l *lead) refusedDisks() map[string][]refusedDisk {
	out := map[string][]refusedDisk{}
	l.refused.Range(func(name, v any) bool {
		n := v.(refusedNode)
		if l.m.clk.Now().Sub(n.at) <= refusalShown && (n.conn == nil || isOpen(n.conn)) {
			out[name.(string)] = n.disks
		}
		return true
	})
	return out
}

// isRefused reports whether a disk's node is running and the masters refuse the disk.
func (r *report) isRefused(id ashlar.DiskID) bool {
	d := r.v.Disks[id]
	n := r.v.Nodes[d.Node]
	return n != nil && slices.ContainsFunc(r.refused[n.Name], func(o refusedDisk) bool { return o.UUID == d.UUID })
}

// refusals adds a problem for each refused disk.
func (r *report) refusals() {
	for _, node := range slices.Sorted(maps.Keys(r.refused)) {
		for _, d := range r.refused[node] {
			t, name := topic{wire.RiskDiskRefused, node + ":" + d.path, node}, fmt.Sprintf("the disk %s on %s", d.path, node)
			if known := r.v.DiskOf(d.UUID); known != nil {
				st := &wire.DiskStatus{ID: uint32(known.ID), Path: d.path, Node: node}
				t, name = ofDisk(wire.RiskDiskRefused, st), diskName(st)
			}
			r.risk(t, warning, fmt.Sprintf("the masters refuse %s: %s", name, d.Cause), d.Next)
		}
	}
}
