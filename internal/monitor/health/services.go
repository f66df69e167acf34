package health

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stepsShown is the most alternatives that advice lists.
const stepsShown = 3

// gatewayProblems are what initiators lack. No data is at risk: these are warnings.
func gatewayProblems(all []admin.GatewayInfo) (out []wire.Problem) {
	var serve, steps []string
	for i := range all {
		switch o := &all[i]; o.State() {
		case "serves":
			serve = append(serve, o.Name)
		case "drained":
			steps = append(steps, "undrain "+o.Name+": ashlar gateway undrain "+o.Name)
		case "stopped":
			steps = append(steps, "start node "+o.Name)
		case "silent":
			steps = append(steps, "start node "+o.Name)
			out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemGatewaySilent, Subject: o.Name, Node: o.Name,
				What: fmt.Sprintf("gateway %s does not respond", o.Name),
				Next: "start the node, or check its network; if it is permanently lost, see docs/troubleshoot/problems.md#gateway_silent"})
		}
	}
	next := strings.Join(steps[:min(len(steps), stepsShown)], ", or ") + "; for the states of all gateways: ashlar gateway list"
	switch {
	case len(all) > 0 && len(serve) == 0:
		out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemGatewaysNone,
			What: "no gateway is in service: iSCSI targets and floating addresses are unreachable", Next: next})
	case len(all) > 1 && len(serve) == 1:
		out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemGatewaysNoSpare,
			What: fmt.Sprintf("of %d gateways, only %s is in service: if it fails, iSCSI targets and floating addresses become unreachable", len(all), serve[0]),
			Next: next})
	}
	return out
}

// addressProblems are what clients of floating addresses lack. No data is at risk: these are warnings.
func addressProblems(v *address.View) (out []wire.Problem) {
	var homeless []string
	for _, a := range v.List {
		if v.Owner(a.Net.Addr()) == "" {
			homeless = append(homeless, a.Net.Addr().String())
		}
	}
	if len(homeless) > 0 {
		what := "no gateway holds the floating address " + homeless[0]
		if len(homeless) > 1 {
			what += fmt.Sprintf(" (and %d more)", len(homeless)-1)
		}
		out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemAddressHomeless,
			What: what, Next: "for the reason: ashlar address list"})
	}
	for _, name := range v.Willing {
		if why := cmp.Or(v.Nodes[name].Failed, v.Nodes[name].Ailing); why != "" {
			out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemGatewayCheck, Subject: name, Node: name,
				What: fmt.Sprintf("gateway %s fails a health check: %s", name, why),
				Next: "fix the cause: the gateway can take floating addresses again when the check succeeds"})
		}
	}
	return out
}

// smbProblems are what clients of SMB lack. No data is at risk: these are warnings.
func smbProblems(st *smb.Status) (out []wire.Problem) {
	for _, o := range st.Gateways {
		if o.Problem != "" {
			out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemSMB, Subject: o.Name, Node: o.Name,
				What: fmt.Sprintf("SMB problem on gateway %s: %s", o.Name, o.Problem), Next: "for details: ashlar smb status"})
		}
	}
	return out
}

// scheduleProblems warn of snapshots that are not taken.
func scheduleProblems(all []schedule.Info) (out []wire.Problem) {
	for _, i := range all {
		next := "the schedule retries automatically"
		if i.State == "late" {
			next = "resolve any other problem, and wait for the snapshot; if the schedule is often late, add it again with --replace and a longer --every"
		} else if i.Warning != "" {
			next = "add the schedule again with --replace and a shorter --keep"
		}
		if what := i.Problem(); what != "" {
			out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemSchedule, Subject: i.Name,
				What: what, Next: next + "; for details: ashlar snapshot schedule list " + i.Name})
		}
	}
	return out
}

// corruptScheduleProblems warn of the schedules whose records cannot be decoded.
func corruptScheduleProblems(names []string) (out []wire.Problem) {
	for _, name := range names {
		name = ashlar.Printable(name)
		out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemSchedule, Subject: name,
			What: fmt.Sprintf("snapshot schedules cannot run: the configuration record of schedule %s is corrupt", name),
			Next: "remove the schedule, which keeps its snapshots, and then add it again; to remove it: ashlar snapshot schedule remove " + name})
	}
	return out
}
