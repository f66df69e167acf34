package balance

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// operations returns the rows for pools and nodes.
func (f *balancer) operations() []leader.Operation {
	planner := &f.term.Wakeups.Placement
	return []leader.Operation{
		{Request: &wire.SetPool{}, Apply: leader.Apply(setPool), Audit: audit.Event(setPoolEvent), Wakes: planner},
		{Request: &wire.ChangePool{}, Apply: leader.Apply(changePool), Audit: audit.Event(changePoolEvent), Wakes: planner},
		{Request: &wire.DeletePool{}, Apply: leader.Apply(deletePool), Audit: audit.Event(deletePoolEvent), Wakes: planner},
		{Request: &wire.SetNode{}, Apply: leader.Apply(setNode), Audit: audit.Event(setNodeEvent), Wakes: planner},
		{Request: &wire.ReportDevices{}, Serve: f.reportDevices, NodesOnly: true},
	}
}

func setPool(tx meta.Tx, _ int64, m *wire.SetPool) (string, error) {
	return "set pool " + m.Name, placement.SetPool(tx, m)
}

func changePool(tx meta.Tx, _ int64, m *wire.ChangePool) (string, error) {
	return "set pool " + m.Name, placement.ChangePool(tx, m)
}

func changePoolEvent(tx meta.Tx, m *wire.ChangePool) wire.Event { return setPoolEvent(tx, &m.SetPool) }

func setPoolEvent(_ meta.Tx, m *wire.SetPool) wire.Event {
	var d audit.Details
	d.Addf(m.Replicas != 0, "replicas %d", m.Replicas)
	d.Addf(m.WriteMin != 0, "write-min %d", m.WriteMin)
	d.Addf(m.Domain != 0, "domain %v", m.Domain)
	d.Addf(m.Relabel || len(m.Labels) > 0, "labels %v", m.Labels)
	d.Addf(m.RepairBytes == wire.RepairDefault, "repair at the default rate")
	d.Addf(m.RepairBytes != 0 && m.RepairBytes != wire.RepairDefault, "repair at %d bytes a second", m.RepairBytes)
	d.Addf(m.RepairAfter != 0, "repair after %v", time.Duration(m.RepairAfter)*time.Millisecond)
	d.Addf(m.Pause, "repair paused")
	d.Addf(m.Resume, "repair resumed")
	return d.Event(wire.EventPool, m.Name, audit.Verb(!m.Update, "created"))
}

func deletePool(tx meta.Tx, _ int64, m *wire.DeletePool) (string, error) {
	return "delete pool " + m.Name, placement.DeletePool(tx, m.Name)
}

func deletePoolEvent(_ meta.Tx, m *wire.DeletePool) wire.Event {
	var d audit.Details
	return d.Event(wire.EventPool, m.Name, "deleted")
}

func setNode(tx meta.Tx, _ int64, m *wire.SetNode) (string, error) {
	return "set node " + m.Name, placement.SetNode(tx, m)
}

func setNodeEvent(_ meta.Tx, m *wire.SetNode) wire.Event {
	var d audit.Details
	d.Addf(m.Drain, "drain")
	d.Addf(m.Undrain, "undrain")
	return d.Event(wire.EventNode, m.Name, audit.Verb(m.Remove, "removed"))
}

// reportDevices serves wire.ReportDevices.
func (f *balancer) reportDevices(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportDevices)
	node, err := f.l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return fmt.Sprintf("node %d: %d disks share a drive", node, len(q.Shared)), placement.SetDevices(tx, node, q)
	})
}

// collect reads the records about pools and disks that a placement.View lacks.
func collect(tx meta.Tx, f *status.Facts) error {
	v := f.Placement
	f.ReplicasChosen, f.MissedRestore, f.Drives = map[uint32]bool{}, map[ashlar.NodeID]bool{}, map[wire.UUID][]report.Drive{}
	for _, p := range v.Pools {
		f.ReplicasChosen[p.ID] = placement.ReplicasChosen(tx, p)
	}
	for _, id := range v.DiskIDs() {
		d := v.Disks[id]
		n := v.Nodes[d.Node]
		if n == nil {
			continue
		}
		if !n.Up && errors.Is(placement.CheckNotNewer(tx, d), ashlar.Conflict) {
			f.MissedRestore[n.ID] = true
		}
		var drives []report.Drive
		record, _, err := document.Value(tx, wire.DrivesPrefix(n.Name)+hex.EncodeToString(d.UUID[:]))
		if err == nil && json.Unmarshal(record, &drives) == nil { // the status is valid without them
			f.Drives[d.UUID] = drives
		}
	}
	return nil
}
