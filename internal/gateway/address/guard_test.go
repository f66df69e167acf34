package address

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

// TestMain lets the test binary be the guard, as every program must that starts one.
func TestMain(m *testing.M) {
	if IsGuard() {
		if RunGuard() != nil {
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// nowhere is an address on an interface that no machine has.
var nowhere = admin.Address{Net: netip.MustParsePrefix("192.0.2.1/24"), Interface: "nowhere0"}

// There is one guard for all addresses, and it ends with the pipe.
func TestTheGuardEndsWithWhomItGuards(t *testing.T) {
	var g guard
	if err := g.tell(&nowhere, true); err != nil {
		t.Fatal(err)
	}
	process := g.cmd.Process.Pid
	other := nowhere
	other.Net = netip.MustParsePrefix("192.0.2.2/24")
	if err := g.tell(&other, true); err != nil || g.cmd.Process.Pid != process {
		t.Errorf("a second address has another guard: %v", err)
	}
	if err := g.stop(); err != nil { // which waits for its end
		t.Error(err)
	}
}

// A guard starts no other, whatever program it is: they would be without end.
func TestAGuardStartsNoOther(t *testing.T) {
	t.Setenv(guardEnv, "1")
	var g guard
	if err := g.tell(&nowhere, true); !errors.Is(err, errGuard) || g.cmd != nil {
		t.Errorf("it has started one: %v", err)
	}
}
