package iscsicmd

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

func TestTheMultipathSettingsCoverEveryVendorOfATarget(t *testing.T) {
	t.Parallel()
	imported := unitInfo{LUN: admin.LUN{Source: "default/a", Vendor: "IET", Product: "VIRTUAL-DISK"}}
	conf := multipathConf(&TargetInfo{Units: []unitInfo{
		imported, imported, {LUN: admin.LUN{Source: "default/b"}}, {LUN: admin.LUN{Source: "default/c", Vendor: `A("`}},
	}})
	for text, want := range map[string]int{
		`vendor "ASHLAR"`: 1, `vendor "^IET"`: 1, `product "^VIRTUAL-DISK"`: 1, `vendor "^A.."`: 1, "prio alua": 3,
	} {
		if got := strings.Count(conf, text); got != want {
			t.Errorf("%s occurs %d times, want %d, in:\n%s", text, got, want, conf)
		}
	}
}
