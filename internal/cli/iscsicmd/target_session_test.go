package iscsicmd

import (
	"bytes"
	"regexp"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/report"
)

// A host with multipath has a session at each gateway: they are told apart by their portals.
func TestSessionsAreShownWithTheirPortals(t *testing.T) {
	var out bytes.Buffer
	var in []report.TargetSession
	for i, to := range []string{"10.0.0.1:3260", "10.0.0.2:3260"} {
		in = append(in, report.TargetSession{ID: uint16(i + 1), Target: "iqn.t", Initiator: "iqn.i", Connections: []report.TargetConnection{{From: "10.0.0.9:4711", To: to}}})
	}
	inv := command.NewInvocation(command.Stdio{})
	inv.Out = &out
	PrintSessions(inv, in)
	if !regexp.MustCompile(`(?m)^ *1 .*10\.0\.0\.9:4711 .* 10\.0\.0\.1:3260 *\n *2 .* 10\.0\.0\.2:3260 *$`).MatchString(out.String()) {
		t.Errorf("it shows\n%s", &out)
	}
}
