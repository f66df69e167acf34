package health

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/client"
)

// A node that is a gateway only is in no other part of status.
func TestStatusWarnsOfGatewaysThatDoNotServe(t *testing.T) {
	var (
		serves  = client.GatewayInfo{Gateway: client.Gateway{Name: "n1"}, Answers: true}
		other   = client.GatewayInfo{Gateway: client.Gateway{Name: "n2"}, Answers: true}
		silent  = client.GatewayInfo{Gateway: client.Gateway{Name: "n3"}}
		drained = client.GatewayInfo{Gateway: client.Gateway{Name: "n4", Drained: true}, Answers: true}
	)
	for _, c := range []struct {
		all  []client.GatewayInfo
		want string
	}{
		{nil, ""},
		{[]client.GatewayInfo{serves}, ""},
		{[]client.GatewayInfo{serves, other, drained}, ""},
		{[]client.GatewayInfo{serves, other, silent}, "gateway n3 does not answer"},
		{[]client.GatewayInfo{serves, drained}, "of 2 gateways only n1 serves: without it initiators reach no target"},
		{[]client.GatewayInfo{silent}, "gateway n3 does not answer, no gateway serves: initiators reach no target"},
	} {
		var got []string
		for _, r := range gatewayRisks(c.all) {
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
