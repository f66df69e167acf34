package master

import (
	"cmp"
	"context"
	"strings"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkRelease notes the release of a node, and refuses the node if it lacks the active capability.
// Clients of all releases are served.
func (l *lead) checkRelease(r *rpc.Request) error {
	name, build := r.Peer.Name, r.Peer.Build
	if r.Peer.Role == wire.RoleNode {
		l.releases.Announce(name, build)
	}
	if build.Capability >= wire.LatestCapability {
		return nil
	}
	// A node's services connect as clients with the name "SERVICE NODE". An old S3 gateway, for example,
	// would not enforce the newer rights of keys. It is refused even before its node has sent a request.
	if open, ok := r.Msg.(*wire.SessionOpen); r.Peer.Role != wire.RoleNode && (!ok || open.Process == 0) {
		name = name[strings.LastIndexByte(name, ' ')+1:]
		if build, ok = l.releases.Announced(name); !ok || name == r.Peer.Name {
			return nil
		}
	}
	return l.view(func(tx meta.Tx) error { return upgrade.Check(tx, name, build) })
}

// nodeReleases lists all nodes with their releases.
func (l *lead) nodeReleases(tx meta.Tx) ([]upgrade.Node, error) {
	var masters []string
	for _, m := range *l.m.members.Load() {
		masters = append(masters, m.Name)
	}
	return l.releases.Nodes(tx, masters)
}

// saveReleases stores the releases of the nodes if one has changed.
func (l *lead) saveReleases() error {
	if nodes, err := query(l, l.nodeReleases); err != nil || !upgrade.Unsaved(nodes) {
		return err
	}
	return l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		nodes, err := l.nodeReleases(tx)
		if err == nil {
			upgrade.Save(tx, nodes)
		}
		return "releases of the nodes", err
	})
}

// activate serves wire.Activate.
func (l *lead) activate(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	c := cmp.Or(r.Msg.(*wire.Activate).Capability, wire.LatestCapability)
	return &wire.Empty{}, l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		nodes, err := l.nodeReleases(tx)
		if err != nil {
			return "", err
		}
		if activated, err := upgrade.Activate(tx, c, nodes); !activated || err != nil {
			return "", err
		}
		e := wire.Event{Kind: wire.EventMetadata, Subject: "metadata", What: "upgraded: all nodes must run " + c.Since() + " or later"}
		return "capability activated", l.events(tx, r.Peer).Add(e)
	})
}

// upgrade adds the releases of the nodes to a status.
func (r *report) upgrade(tx meta.Tx) error {
	nodes, err := r.l.nodeReleases(tx)
	if err != nil {
		return err
	}
	active, err := key.ActiveCapability(tx)
	status, problems := upgrade.Status(active, nodes)
	r.s.Upgrade, r.s.Problems = status, append(r.s.Problems, problems...)
	return err
}
