package health

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func checkPublished(ctx context.Context, c *admin.Conn, _ *Report) ([]wire.Problem, error) {
	exports, _, err := admin.ReadExports(ctx, c)
	if err != nil || len(exports) == 0 {
		return nil, err
	}
	published, err := admin.ReadPublishedDirectories(ctx, c)
	return exposedClaims(exports, published), err
}

// exposedClaims reports the exports through which a pod can reach the shared claims of other pods.
func exposedClaims(exports []admin.Export, published []admin.PublishedDirectory) (out []wire.Problem) {
	for i := range exports {
		e := &exports[i]
		if !slices.ContainsFunc(published, func(p admin.PublishedDirectory) bool { return p.ExposedBy(e) }) {
			continue
		}
		source := ashlar.Printable(e.Source())
		out = append(out, wire.Problem{
			Severity: "warning", Kind: wire.ProblemClaimsExposed, Subject: source,
			What: fmt.Sprintf("every Kubernetes pod can reach the shared claims in %s, because it is exported to the nodes' addresses", source),
			Next: fmt.Sprintf("set nfsClients in the chart, and drain each node that has used the export; then remove it: ashlar export remove %s", source),
		})
	}
	return out
}
