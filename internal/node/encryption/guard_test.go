package encryption

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fixture is a machine with a plain root, and with a LUKS device that can be mounted anywhere.
type fixture struct {
	Machine
	t    *testing.T
	conf *config.Serve
}

func newFixture(t *testing.T) *fixture {
	root := t.TempDir()
	f := &fixture{Machine{root, filepath.Join(root, "notes")}, t, &config.Serve{Data: t.TempDir(), SecretFile: "/run/secret"}}
	f.write("sys/dev/block/8:1/size", "1")
	f.write("sys/dev/block/253:0/dm/uuid", "CRYPT-LUKS2-0123-a\n")
	f.mount()
	return f
}

func (f *fixture) write(name, text string) {
	file := filepath.Join(f.root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
		f.t.Fatal(err)
	}
}

// mount replaces the mounts of the LUKS device.
func (f *fixture) mount(dirs ...string) {
	table := "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:5 / /run rw - tmpfs run rw\n"
	for _, dir := range dirs {
		table += "3 1 253:0 / " + dir + " rw - xfs /dev/mapper/a rw\n"
	}
	f.write("proc/self/mountinfo", table)
}

func (f *fixture) guard() *Guard {
	return NewGuard(f.Machine, func() *config.Serve { return f.conf }, slog.New(slog.DiscardHandler))
}

func (f *fixture) require() {
	if err := storeSettings(f.conf.Data, wire.EncryptionSettings{Required: true}); err != nil {
		f.t.Fatal(err)
	}
}

// waits starts a wait that must block for a reason, and must end after release.
func (f *fixture) waits(reason string, wait func(report func(error)) error, release func()) {
	f.t.Helper()
	reports, done := make(chan error, 100), make(chan error, 1)
	go func() { done <- wait(func(err error) { reports <- err }) }()
	select {
	case err := <-done:
		f.t.Fatalf("the node does not wait: %v", err)
	case <-time.After(10*retryEvery + retryEvery/2):
	}
	if err := <-reports; !strings.Contains(err.Error(), reason) || len(reports) > 0 {
		f.t.Errorf("got %v and %d more reports, want %q", err, len(reports), reason)
	}
	release()
	select {
	case err := <-done:
		if err != nil {
			f.t.Error(err)
		}
	case <-time.After(retryEvery):
		f.t.Fatal("the node still waits")
	}
}

func TestANodeWaitsForADataDirectoryThatWasEncrypted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.mount(f.conf.Data)
		f.guard()
		f.mount()
		f.waits("noted in "+f.notes, func(report func(error)) error {
			return f.AwaitUnlocked(t.Context(), report, func() []string { return []string{f.conf.Data} })
		}, func() { f.mount(f.conf.Data) })
	})
}

func TestADiskIsRefusedIfItIsLockedOrLacksTheRequiredEncryption(t *testing.T) {
	f := newFixture(t)
	check := func(dir, want string) {
		t.Helper()
		if err := f.guard().Check(dir); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", dir, err, want)
		}
	}
	f.mount("/srv/a")
	check("/srv/a/disk", "")
	check("/srv/b", "")
	f.require()
	check("/srv/a/disk", "")
	check("/srv/b", "is plain")
	check("/run/b", "is unknown")
	if err := os.WriteFile(settingsFile(f.conf.Data), []byte("{"), 0o644); err != nil {
		t.Fatal(err)
	}
	check("/srv/b", "is plain")
	if err := storeSettings(f.conf.Data, wire.EncryptionSettings{}); err != nil {
		t.Fatal(err)
	}
	f.mount()
	check("/srv/a/disk", "is locked")
	if err := os.Remove(f.noteOf("/srv/a")); err != nil {
		t.Fatal(err)
	}
	check("/srv/a/disk", "")
}

func TestANewNodeWaitsUntilTheLeaderDropsTheRequirement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var off atomic.Bool
		f.waits("the data directory", func(report func(error)) error {
			return f.guard().AwaitRequirement(t.Context(), report, func(context.Context) (wire.EncryptionSettings, error) {
				return wire.EncryptionSettings{Required: !off.Load()}, nil
			})
		}, func() { off.Store(true) })
	})
}

func TestANodeKnowsTheRequirementWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.mount(f.conf.Data)
		f.require()
		f.write("proc/swaps", "/swapfile file 1 0 -2\n")
		f.waits("the swap space /swapfile is not encrypted", func(report func(error)) error {
			return f.guard().AwaitRequirement(t.Context(), report, func(context.Context) (wire.EncryptionSettings, error) {
				return wire.EncryptionSettings{}, errors.New("no leader")
			})
		}, func() { f.write("proc/swaps", "") })
	})
}
