package disks

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func refuse(q *wire.AddDisk, kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("add disk", kind, q.Node+":"+q.Path, fmt.Errorf(format, args...))
}

// addDisk serves wire.AddDisk. The node formats an empty directory at once. If the directory has a
// disk, the leader first checks whose it is.
func (f *manager) addDisk(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.AddDisk)
	if err := f.l.Confirm(ctx); err != nil {
		return nil, err
	}
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	n := v.Nodes[v.NodeByName(q.Node)]
	if n == nil {
		return nil, refuse(q, ashlar.NotExist, "the cluster has no node with this name and the chunkserver role; `ashlar node list` shows the roles")
	}
	found, err := f.open(ctx, n, q, wire.UUID{})
	if err == nil {
		err = f.admit(ctx, n, q, found)
	}
	if err == nil && !found.Open {
		found, err = f.open(ctx, n, q, found.UUID)
	}
	if err != nil {
		return nil, err
	}
	if !found.Open {
		return nil, refuse(q, ashlar.Conflict, "another disk was mounted meanwhile; run the command again")
	}
	return found, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		e := wire.Event{Kind: wire.EventNode, Subject: n.Name, What: "changed: add the disk " + q.Path}
		e.Clip()
		return "add a disk to node " + n.Name, f.term.Events(tx, r.Peer).Add(e)
	})
}

// open sends wire.OpenDisk. It changes the kinds of errors that the caller would attribute to the leader.
func (f *manager) open(ctx context.Context, n *placement.Node, q *wire.AddDisk, adopt wire.UUID) (*wire.FoundDisk, error) {
	found := new(wire.FoundDisk)
	err := f.l.Call(ctx, n.Addr, &wire.OpenDisk{Path: q.Path, SystemDisk: q.SystemDisk, Adopt: adopt}, found)
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, ashlar.Unsupported):
		err = refuse(q, ashlar.Busy, "the node runs without the chunkserver role; give it that role, and add the disk to its ashlar.toml")
	case ashlar.KindOf(err).Retryable():
		err = refuse(q, ashlar.Busy, "the node does not respond (%s); start it, and run the command again", err.Error())
	}
	return found, err
}

// admit fails unless a node may use the disk that it has found. It lifts the removal of an empty disk.
func (f *manager) admit(ctx context.Context, n *placement.Node, q *wire.AddDisk, found *wire.FoundDisk) error {
	removed, err := leader.Query(f.l, func(tx meta.Tx) (*placement.Tombstone, error) { return placement.Removed(tx, found.UUID) })
	if err != nil {
		return err
	}
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	switch d := v.DiskOf(found.UUID); {
	case d != nil && d.Node != n.ID:
		return refuse(q, ashlar.Exist, "the directory contains disk %d of another node, and was not changed; use an empty directory", d.ID)
	case d == nil && found.HasChunks:
		return refuse(q, ashlar.NotEmpty, "the directory contains the data of a disk that is no longer part of the cluster, and was not changed; "+
			"if you do not need that data, create a new file system or empty the directory")
	case removed == nil:
		return nil
	case found.Open && removed.Lost:
		return refuse(q, ashlar.Busy, "the directory contains disk %d, which was given up as lost; to close it: ashlar disk remove %[1]d", removed.Disk)
	case found.Open:
		return refuse(q, ashlar.Busy, "the node is still deleting the replicas of the removed disk %d; run the command again later", removed.Disk)
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		placement.Readmit(tx, found.UUID)
		return fmt.Sprintf("readmit the removed disk %d", removed.Disk), nil
	})
}
