package health

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func checkS3(ctx context.Context, c *admin.Conn, r *Report) ([]wire.Problem, error) {
	var err error
	if r.Buckets, err = c.Buckets(ctx); err != nil {
		return nil, err
	}
	for i := range r.Buckets { // the report is a summary
		r.Buckets[i].CORS, r.Buckets[i].Lifecycle = "", ""
	}
	if r.S3, err = state.S3Gateways(ctx, c); err != nil {
		return nil, err
	}
	return s3Problems(len(r.Buckets) > 0, r.Gateways, r.S3), nil
}

// s3Problems returns the problems of S3. They are warnings, because no data is at risk.
func s3Problems(hasBuckets bool, gateways []admin.GatewayInfo, reports map[string]state.S3Gateway) (out []wire.Problem) {
	inService, started := 0, 0
	for i := range gateways {
		name := gateways[i].Name
		if gateways[i].Away || !gateways[i].Answers { // its report is out of date
			continue
		}
		report := reports[name]
		if inService++; len(report.Endpoints) > 0 || report.Problem != "" {
			started++
		}
		if report.Problem != "" {
			out = append(out, wire.Problem{
				Severity: "warning", Kind: wire.ProblemS3, Subject: name, Node: name,
				What: fmt.Sprintf("S3 problem on gateway %s: %s", name, report.Problem),
				Next: "fix the cause, or change the s3 settings under [gateway] on that node; the gateway retries automatically",
			})
		}
		if report.Lifecycle != "" {
			out = append(out, wire.Problem{
				Severity: "warning", Kind: wire.ProblemS3Lifecycle, Subject: name, Node: name,
				What: fmt.Sprintf("gateway %s cannot apply S3 lifecycle rules: %s", name, report.Lifecycle),
				Next: "fix the cause; the gateway retries automatically, and expired objects remain until then",
			})
		}
	}
	// Gateways that are down have their own problems. gateways is nil if they could not be read.
	if hasBuckets && started == 0 && gateways != nil && (inService > 0 || len(gateways) == 0) {
		out = append(out, wire.Problem{
			Severity: "warning", Kind: wire.ProblemS3, What: "the cluster has buckets, but no gateway serves S3",
			Next: "add the gateway role to a node, upgrade the gateways, or turn on s3 under [gateway]",
		})
	}
	return out
}
