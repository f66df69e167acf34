package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// NodeRoles lists the roles of a node that an operation has changed. It is also valid after an
// error, when the operation may be partly done.
type NodeRoles struct {
	Master      bool // the membership in the consensus group
	Chunkserver bool // the node's disks
	Gateway     bool // the node's iSCSI, NFS and SMB services
	// Certificate says that the node has lost its last role, and its certificates were revoked. It is
	// ignored in arguments.
	Certificate bool
}

// DrainNode starts moving a node's data to other nodes. If the node is a gateway, its clients move
// too. The node stays drained until you call [Conn.UndrainNode]. Use [Conn.WaitNodeDrained] to wait
// for the data, and [Conn.WaitGatewayDrained] to wait for the clients.
//
// DrainNode fails and leaves the node in service if too few other nodes can take the replicas, or
// if the node is the last gateway in service. It fails with [ashlar.NotExist] if the node is
// neither a chunkserver nor a gateway.
func (c *Conn) DrainNode(ctx context.Context, name string) (NodeRoles, error) {
	roles, err := c.setDrained(ctx, name, true)
	if roles.Chunkserver && errors.Is(err, ashlar.Busy) { // the gateway has refused
		undo := c.wire().Do(ctx, &wire.SetNode{Name: name, Undrain: true}, nil)
		roles.Chunkserver = undo != nil
		return roles, errors.Join(err, undo)
	}
	return roles, err
}

// UndrainNode returns a drained node to service, so that it receives data and clients again.
func (c *Conn) UndrainNode(ctx context.Context, name string) (NodeRoles, error) {
	return c.setDrained(ctx, name, false)
}

// setDrained drains or undrains the chunkserver and then the gateway of a node.
func (c *Conn) setDrained(ctx context.Context, name string, drained bool) (roles NodeRoles, err error) {
	missing := c.wire().Do(ctx, &wire.SetNode{Name: name, Drain: drained, Undrain: !drained}, nil)
	if missing != nil && !errors.Is(missing, ashlar.NotExist) {
		return roles, missing
	}
	roles.Chunkserver = missing == nil
	if is, err := c.isGateway(ctx, name); err != nil || !is {
		return roles, cmp.Or(err, missing)
	}
	err = c.DrainGateway(ctx, name, drained)
	roles.Gateway = err == nil
	return roles, err
}

func (c *Conn) isGateway(ctx context.Context, name string) (bool, error) {
	all, err := Gateways(ctx, c)
	return slices.ContainsFunc(all, func(g Gateway) bool { return g.Name == name }), err
}

// WaitNodeDrained waits until no disk of a node holds a replica. If ctx ends first, it returns
// ctx.Err(). It fails with [ashlar.NotExist] for an unknown node. The progress function may be nil.
func (c *Conn) WaitNodeDrained(ctx context.Context, name string, progress DrainProgress) error {
	return c.waitDrained(ctx, func(d report.DiskStatus) bool { return d.Node == name }, progress, func(st *report.Status) error {
		_, err := FindNode(NodesOf(st, nil), name)
		if err != nil {
			if gateway, gerr := c.isGateway(ctx, name); gateway || gerr != nil {
				return gerr
			}
		}
		return err
	})
}

// RemoveNode decommissions a node in all its roles. It fails with [ashlar.NotExist] if there is no
// such node.
//
// A chunkserver must be empty and stopped. Otherwise RemoveNode fails with [ashlar.Busy] and
// changes nothing. So first drain the node, wait until it is empty, and stop its process. A node
// that is only a master may be running, within the limits of [Conn.RemoveMaster]. RemoveNode also revokes the
// node's certificates, so the machine needs a token to join again.
func (c *Conn) RemoveNode(ctx context.Context, name string) (removed NodeRoles, err error) {
	return c.RemoveRoles(ctx, name, NodeRoles{Master: true, Chunkserver: true, Gateway: true})
}

// RemoveRoles is [Conn.RemoveNode] for some of a node's roles. The node keeps its other roles, and
// may be running. If no role remains, its certificates are revoked. RemoveRoles fails with [ashlar.NotExist] if the node has none of the given roles.
func (c *Conn) RemoveRoles(ctx context.Context, name string, roles NodeRoles) (removed NodeRoles, err error) {
	return c.removeRoles(ctx, name, roles, false)
}

// ForceRemoveRoles is [Conn.RemoveRoles], but it also removes a master that [Conn.RemoveMaster] refuses to remove.
func (c *Conn) ForceRemoveRoles(ctx context.Context, name string, roles NodeRoles) (removed NodeRoles, err error) {
	return c.removeRoles(ctx, name, roles, true)
}

