package attach

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestAReusedPIDIsAnotherProcess(t *testing.T) {
	p, _, err := findProcess(os.Getpid())
	if err != nil || !p.alive() {
		t.Fatalf("this process is %+v, %v", p, err)
	}
	for _, earlier := range []process{{p.PID, "0", p.Boot}, {p.PID, p.Started, "another boot"}} {
		if earlier.alive() {
			t.Errorf("%+v is alive", earlier)
		}
	}
}

func TestAProcessHoldsABrokenConnectionUntilItClosesIt(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p, _, err := findProcess(os.Getpid())
	must(err)
	path := filepath.Join(t.TempDir(), "s")
	server, err := net.Listen("unix", path)
	must(err)
	c, err := net.Dial("unix", path)
	must(err)
	must(server.Close())
	if !p.mayHoldSocket(path) {
		t.Error("the connection has ended with its server")
	}
	if err := c.Close(); err != nil || p.mayHoldSocket(path) {
		t.Errorf("the closed connection still counts: %v", err)
	}
}

func FuzzParseStat(f *testing.F) {
	f.Add("qemu")
	f.Add(") Z 1 (")
	f.Fuzz(func(t *testing.T, name string) {
		parseStat(name)
		command, started, err := parseStat("7 (" + name + ") S 1 7 7 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 1 0 4711 0 0\n")
		if command != name || started != "4711" || err != nil {
			t.Errorf("got %q, %q, %v", command, started, err)
		}
	})
}
