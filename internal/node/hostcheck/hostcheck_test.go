package hostcheck

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// expect checks that a finding matches a pattern, and that all findings name a next step.
func expect(t *testing.T, found []Finding, pattern string) {
	t.Helper()
	text := ""
	for _, f := range found {
		text += fmt.Sprintf("%s: %s\n", f.Level, f.What)
		if (f.Level == OK) != (f.Next == "") {
			t.Errorf("%+v has the wrong next step", f)
		}
	}
	if !regexp.MustCompile("(?m)" + pattern).MatchString(text) {
		t.Errorf("no finding matches %q:\n%s", pattern, text)
	}
}

func TestACheckThatHangsBecomesAFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		expect(t, Run(t.Context(), []Check{
			{"a", "/srv/a", func(context.Context, *Findings) { <-hung }},
			{"b", "/srv/b", func(_ context.Context, f *Findings) { f.OKf("fine") }},
		}), `^error: cannot check /srv/a: no response within 10s\nok: fine$`)
	})
}

func TestAPortConflictNamesTheProgram(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, number, _ := net.SplitHostPort(ln.Addr().String())
	inUse := fmt.Sprintf(`^error: the cluster port .* is in use by .* \(process %d\)`, os.Getpid())
	for host, want := range map[string]string{"127.0.0.1": inUse, "": inUse, "0.0.0.0": inUse, "127.0.0.2": `^ok: .* is free`} {
		h := Host{Node: &config.Serve{Listen: net.JoinHostPort(host, number)}, New: true}
		expect(t, Run(t.Context(), h.portChecks()), want)
	}
}

func TestASharedSocketBelongsToTheParentProcess(t *testing.T) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	socket, err := ln.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	child := exec.Command("cat")
	child.ExtraFiles = []*os.File{socket}
	input, err := child.StdinPipe()
	if err := errors.Join(err, child.Start()); err != nil {
		t.Fatal(err)
	}
	h := Host{Node: &config.Serve{Listen: ln.Addr().String()}}
	expect(t, Run(t.Context(), h.portChecks()), fmt.Sprintf(`is open in .* \(process %d\)`, os.Getpid()))
	if err := errors.Join(input.Close(), child.Wait()); err != nil {
		t.Error(err)
	}
}

func TestUnsuitableDirectoriesAreFound(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	node := &config.Serve{Data: dir + "/new/data", Disks: []config.Disk{{Path: dir}, {Path: dir + "/."}, {Path: dir + "/typo"}, {Path: file}, {Path: "/"}}}
	found := Run(t.Context(), Host{Node: node}.directoryChecks())
	for _, want := range []string{
		`^error: the data directory .* does not exist`, `^error: the disk directory .*/typo does not exist`, `^error: .*/file is not a directory`,
		`^warning: the disk directory / is on the root file system`, `^warning: .* are on the same file system`,
	} {
		expect(t, found, want)
	}
	for want, m := range map[string]drive.Mount{
		`^error: .* loses its contents`: {Type: "tmpfs"}, `^warning: .* nfs4, on which Ashlar is not tested`: {Type: "nfs4"},
		`^warning: .* without write barriers`: {Type: "ext4", Options: []string{"rw", "nobarrier"}}, `\Awarning: .* is under /usr/`: {Type: "xfs"},
	} {
		var f Findings
		directory{path: "/usr/local/disk"}.judgeMount(&f, m)
		expect(t, f, want)
	}
}

func TestKernelVersionsAreComparedAsNumbers(t *testing.T) {
	for release, want := range map[string]string{"4.18.0-553.el8": "^warning", "5.14.0": "^note: .* tested", "6.1.0-28-amd64": "^note: .* mmap", "6.12.1": "^ok", "10.0": "^ok"} {
		var f Findings
		Host{Node: &config.Serve{}}.judgeKernel(&f, release)
		expect(t, f, want)
	}
}

const hostsFile = "127.0.0.1 localhost\n# 10.0.0.1 m1\n127.0.1.1\tm1.example.com M1 # by the installer\r\n10.0.0.2 m2\n"

func TestOnlyANameThatHidesALoopbackAddressIsAMistake(t *testing.T) {
	for name, want := range map[string]bool{"m1": true, "m2": false, "localhost": false, "unknown": false} {
		if got := LoopbackByMistake(name, lookUpInHosts(hostsFile, name)); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	if LoopbackByMistake("127.0.1.1", netip.MustParseAddr("127.0.1.1")) {
		t.Error("an explicit loopback address is taken for a mistake")
	}
}

func FuzzTablesOfTheSystemYieldOnlyValidAddresses(f *testing.F) {
	f.Add(hostsFile)
	f.Add("   0: 0100007F:251C 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1\n")
	f.Fuzz(func(t *testing.T, text string) {
		lookUpInHosts(text, "m1")
		for _, l := range parseListeners(text) {
			if !l.addr.IsValid() {
				t.Errorf("got %+v", l)
			}
		}
	})
}
