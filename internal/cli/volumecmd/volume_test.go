package volumecmd

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
)

func TestVolumePoliciesAreChecked(t *testing.T) {
	p, err := (&volumeOptions{chunk: "4MiB", width: 8}).apply(ashlar.DefaultPolicy)
	if err != nil || p != (ashlar.Policy{ChunkSize: 4 << 20, StripeWidth: 8, StripeUnit: 4 << 20}) {
		t.Errorf("%+v, %v", p, err)
	}
	for _, o := range []volumeOptions{{chunk: "x"}, {chunk: "8GiB"}, {unit: "3k"}, {unit: "x"}, {width: 9}, {chunk: "1MiB", unit: "2MiB"}} {
		if _, err := o.apply(ashlar.DefaultPolicy); exit.Status(err) != exit.Usage {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
