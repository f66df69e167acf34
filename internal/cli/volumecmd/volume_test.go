package volumecmd

import (
	"cmp"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

func TestVolumePoliciesAreChecked(t *testing.T) {
	layout := func(flags ...string) (ashlar.Policy, error) {
		c, given := newVolumeCreateCmd(command.NewInvocation(command.Stdio{})), field.Changes{}
		if err := cmp.Or(c.ParseFlags(flags), command.ReadSettings(c, given)); err != nil {
			return ashlar.Policy{}, err
		}
		return changeLayout(ashlar.DefaultPolicy, given)
	}
	p, err := layout("--chunk-size=4MiB", "--stripe-width=8")
	if err != nil || p != (ashlar.Policy{ChunkSize: 4 << 20, StripeWidth: 8, StripeUnit: 4 << 20}) {
		t.Errorf("%+v, %v", p, err)
	}
	for _, flags := range []string{
		"--chunk-size=x", "--chunk-size=0", "--chunk-size=8GiB", "--stripe-unit=3k", "--stripe-unit=x", "--stripe-width=9", "--chunk-size=1MiB --stripe-unit=2MiB",
	} {
		if _, err := layout(strings.Fields(flags)...); exit.Status(err) != exit.Usage {
			t.Errorf("%s: %v", flags, err)
		}
	}
}
