// Package releases records the releases of the nodes, and enforces capabilities. See
// docs/internals/protocol/capabilities.md.
package releases

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// saveEvery is how soon a node's new release is stored.
const saveEvery = 5 * time.Second

// Registry knows the releases of the nodes during one term.
type Registry struct {
	l        leader.Leader
	term     *leader.Term
	masters  func() []string
	peers    func() []*rpc.Peer
	releases upgrade.Tracker
	// notReady is the answer to all requests until [Registry.Convert] has finished, and then nil.
	notReady atomic.Pointer[error]
}

// New returns the Registry of a term. masters returns the names of the masters, and peers returns the
// processes that are connected to this master. Neither may wait.
func New(l leader.Leader, masters func() []string, peers func() []*rpc.Peer) *Registry {
	return &Registry{l: l, term: l.Term(), masters: masters, peers: peers}
}

// Feature declares the activation of capabilities. It keeps an outdated master from leading.
func (f *Registry) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.Activate{}, Serve: f.activate},
			{Request: &wire.GetCapability{}, Serve: f.activeCapability},
		},
		Tasks: []leader.Task{{Name: "record the releases of the nodes", Every: saveEvery, Step: leader.Pass(f.saveReleases)}},
		Load:  f.load,
		Status: func(tx meta.Tx, facts *status.Facts) (err error) {
			if facts.Releases, err = f.nodeReleases(tx); err == nil {
				facts.Capability, err = key.ActiveCapability(tx)
			}
			return err
		},
	}
}

func (f *Registry) load(tx meta.Tx) error {
	f.releases.Announce(f.term.Leader, wire.ThisBuild())
	if err := upgrade.Check(tx, f.term.Leader, wire.ThisBuild()); err != nil {
		return err
	}
	pending, err := upgrade.Pending(tx)
	if pending {
		f.refuseRequests(errConverting)
	}
	return err
}

// Announce notes the release of a node.
func (f *Registry) Announce(node *rpc.Peer) { f.releases.Announce(node.Name, node.Build) }

// Admit notes the release of a node, and refuses the node if it lacks the active capability.
// It refuses all requests until the metadata is converted.
func (f *Registry) Admit(r *rpc.Request) error {
	name, build := r.Peer.Name, r.Peer.Build
	if r.Peer.Role == wire.RoleNode {
		f.releases.Announce(name, build)
	}
	if err := f.notReady.Load(); err != nil {
		return *err
	}
	if build.Capability >= wire.LatestCapability {
		return nil
	}
	// A node's services connect as clients with the name "SERVICE NODE". An outdated gateway
	// would not enforce newer rules, so it is refused even before its node has sent a request.
	if open, ok := r.Msg.(*wire.SessionOpen); r.Peer.Role != wire.RoleNode && (!ok || open.Process == 0) {
		name = name[strings.LastIndexByte(name, ' ')+1:]
		if build, ok = f.releases.Announced(name); !ok || name == r.Peer.Name {
			return nil
		}
	}
	return f.l.Read(func(tx meta.Tx) error { return upgrade.Check(tx, name, build) })
}

// nodeReleases lists all nodes with their releases.
func (f *Registry) nodeReleases(tx meta.Tx) ([]upgrade.Node, error) {
	return f.releases.Nodes(tx, f.masters())
}

// NodeNames lists all masters, chunkservers and gateways.
func (f *Registry) NodeNames(tx meta.Tx) (names []string, _ error) {
	nodes, err := f.nodeReleases(tx)
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names, err
}

// saveReleases stores the releases of the nodes if one has changed.
func (f *Registry) saveReleases(ctx context.Context) error {
	if nodes, err := leader.Query(f.l, f.nodeReleases); err != nil || !upgrade.Unsaved(nodes) {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		nodes, err := f.nodeReleases(tx)
		if err == nil {
			upgrade.Save(tx, nodes)
		}
		return "releases of the nodes", err
	})
}

// activeCapability serves wire.GetCapability.
func (f *Registry) activeCapability(context.Context, *rpc.Request) (wire.Message, error) {
	c, err := leader.Query(f.l, func(tx meta.Tx) (wire.Capability, error) { return key.ActiveCapability(tx) })
	return &wire.ActiveCapability{Capability: c}, err
}

// activate serves wire.Activate.
func (f *Registry) activate(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return &wire.Empty{}, f.Require(ctx, r.Peer, cmp.Or(r.Msg.(*wire.Activate).Capability, wire.LatestCapability))
}

// Require activates a capability, unless it is active. It fails with the names of the nodes that lack it.
func (f *Registry) Require(ctx context.Context, by *rpc.Peer, c wire.Capability) error {
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		nodes, err := f.nodeReleases(tx)
		if err != nil {
			return "", err
		}
		return f.activateAmong(tx, by, c, nodes)
	})
}

// activateAmong activates a capability that all of some nodes have, and adds the event.
func (f *Registry) activateAmong(tx meta.Tx, by *rpc.Peer, c wire.Capability, nodes []upgrade.Node) (note string, _ error) {
	if activated, err := upgrade.Activate(tx, c, nodes); !activated || err != nil {
		return "", err
	}
	e := wire.Event{Kind: wire.EventMetadata, Subject: "metadata", What: "upgraded: all nodes must run " + c.Since() + " or later"}
	return "capability activated", f.term.Events(tx, by).Add(e)
}
