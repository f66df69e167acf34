//go:build integration

package operations

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestReplicasAreMovedApartAfterADiskMovesToAnotherNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{install: "--replicas 2"})
	c.join(c.addMachine(), "--addr 10.0.0.4:9500")
	harness.EventuallySucceeds(t, "the disk of n4 has a replica", func() error {
		_, err := c.n(1).Try(`ashlar status --groups | grep " n4/4"`)
		return err
	})
	n1, n4, a := c.n(1), c.n(4), c.n(2).Admin()
	n1.Sh("cd /var/tmp; for i in $(seq 20); do head -c 100k /dev/urandom >f$i; ashlar fs cp f$i main:/; done; ashlar repair pause")

	n4.Stop()
	a.Problem(wire.ProblemNodeDown, "n4")
	n1.Stop()
	n1.Attach(n4.Detach(diskDir), "/srv/moved")
	n1.Sh(`printf '[[disk]]\npath = "/srv/moved"\n' >>/etc/ashlar/ashlar.toml`)
	n1.Serve()

	a.Follow(a.Problem(wire.ProblemDomainShared, `\(node n1\)\n.*repair is paused`).Next)
	a.Healthy(wire.ProblemNodeDown)
	if out := c.n(2).Sh("ashlar why --if-lost n1"); strings.Contains(out, "would lose their last") {
		t.Errorf("replicas still share n1:\n%s", out)
	}
	n1.Sh("cd /var/tmp; for i in $(seq 20); do ashlar fs cat main:/f$i | cmp - f$i; done")
}
