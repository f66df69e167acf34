package address

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/program"
)

// writeProgram writes a program of the administrator's.
func writeProgram(t *testing.T, dir, name, text string, mode os.FileMode) string {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte("#!/bin/sh\n"+text+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(file, mode); err != nil { // whatever the umask is
		t.Fatal(err)
	}
	return file
}

// Who can change where a link leads to could have any program run.
func TestNoProgramIsALink(t *testing.T) {
	dir := t.TempDir()
	checks := filepath.Join(dir, checksDir)
	writeProgram(t, checks, "own", "exit 0", 0o755)
	if err := os.Symlink(writeProgram(t, filepath.Join(dir, "theirs"), "http", "exit 0", 0o755), filepath.Join(checks, "http")); err != nil {
		t.Fatal(err)
	}
	all, err := program.List(checks)
	if len(all) != 1 || err == nil || !strings.Contains(err.Error(), "symbolic link") {
		t.Errorf("%v are run: %v", all, err)
	}
	link := filepath.Join(dir, hooksDir)
	if err := os.Symlink(filepath.Join(dir, "theirs"), link); err != nil {
		t.Fatal(err)
	}
	if _, err := program.List(link); err == nil {
		t.Error("what is in a directory that is a link is run")
	}
}

// A program has succeeded when it says so, whatever it leaves running with its output.
func TestAProgramMayLeaveOthersRunning(t *testing.T) {
	if err := program.Run(t.Context(), programMax, nil, writeProgram(t, t.TempDir(), "starts", "sleep 3 &", 0o755)); err != nil {
		t.Error(err)
	}
}

func TestChecksRunWhileThereAreAddresses(t *testing.T) {
	dir := filepath.Join(t.TempDir(), checksDir)
	writeProgram(t, dir, "theirs", "exit 0", 0o777) // fails at once
	for _, needed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			c := checks{dir: dir}
			go c.run(ctx, func() bool { return needed }, func() <-chan struct{} { return nil })
			synctest.Wait()
			if why := c.failed(); (why != "") != needed {
				t.Errorf("needed %v: it says %q", needed, why)
			}
			cancel()
		})
	}
}

// A gateway that starts knows of no address at first. Others give it some after 5 s.
func TestAGatewayThatStartsBrokenSaysSoAtOnce(t *testing.T) {
	dir := t.TempDir()
	writeProgram(t, filepath.Join(dir, checksDir), "http", "exit 7", 0o755)
	synctest.Test(t, func(t *testing.T) {
		n := &node{masters: new(masters), name: "n1"}
		s := Start(Config{
			Name: n.name, Cluster: n, Logger: slog.New(slog.DiscardHandler), Machine: n, Dir: dir,
			Gateways: func() (willing, stable []string, ok bool) { return nil, nil, false },
			Services: map[string]Check{"NFS": func(context.Context) error { return errCut }},
		})
		synctest.Wait()
		if err := n.PutDocuments(t.Context(), ashlar.Document{Name: "address/192.0.2.1", Value: []byte(`{"address":"192.0.2.1/24"}`)}); err != nil {
			t.Error(err)
		}
		clock.Sleep(t.Context(), clock.Real, time.Duration(serviceTiming.fall)*serviceTiming.interval)
		if s.checks.failed() == "" || s.services.failed() == "" {
			t.Errorf("its programs say %q, its services %q", s.checks.failed(), s.services.failed())
		}
		if err := s.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// An address that is to be elsewhere while a program is told of it was not refused.
func TestATakeThatIsEndedBarsNobody(t *testing.T) {
	dir := t.TempDir()
	told := filepath.Join(dir, "told")
	if err := syscall.Mkfifo(told, 0o600); err != nil {
		t.Fatal(err)
	}
	s := &Service{
		conf: Config{Name: "n1", Logger: slog.New(slog.DiscardHandler)}, machine: new(fakeMachine),
		hooks: filepath.Join(dir, hooksDir), refused: map[netip.Addr]refusal{}, changed: make(chan struct{}),
	}
	writeProgram(t, s.hooks, "slow", "[ $1 = take ] || exit 0; echo >"+told+"; exec sleep 60", 0o755)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		(&candidate{Service: s, a: nowhere}).have(ctx, fakeLock{new(fakeCluster), make(chan struct{})})
	}()
	if _, err := os.ReadFile(told); err != nil { // returns when the program was told
		t.Error(err)
	}
	cancel()
	<-done
	if len(s.refused) > 0 {
		t.Errorf("it is left to others: %v", s.refused)
	}
}

func TestProgramsAreToldOfAddresses(t *testing.T) {
	dir := t.TempDir()
	told := filepath.Join(dir, "told")
	s := &Service{conf: Config{Name: "n1"}, hooks: filepath.Join(dir, hooksDir)}
	writeProgram(t, s.hooks, "10-first", "echo 1 $* >>"+told, 0o755)
	writeProgram(t, s.hooks, "20-second", "echo 2 $* >>"+told+"; [ $1 = release ]", 0o755)
	writeProgram(t, s.hooks, "30-third", "echo 3 $* >>"+told, 0o755)
	if err := s.hook(t.Context(), "take", &nowhere); err == nil || !strings.Contains(err.Error(), "20-second") {
		t.Errorf("a program refuses the address: %v", err)
	}
	if err := s.hook(t.Context(), "release", &nowhere); err != nil {
		t.Error(err)
	}
	b, err := os.ReadFile(told)
	args := " 192.0.2.1/24 nowhere0 n1\n"
	if want := "1 take" + args + "2 take" + args + "1 release" + args + "2 release" + args + "3 release" + args; err != nil || string(b) != want {
		t.Errorf("they were told\n%s, want\n%s", b, want)
	}
}
