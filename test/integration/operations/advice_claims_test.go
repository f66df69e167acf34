//go:build integration

package operations

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestAdviceForExposedClaimsLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartFixture(t)
	conf, err := client.LoadConfig(c.ClientFile())
	c.Check(err)
	s, err := client.DialConfig(t.Context(), conf)
	c.Check(err)
	defer s.Close(t.Context())
	c.Ashlar("fs", "mkdir", "--parents", "main:/csi/claim/data")
	nodes := []admin.ExportRule{{To: "192.0.2.0/24", Squash: admin.SquashNone, UID: ashlar.Nobody, GID: ashlar.Nobody}}
	_, err = admin.PublishDirectory(t.Context(), s, admin.PublishedDirectory{Volume: "main", Path: "/csi/claim/data", Client: "worker1", Rules: nodes})
	c.Check(err)

	a := c.Admin()
	c.Ashlar("export", "add", "main:/", "--to", "192.0.0.0/16")
	a.Follow(a.Problem(wire.ProblemClaimsExposed, "shared claims in main:/").Next)
	a.Healthy()
}
