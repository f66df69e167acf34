//go:build integration

package migration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	handoverTarget = 200 * time.Millisecond
	restartTarget  = 5 * time.Second
)

// takeovers returns how long the host's server has needed each time that it became the owner.
func (h *host) takeovers() (times []time.Duration) {
	log, err := os.ReadFile(h.Log)
	h.Check(err)
	for _, m := range regexp.MustCompile(`took ownership.* after=(\S+)`).FindAllSubmatch(log, -1) {
		d, err := time.ParseDuration(string(m[1]))
		h.Check(err)
		times = append(times, d)
	}
	return times
}

func TestAGuestMigratesFiftyTimes(t *testing.T) {
	f, from, to := twoHosts(t)
	source := from.boot()
	source.progresses(ring)
	for n := range 50 {
		destination := to.startDestination()
		if n%10 == 0 { // the destination has opened the image before its data moves to a new layer
			f.Ashlar("image", "snapshot", "create", fmt.Sprint("vm@s", n))
			source.progresses(2)
		}
		source.qmp("migrate", "uri", destination.incoming)
		destination.progresses(5) // the source is still connected, so its server must hand the image over
		source.stop(syscall.SIGTERM)
		source.progresses(0)
		source, from, to = destination, to, from
	}
	source.progresses(ring)
	times := slices.Sorted(slices.Values(append(from.takeovers()[1:], to.takeovers()...)))
	median, longest := times[len(times)/2], times[len(times)-1]
	t.Logf("%d handovers: median %v, longest %v", len(times), median, longest)
	if len(times) < 50 || median > handoverTarget {
		t.Errorf("want 50 handovers within %v each: %v", handoverTarget, times)
	}
	harness.WarnIfSlow(t, "the longest handover", longest, handoverTarget)
}

func TestACanceledMigrationLeavesTheSourceTheOwner(t *testing.T) {
	_, a, b := twoHosts(t)
	source, destination := a.boot(), b.startDestination()
	source.qmp("migrate-set-parameters", "max-bandwidth", 1000)
	source.qmp("migrate", "uri", destination.incoming)
	source.awaitMigration("active")
	source.qmp("migrate_cancel")
	source.awaitMigration("cancelled")
	source.progresses(5)

	// libvirt can still give up after the transfer, until it resumes the destination.
	destination = b.startDestination("-S")
	source.qmp("migrate-set-parameters", "max-bandwidth", 1<<30)
	source.qmp("migrate", "uri", destination.incoming)
	source.awaitMigration("completed")
	destination.awaitMigration("completed")
	destination.stop(syscall.SIGTERM)
	source.qmp("cont")
	source.progresses(ring)
	if a.awaitOwner(true); len(b.takeovers()) != 0 {
		t.Error("the destination has owned the image")
	}
}

func contents(f *harness.Fixture) string {
	file := filepath.Join(f.T.TempDir(), "raw")
	f.Ashlar("image", "export", "vm", file)
	data, err := os.ReadFile(file)
	f.Check(err)
	return string(data)
}

func TestAGuestStaysFencedAfterAFailover(t *testing.T) {
	f, a, b := twoHosts(t)
	for name, start := range map[string]func() *vm{
		"while the old server hangs": func() *vm {
			f.Check(syscall.Kill(a.PID, syscall.SIGSTOP))
			defer syscall.Kill(a.PID, syscall.SIGCONT)
			return b.boot()
		},
		"while the old server is dead": func() *vm {
			a.killServer()
			defer a.attach()
			return b.boot()
		},
	} {
		t.Log("the second guest starts", name)
		older := a.boot()
		newer := start()
		older.fails()
		newer.progresses(2 * ring)
		newer.stop(syscall.SIGTERM) // the image has no owner now
		data, writes := contents(f), older.count('.')
		older.fails()
		a.awaitListed("fenced")
		a.image("detach", "vm", "--force")
		a.attach()
		older.fails()
		if older.count('.') != writes || older.count('X') != 0 || contents(f) != data {
			t.Fatal("the older guest has used the image after the takeover")
		}
		older.stop(syscall.SIGKILL)
	}
}

func TestAGuestOutlivesItsServerAndItsSession(t *testing.T) {
	f, a, b := twoHosts(t)
	v := a.boot()
	for name, restart := range map[string]func(){
		"a restart": func() { a.image("reattach") },
		"a crash":   func() { a.killServer(); a.attach() },
	} {
		pause := v.pauseDuring(restart)
		if t.Logf("%s pauses the guest for %v", name, pause); pause > 2*restartTarget {
			t.Errorf("want at most %v", restartTarget)
		}
		harness.WarnIfSlow(t, name, pause, restartTarget)
	}

	destination := b.startDestination()
	f.Ashlar("image", "rename", "vm", "renamed")
	a.image("reattach")
	v.progresses(5)
	f.Ashlar("image", "rename", "renamed", "vm")
	a.attach()
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		f.Check(syscall.Kill(b.PID, signal))
		f.Check(syscall.Kill(a.PID, signal))
		a.awaitOwner(signal == syscall.SIGCONT)
	}
	v.progresses(5)
	f.Dev("kill", f.Leader())
	v.qmp("migrate", "uri", destination.incoming)
	destination.progresses(ring)
	v.progresses(0)
}

func TestTheDiskOfARunningGuestGrows(t *testing.T) {
	f, a, _ := twoHosts(t)
	idle := a.startQEMU("-device", "ide-cd,bus=ide.1,bootindex=0", "-boot", "strict=on") // it finds no CD, and halts
	busy := a.boot()
	f.Ashlar("image", "resize", "vm", "1GiB")
	a.image("reattach", "vm")
	for _, v := range []*vm{idle, busy} {
		v.qmp("stop") // its flush makes even an idle QEMU reconnect
		v.qmp("cont")
		v.qmp("block_resize", "device", "disk", "size", 1<<30)
		if disks := v.qmp("query-block"); !strings.Contains(disks, `"virtual-size": 1073741824`) {
			t.Error(disks)
		}
	}
	busy.progresses(ring)
}
