package health

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

func TestS3ProblemsComeFromRunningGateways(t *testing.T) {
	up := []admin.GatewayInfo{{Gateway: admin.Gateway{Name: "n1"}, Answers: true}}
	silent := []admin.GatewayInfo{{Gateway: admin.Gateway{Name: "n1"}}}
	urls := []string{"http://n1:9000"}
	for name, c := range map[string]struct {
		hasBuckets bool
		gateways   []admin.GatewayInfo
		report     state.S3Gateway
		want       []string
	}{
		"unused":             {false, up, state.S3Gateway{}, nil},
		"healthy":            {true, up, state.S3Gateway{Endpoints: urls}, nil},
		"port in use":        {true, up, state.S3Gateway{Problem: "in use"}, []string{"s3 n1"}},
		"lifecycle":          {true, up, state.S3Gateway{Endpoints: urls, Lifecycle: "failed"}, []string{"s3_lifecycle n1"}},
		"turned off":         {true, up, state.S3Gateway{}, []string{"s3 "}},
		"no gateways":        {true, []admin.GatewayInfo{}, state.S3Gateway{}, []string{"s3 "}},
		"unknown gateways":   {true, nil, state.S3Gateway{}, nil},
		"out-of-date report": {true, silent, state.S3Gateway{Problem: "in use"}, nil},
	} {
		var got []string
		for _, r := range s3Problems(c.hasBuckets, c.gateways, map[string]state.S3Gateway{"n1": c.report}) {
			got = append(got, r.Kind+" "+r.Subject)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
