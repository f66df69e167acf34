package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/address"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// statusAddresses is addressRisks as far as the masters answer.
func statusAddresses(ctx context.Context, a *admin, gateways []client.GatewayInfo) []wire.Risk {
	ctx, cancel := context.WithTimeout(ctx, gatewaysTimeout)
	defer cancel()
	all, err := client.ReadAddresses(ctx, a)
	if err != nil || len(all.List) == 0 {
		return nil
	}
	return addressRisks(address.ViewOf(all, gateways))
}

// addressRisks are what clients of floating addresses lack. No data is at risk: these are warnings.
func addressRisks(v *address.View) (out []wire.Risk) {
	var homeless []string
	for _, a := range v.List {
		if v.Owner(a.Net.Addr()) == "" {
			homeless = append(homeless, a.Net.Addr().String())
		}
	}
	if len(homeless) > 0 {
		what := "no gateway has the floating address " + homeless[0]
		if len(homeless) > 1 {
			what += fmt.Sprintf(", nor %d more", len(homeless)-1)
		}
		out = append(out, wire.Risk{Severity: "warning", What: what, Next: "ashlar address list"})
	}
	for _, name := range v.Willing {
		if why := cmp.Or(v.Nodes[name].Failed, v.Nodes[name].Ailing); why != "" {
			out = append(out, wire.Risk{Severity: "warning", What: fmt.Sprintf("gateway %s fails a check: %s", name, why),
				Next: "floating addresses come back to it when the check succeeds"})
		}
	}
	return out
}
