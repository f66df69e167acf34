// Package upgrade tracks the releases of a cluster's nodes, and activates capabilities when all nodes
// have them. See docs/internals/protocol/capabilities.md.
package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// gatewayDocuments starts the names of the gateways' registrations.
const gatewayDocuments = "gateway/"

type buildRecord struct{ wire.Build }

func (r *buildRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.Build.Fields(c)
}

// Node is a master, chunkserver or gateway.
type Node struct {
	Name  string
	Build wire.Build
	// Known is false if the node has never contacted a leader that records releases.
	Known bool

	unsaved bool
}

// Release returns the node's release number, or "unknown".
func (n Node) Release() string {
	if !n.Known {
		return "unknown"
	}
	return n.Build.String()
}

// Tracker has the releases that nodes have announced to the leader of one term. The zero value is ready to use.
type Tracker struct {
	announced sync.Map // wire.Build by node name
}

// Announce notes the release of a node that has sent a request.
func (t *Tracker) Announce(name string, b wire.Build) {
	if was, ok := t.Announced(name); !ok || was != b {
		t.announced.Store(name, b)
	}
}

// Announced returns the release of a node that has sent a request in this term.
func (t *Tracker) Announced(name string) (wire.Build, bool) {
	value, _ := t.announced.Load(name)
	b, ok := value.(wire.Build)
	return b, ok
}

// Nodes returns the given masters and all registered chunkservers and gateways, sorted by name.
func (t *Tracker) Nodes(tx key.Tx, masters []string) (nodes []Node, err error) {
	names := slices.Concat(masters, suffixes(tx, key.NodeName("")), suffixes(tx, key.Document(gatewayDocuments)))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		var stored buildRecord
		n := Node{Name: name}
		if n.Known, err = key.Load(tx, key.NodeBuild(name), &stored); err != nil {
			return nil, err
		}
		n.Build = stored.Build
		if b, ok := t.Announced(name); ok {
			n = Node{Name: name, Build: b, Known: true, unsaved: !n.Known || b != n.Build}
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// suffixes returns the rest of each key that starts with a prefix.
func suffixes(tx key.Tx, prefix []byte) (names []string) {
	tx.Scan(prefix, append(slices.Clip(prefix), 0xff), func(k, _ []byte) bool { // names are UTF-8
		names = append(names, string(k[len(prefix):]))
		return true
	})
	return names
}

// Unsaved reports whether [Save] has a release to store.
func Unsaved(nodes []Node) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool { return n.unsaved })
}

// Save stores the releases of all nodes, so that later leaders know those of stopped nodes. It deletes
// the records of removed nodes.
func Save(tx key.Tx, nodes []Node) {
	exists := map[string]bool{}
	for _, n := range nodes {
		if exists[n.Name] = true; n.unsaved {
			key.Store(tx, key.NodeBuild(n.Name), &buildRecord{n.Build})
		}
	}
	for _, name := range suffixes(tx, key.NodeBuild("")) {
		if !exists[name] {
			tx.Delete(key.NodeBuild(name))
		}
	}
}

// namesMax limits the nodes that an error names.
const namesMax = 10

// Activate requires a capability from now on, and reports whether that is new. It fails if a node lacks it.
func Activate(tx key.Tx, c wire.Capability, nodes []Node) (activated bool, err error) {
	if active, err := key.ActiveCapability(tx); err != nil || active >= c {
		return false, err
	}
	var lacking []string
	for _, n := range nodes {
		if n.Build.Capability < c {
			lacking = append(lacking, fmt.Sprintf("%s (release %s)", n.Name, n.Release()))
		}
	}
	if len(lacking) > namesMax {
		lacking = append(lacking[:namesMax], fmt.Sprintf("%d more", len(lacking)-namesMax))
	}
	if len(lacking) > 0 {
		return false, ashlar.E("", ashlar.Version, "", fmt.Errorf("these nodes must run %s first: %s", c.Since(), strings.Join(lacking, ", ")))
	}
	key.StoreNumber(tx, key.Capability(), uint64(c))
	return true, nil
}

// Check refuses a node that lacks the active capability.
func Check(tx key.Tx, name string, b wire.Build) error {
	active, err := key.ActiveCapability(tx)
	if err == nil && b.Capability < active {
		err = ashlar.E("", ashlar.Version, "node "+name, fmt.Errorf("the cluster requires %s, but the node's release is %v; upgrade the node", active.Since(), b))
	}
	return err
}

// Status describes the progress of an upgrade, and its problems.
func Status(active wire.Capability, nodes []Node) (s *report.UpgradeStatus, problems []wire.Problem) {
	s = &report.UpgradeStatus{Finished: active >= wire.LatestCapability, Releases: map[string]string{}, Outdated: []string{}}
	for _, n := range nodes {
		s.Releases[n.Name] = n.Release()
		if n.Build.Capability < wire.LatestCapability && (n.Known || !s.Finished) {
			s.Outdated = append(s.Outdated, n.Name)
		}
		if n.Known && n.Build.Capability < active {
			problems = append(problems, wire.Problem{
				Kind: wire.ProblemNodeOutdated, Severity: "warning", Subject: n.Name, Node: n.Name,
				What: fmt.Sprintf("node %s is refused, because the cluster requires %s and the node's release is %v", n.Name, active.Since(), n.Build),
				Next: "upgrade the node, and restart it",
			})
		}
	}
	if !s.Finished && len(s.Outdated) == 0 {
		problems = append(problems, wire.Problem{
			Kind: wire.ProblemUpgradeUnfinished, Severity: "warning",
			What: "all nodes are upgraded, but some features and protections of the new release are still off",
			Next: "run `ashlar upgrade finish`",
		})
	}
	return s, problems
}
