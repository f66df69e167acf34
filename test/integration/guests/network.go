package guests

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	network = "10.97.0."
	// Host is the address of the test itself, and of every server that it starts
	// without another address.
	Host = network + "1"
	// bridge is what guests are connected to.
	bridge = "guests0"
)

// Bridge connects the guests. A test can connect its own hosts to it.
var Bridge = harness.Bridge{Name: bridge}

// long says that the tests run which make test has no time for.
var long = os.Getenv("ASHLAR_GUESTS_LONG") != ""

// Main runs the tests in a network namespace that has the bridge, and returns the exit status.
func Main(m *testing.M) int {
	status, err := runIsolated(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "guests:", err)
		return 1
	}
	return status
}

func runIsolated(m *testing.M) (status int, err error) {
	inside, err := harness.Isolated()
	if err != nil {
		return 0, err
	}
	if inside {
		if err := Bridge.Create("stp_state 0 forward_delay 0", Host+"/24"); err != nil {
			return 0, err
		}
		return m.Run(), nil
	}
	if err := harness.Missing(harness.Root, "/dev/net/tun", "ip", "qemu-system-x86_64", "dpkg-deb", "cpio", "xz", "mke2fs"); err != nil {
		return 0, err
	}
	// Building an image downloads packages, which is impossible in the new namespace.
	_, err = Image(Options{})
	if err == nil && long {
		_, err = Image(Options{Newer: true})
	}
	if err != nil {
		return 0, fmt.Errorf("cannot build the guest image: %w", err)
	}
	return harness.ExitStatus(harness.Isolate(context.Background(), os.Args[1:]...).Run())
}

// Address gives the host one more address until the test ends, for a server that
// can be cut off alone.
func Address(t testing.TB, last int) string {
	t.Helper()
	a := fmt.Sprint(network, last)
	Reach(t, a, true)
	t.Cleanup(func() { Reach(t, a, false) })
	return a
}

// Reach takes an address of Address away, so that whoever is there falls silent
// towards guests, or brings it back.
func Reach(t testing.TB, address string, there bool) {
	t.Helper()
	do := map[bool]string{true: "add", false: "del"}[there]
	if err := harness.ExecLines("ip address " + do + " " + address + "/24 dev " + bridge); err != nil {
		t.Error(err)
	}
}
