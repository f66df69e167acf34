package gatewaycmd

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func TestGatewayListShowsAPortalThatListensOnAllAddresses(t *testing.T) {
	var out strings.Builder
	PrintGateways(command.NewInvocation(command.Stdio{Out: &out}), []admin.GatewayInfo{{Gateway: admin.Gateway{Name: "n1", NodePortals: []string{"192.0.2.1:3260"}}}})
	if !strings.Contains(out.String(), "192.0.2.1:3260") {
		t.Errorf("the list lacks the portal:\n%s", &out)
	}
}
