package health

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

// A node that is a gateway only is in no other part of status.
func TestStatusWarnsOfGatewaysThatDoNotServe(t *testing.T) {
	var (
		serves  = admin.GatewayInfo{Gateway: admin.Gateway{Name: "n1"}, Answers: true}
		other   = admin.GatewayInfo{Gateway: admin.Gateway{Name: "n2"}, Answers: true}
		silent  = admin.GatewayInfo{Gateway: admin.Gateway{Name: "n3"}}
		drained = admin.GatewayInfo{Gateway: admin.Gateway{Name: "n4", Drained: true}, Answers: true}
	)
	for _, c := range []struct {
		all  []admin.GatewayInfo
		want string
	}{
		{nil, ""},
		{[]admin.GatewayInfo{serves}, ""},
		{[]admin.GatewayInfo{serves, other, drained}, ""},
		{[]admin.GatewayInfo{serves, other, silent}, "gateway n3 does not respond"},
		{[]admin.GatewayInfo{serves, drained}, "of 2 gateways, only n1 is in service: if it fails, iSCSI targets and floating addresses become unreachable"},
		{[]admin.GatewayInfo{silent}, "gateway n3 does not respond, no gateway is in service: iSCSI targets and floating addresses are unreachable"},
	} {
		var got []string
		for _, r := range gatewayProblems(c.all) {
			if r.Severity != "warning" || r.Next == "" {
				t.Errorf("%+v", r)
			}
			got = append(got, r.What)
		}
		if s := strings.Join(got, ", "); s != c.want {
			t.Errorf("it says %q, want %q", s, c.want)
		}
	}
}
