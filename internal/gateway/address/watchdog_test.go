package address

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

// TestMain lets the test binary act as the watchdog, as every program must that starts one.
func TestMain(m *testing.M) {
	if IsWatchdog() {
		if RunWatchdog() != nil {
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// nowhere is an address on an interface that no machine has.
var nowhere = admin.Address{Net: netip.MustParsePrefix("192.0.2.1/24"), Interface: "nowhere0"}

// One watchdog serves all addresses, and it ends with the pipe.
func TestTheWatchdogEndsWithTheWatchedProcess(t *testing.T) {
	var w watchdog
	if err := w.tell(&nowhere, true); err != nil {
		t.Fatal(err)
	}
	process := w.cmd.Process.Pid
	other := nowhere
	other.Net = netip.MustParsePrefix("192.0.2.2/24")
	if err := w.tell(&other, true); err != nil || w.cmd.Process.Pid != process {
		t.Errorf("a second address has another watchdog: %v", err)
	}
	if err := w.stop(); err != nil { // which waits for its end
		t.Error(err)
	}
}

// A watchdog starts no other watchdog, because that would never end.
func TestAWatchdogStartsNoOther(t *testing.T) {
	t.Setenv(watchdogEnv, "1")
	var w watchdog
	if err := w.tell(&nowhere, true); !errors.Is(err, errWatchdog) || w.cmd != nil {
		t.Errorf("it has started one: %v", err)
	}
}
