//go:build integration

package operations

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// drillDiskSize is so large that a disk's reserve does not disturb rebalancing.
const drillDiskSize = "50G"

// drill is a cluster with data, on which a test causes one problem after another.
type drill struct {
	*cluster
	*advice.Administrator // on n1
}

// newDrill starts a cluster whose nodes accept injected faults. When the test ends, the data must
// be intact. The pool has two replicas, so that three nodes can rebuild them.
func newDrill(t *testing.T, l layout) *drill {
	t.Helper()
	l.sizes = slices.Repeat([]string{drillDiskSize}, 5)
	l.install += " --replicas 2"
	prepare := l.prepare
	l.prepare = func(m *harness.Machine) {
		if m.Inject(); prepare != nil {
			prepare(m)
		}
	}
	c := newCluster(t, l)
	c.n(1).Sh("mkdir data; for i in $(seq 64); do head -c 100k /dev/urandom >data/$i; done; ashlar fs cp -r data main:/")
	return &drill{c, c.n(1).Admin()}
}

// step runs one situation. It stops the test if the cluster is left with a problem.
func (d *drill) step(situation string, run func()) {
	d.Site.T.Helper()
	d.Site.T.Logf("=== %s", situation)
	run()
	d.Healthy()
}

// checkData compares the stored files with their originals.
func (d *drill) checkData() {
	d.Site.T.Helper()
	d.n(1).Sh("rm -rf /tmp/data; ashlar fs cp -r main:/data /tmp/; diff -r data /tmp/data")
}

// rewrite writes to nearly all placement groups, so that they notice a fault.
func (d *drill) rewrite() {
	d.Site.T.Helper()
	d.n(1).Sh("ashlar fs cp -r data main:/")
}

func (d *drill) status() (s report.Status) {
	d.Site.T.Helper()
	out, _ := d.Run("status", "-json") // It fails if the cluster is unhealthy.
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		d.Site.T.Fatal(err)
	}
	return s
}

// followers returns the nodes that do not lead, n1 last.
func (d *drill) followers() []*harness.Machine {
	leader := d.status().Leader
	others := slices.DeleteFunc(slices.Clone(d.nodes), func(m *harness.Machine) bool { return m.Name == leader })
	slices.Reverse(others)
	return others
}

// replicasApartFrom returns the machines of a placement group that has no replica on the machine other.
func (d *drill) replicasApartFrom(other *harness.Machine) []*harness.Machine {
	for _, g := range d.status().Groups {
		holders := slices.DeleteFunc(slices.Clone(d.nodes), func(m *harness.Machine) bool {
			return !slices.ContainsFunc(g.Members, func(r report.MemberStatus) bool { return r.Node == m.Name })
		})
		if len(holders) == 2 && !slices.Contains(holders, other) {
			return holders
		}
	}
	d.Site.T.Fatalf("every placement group has a replica on %s", other.Name)
	return nil
}

func restart(m *harness.Machine) {
	m.Stop()
	m.Serve()
}