func (c *Conn) removeRoles(ctx context.Context, name string, roles NodeRoles, force bool) (removed NodeRoles, err error) {
	st, err := c.Status(ctx)
	if err != nil {
		return removed, err
	}
	gateway, err := c.isGateway(ctx, name)
	if err != nil {
		return removed, err
	}
	n, err := FindNode(NodesOf(st, nil), name)
	if err != nil {
		if !gateway { // an earlier removal may have been interrupted, or the node has joined and never started
			revoked, revokeErr := c.revokeNode(ctx, name)
			if revoked {
				err = nil
			}
			return NodeRoles{Certificate: revoked}, cmp.Or(revokeErr, err)
		}
		n = &Node{Name: name}
	}
	roles.Chunkserver = roles.Chunkserver && n.Chunkserver != nil
	if roles.Master && !roles.Chunkserver && !force { // the removal of a chunkserver requires a stopped node
		if err := checkSpareMaster(st, name); err != nil {
			return removed, err
		}
	}
	if roles.Chunkserver {
		if err := c.removeChunkserver(ctx, n); err != nil {
			return removed, err
		}
		removed.Chunkserver = true
	}
	if roles.Gateway && gateway {
		if err := c.ForgetGateway(ctx, name); err != nil {
			return removed, err
		}
		removed.Gateway = true
	}
	if roles.Master && n.Master != nil {
		if err := c.wire().Do(ctx, &wire.RemoveMaster{Name: name}, nil); err != nil {
			return removed, cmderr.Hintf(err, "a majority of the remaining masters must be up; `ashlar node list` shows their state")
		}
		removed.Master = true
	}
	if removed == (NodeRoles{}) {
		return removed, cmderr.Hintf(ashlar.E("remove role of node", ashlar.NotExist, name, errors.New("the node does not have that role")),
			"`ashlar node list` shows the roles of each node")
	}
	if n.Master != nil && !removed.Master || n.Chunkserver != nil && !removed.Chunkserver || gateway && !removed.Gateway {
		return removed, nil
	}
	if removed.Master && n.Master.Alive {
		c.awaitRemovedMaster(ctx, n.Addr)
	}
	removed.Certificate, err = c.revokeNode(ctx, name)
	return removed, cmderr.Hintf(err, "the machine still has full access to the cluster; run `ashlar node remove %s` again", name)
}

// removedMasterWait is how long a running master gets to learn of its removal, before it loses its access.
const removedMasterWait = 5 * time.Second

func (c *Conn) awaitRemovedMaster(ctx context.Context, addr string) {
	ctx, cancel := context.WithTimeout(ctx, removedMasterWait)
	defer cancel()
	for c.wire().Ask(ctx, addr, &wire.FindLeader{}, &wire.FindLeaderReply{}) == nil {
		if !clock.Sleep(ctx, clock.Real, pollInterval) {
			return
		}
	}
}

// revokeNode revokes all keys of a node, and reports whether it had any.
func (c *Conn) revokeNode(ctx context.Context, name string) (revoked bool, _ error) {
	list, err := c.listKeys(ctx)
	if err != nil {
		return false, err
	}
	own := false
	for _, k := range list.Keys {
		switch h := k.Principal; {
		case h.Kind != wire.PrincipalNode || h.Name != name || k.Revoked != 0:
		case h.ID == list.Caller.ID:
			own = true
		default:
			if err := c.wire().Call(ctx, &wire.Revoke{ID: h.ID}, nil); err != nil {
				return false, err
			}
			revoked = true
		}
	}
	if own { // last, because it closes this connection. The refusal of a retry proves the revocation
		if err := c.wire().Call(ctx, &wire.Revoke{ID: list.Caller.ID}, nil); err != nil && !errors.Is(err, ashlar.Auth) {
			return false, err
		}
	}
	return revoked || own, nil
}

// removeChunkserver removes an empty, stopped chunkserver and its disks.
func (c *Conn) removeChunkserver(ctx context.Context, n *Node) error {
	drainFirst := func(err error) error {
		return cmderr.Hintf(err, "first move its data to other nodes with `ashlar node drain %s --wait`", n.Name)
	}
	if groups := n.replicas(); groups > 0 {
		return drainFirst(ashlar.E("remove node", ashlar.Busy, n.Name, fmt.Errorf("%d placement groups still have a replica on this node", groups)))
	}
	if slices.ContainsFunc(n.Disks, func(d report.DiskStatus) bool { return d.ShardSets > 0 }) {
		return drainFirst(ashlar.E("remove node", ashlar.Busy, n.Name, errors.New("the node still has shards of a cold tier")))
	}
	if n.Chunkserver.Alive {
		err := ashlar.E("remove node", ashlar.Busy, n.Name, errors.New("the node is still running and would register again after its removal; stop it first"))
		return cmderr.Hintf(err, "the node holds no data; stop its process, then run this command again")
	}
	for _, d := range n.Disks {
		if d.State == "removed" {
			continue
		}
		if err := c.RemoveDisk(ctx, ashlar.DiskID(d.ID), false); err != nil {
			return err
		}
	}
	return drainFirst(c.wire().Do(ctx, &wire.SetNode{Name: n.Name, Remove: true}, nil))
}
