package health

import (
	"context"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// AddGatewayAdvice explains how to give an installed node the gateway role.
const AddGatewayAdvice = `add "gateway" to roles in /etc/ashlar/ashlar.toml on one node and restart it; for failover, repeat that on a second node`

// gatewayServices has the configuration records that only a gateway can serve. s3Risks covers buckets.
var gatewayServices = []struct{ prefix, name string }{
	{"export/", "NFS exports"}, {"smb/share/", "SMB shares"}, {"target/", "iSCSI targets"}, {"address/", "floating addresses"},
}

// checkUnserved must run after checkGateways, which leaves Gateways nil if it fails.
func checkUnserved(ctx context.Context, c *admin.Conn, r *Report) ([]wire.Problem, error) {
	if r.Gateways == nil || len(r.Gateways) > 0 {
		return nil, nil
	}
	return unservedProblems(ctx, c)
}

// unservedProblems returns the problem of a cluster that has no gateway, if it needs one.
func unservedProblems(ctx context.Context, docs ashlar.DocumentReader) ([]wire.Problem, error) {
	var unserved []string
	for _, s := range gatewayServices {
		records, _, err := docs.Documents(ctx, s.prefix)
		if err != nil {
			return nil, err
		}
		if len(records) > 0 {
			unserved = append(unserved, s.name)
		}
	}
	if len(unserved) == 0 {
		return nil, nil
	}
	return []wire.Problem{{
		Severity: "warning", Kind: wire.ProblemGatewayMissing,
		What: "no node has the gateway role, so clients cannot use the " + strings.Join(unserved, " and "), Next: AddGatewayAdvice,
	}}, nil
}
