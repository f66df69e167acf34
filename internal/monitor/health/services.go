package health

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// gatewayRisks are what initiators lack. No data is at risk: these are warnings.
func gatewayRisks(all []admin.GatewayInfo) (out []wire.Risk) {
	var serve []string
	for i := range all {
		switch o := &all[i]; o.State() {
		case "serves":
			serve = append(serve, o.Name)
		case "silent":
			out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskGatewaySilent, Subject: o.Name, Node: o.Name,
				What: fmt.Sprintf("gateway %s does not answer", o.Name),
				Next: "start its node; if it is no more: ashlar node remove " + o.Name})
		}
	}
	switch {
	case len(all) > 0 && len(serve) == 0:
		out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskGatewaysNone,
			What: "no gateway serves: initiators reach no target", Next: "ashlar gateway list"})
	case len(all) > 1 && len(serve) == 1:
		out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskGatewaysNoSpare,
			What: fmt.Sprintf("of %d gateways only %s serves: without it initiators reach no target", len(all), serve[0]),
			Next: "start the others, or undrain them: ashlar gateway list"})
	}
	return out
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
		out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskAddressHomeless,
			What: what, Next: "ashlar address list"})
	}
	for _, name := range v.Willing {
		if why := cmp.Or(v.Nodes[name].Failed, v.Nodes[name].Ailing); why != "" {
			out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskGatewayCheck, Subject: name, Node: name,
				What: fmt.Sprintf("gateway %s fails a check: %s", name, why),
				Next: "floating addresses come back to it when the check succeeds"})
		}
	}
	return out
}

// smbRisks are what clients of SMB lack. No data is at risk: these are warnings.
func smbRisks(st *smb.Status) (out []wire.Risk) {
	for _, o := range st.Gateways {
		if o.Problem != "" {
			out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskSMB, Subject: o.Name, Node: o.Name,
				What: fmt.Sprintf("SMB at gateway %s: %s", o.Name, o.Problem), Next: "ashlar smb status"})
		}
	}
	return out
}

// scheduleRisks warn of snapshots that are not taken. err is that of listing them.
func scheduleRisks(all []schedule.Info, err error) (out []wire.Risk) {
	if errors.Is(err, ashlar.Corrupt) {
		return []wire.Risk{{Severity: "warning", Kind: wire.RiskSchedule,
			What: "no snapshot schedule runs: " + err.Error()}}
	}
	for _, i := range all {
		if what := i.Trouble(); what != "" {
			out = append(out, wire.Risk{Severity: "warning", Kind: wire.RiskSchedule, Subject: i.Name,
				What: what, Next: "it goes on by itself when it can: ashlar snapshot schedule list " + i.Name})
		}
	}
	return out
}
