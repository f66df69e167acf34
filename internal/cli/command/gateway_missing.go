package command

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
)

// WarnOfNoGateway prints a warning if no node has the gateway role, and reports whether it has done
// so. service names the protocol or object that a command has just configured.
func (inv *Invocation) WarnOfNoGateway(ctx context.Context, docs ashlar.DocumentReader, service string) bool {
	if gateways, err := admin.Gateways(ctx, docs); err != nil || len(gateways) > 0 {
		return false
	}
	fmt.Fprintf(inv.Err, "ashlar: warning: %s is not served yet, because no node has the gateway role\n  next: %s\n", service, health.AddGatewayAdvice)
	return true
}
