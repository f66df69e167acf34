package guests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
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

	insideEnv = "ASHLAR_GUESTS_INSIDE"
)

// long says that the tests run which make test has no time for.
var long = os.Getenv("ASHLAR_GUESTS_LONG") != ""

// Inside tells whether this process is in the namespace, where tests run.
func Inside() bool { return os.Getenv(insideEnv) != "" }

// Main is what TestMain of a package calls to run its tests in a network
// namespace.
func Main(m *testing.M) int {
	if Inside() {
		if err := connect(); err != nil {
			fmt.Fprintln(os.Stderr, "guests:", err)
			return 1
		}
		return m.Run()
	}
	if err := harness.Missing(harness.Root, "/dev/net/tun", "ip", "qemu-system-x86_64", "dpkg-deb", "cpio", "xz", "mke2fs"); err != nil {
		fmt.Fprintln(os.Stderr, "guests:", err)
		return 1
	}
	_, err := image(false) // from inside no packages can be had
	if err == nil && long {
		_, err = image(true)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "guests: building the machine:", err)
		return 1
	}
	c := exec.Command("/proc/self/exe", os.Args[1:]...)
	c.Env = append(os.Environ(), insideEnv+"=1")
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	err = c.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "guests:", err)
		return 1
	}
	return 0
}

// connect makes the bridge and gives it the address of the host.
func connect() error {
	return commands(
		"link set lo up",
		"link add "+bridge+" type bridge stp_state 0 forward_delay 0",
		"address add "+Host+"/24 dev "+bridge,
		"link set "+bridge+" up")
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
	if err := commands("address " + do + " " + address + "/24 dev " + bridge); err != nil {
		t.Error(err)
	}
}

// commands runs lines of ip.
func commands(lines ...string) error {
	for _, l := range lines {
		if out, err := exec.Command("ip", strings.Fields(l)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", l, err, out)
		}
	}
	return nil
}
