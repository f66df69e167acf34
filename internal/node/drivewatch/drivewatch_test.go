package drivewatch

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// machine is a node with the disks a and b, on the drives /dev/a and /dev/b, and its cluster.
type machine struct {
	documenttest.Memory
	t *testing.T

	mu      sync.Mutex
	disks   []chunkserver.OpenDisk
	known   []report.DiskStatus
	mounted map[string]string  // devices by directory
	smart   map[string]reading // by device; a missing one hangs
	events  []string
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, mounted: map[string]string{}, smart: map[string]reading{}}
	for i, name := range []string{"a", "b"} {
		m.disks = append(m.disks, chunkserver.OpenDisk{ID: ashlar.DiskID(i + 1), UUID: name, Path: name})
		m.known = append(m.known, report.DiskStatus{Node: "n1", UUID: name})
		m.mounted[name] = "/dev/" + name
		m.smart["/dev/"+name] = reading{Drive: report.Drive{Serial: "S" + name, SMART: report.SMARTOK}}
	}
	return m
}

func (m *machine) Status(context.Context) (*report.Status, error) {
	return &report.Status{Disks: m.known}, nil
}

func (m *machine) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// boot starts the watcher, and returns a function that stops it.
func (m *machine) boot() (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	w := &watcher{Config: Config{Node: "n1", Cluster: m, Logger: slog.New(slog.DiscardHandler)}}
	w.Disks = func() (out []chunkserver.OpenDisk) {
		m.locked(func() { out = slices.Clone(m.disks) })
		return out
	}
	w.Report = func(_ context.Context, e wire.Event) { m.locked(func() { m.events = append(m.events, e.What) }) }
	w.drivesOf = func(dir string) (out []report.Drive) {
		m.locked(func() { out = []report.Drive{{Device: m.mounted[dir], Serial: m.smart[m.mounted[dir]].Serial}} })
		return out
	}
	w.readSMART = func(ctx context.Context, d report.Drive) (report.Drive, bool) {
		var r reading
		var responds bool
		if m.locked(func() { r, responds = m.smart[d.Device] }); !responds {
			<-ctx.Done()
		}
		r.Device = d.Device
		return r.Drive, r.asleep
	}
	go w.run(ctx)
	synctest.Wait()
	return func() {
		cancel()
		synctest.Wait()
	}
}

// after applies a change to the machine, and lets the watcher see it.
func (m *machine) after(change func()) {
	m.locked(change)
	<-time.After(examineEvery + checkEvery)
	synctest.Wait()
}

func (m *machine) expect(want string) {
	m.t.Helper()
	records, err := state.ReadAll[[]report.Drive](m.t.Context(), m, wire.DrivesPrefix("n1"))
	got := ""
	for _, d := range slices.Concat(records...) {
		got += fmt.Sprintf("%s %s;", d.Serial, d.SMARTText())
	}
	if err != nil || got != want {
		m.t.Fatalf("the records are %q (%v), want %q", got, err, want)
	}
}

func TestADeadDiskKeepsItsDriveUntilItIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		stop := m.boot()
		m.expect("Sa ok;Sb ok;")
		m.after(func() { // the directory now leads to another drive, and a new drive has the old name
			m.disks[1].Failed, m.mounted["b"], m.smart["/dev/b"] = true, "/dev/a", reading{Drive: report.Drive{Serial: "new", SMART: report.SMARTOK}}
		})
		m.expect("Sa ok;Sb ok;")
		stop()

		m.disks = m.disks[:1]
		m.boot()()
		m.expect("Sa ok;Sb ok;")

		m.known = m.known[:1]
		m.boot()()
		m.expect("Sa ok;")
	})
}

func TestAStateOutlastsStandbyAndEachChangeIsOneEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		defer m.boot()()
		m.after(func() {
			m.smart["/dev/a"] = reading{report.Drive{Serial: "Sa", SMARTDetail: "standby"}, true}
			m.smart["/dev/b"] = reading{Drive: report.Drive{Serial: "Sb", SMART: report.SMARTFailing}}
		})
		m.expect("Sa ok;Sb failing;")
		_, before, _ := m.Documents(t.Context(), "")
		m.after(func() { m.smart["/dev/b"] = reading{Drive: report.Drive{SMARTDetail: "no such device"}} })
		m.expect("Sa ok;Sb failing;")
		if _, now, _ := m.Documents(t.Context(), ""); now != before {
			t.Error("a record was written although nothing has changed")
		}
		if want := []string{"SMART state failing on drive /dev/b (serial number Sb)"}; !slices.Equal(m.events, want) {
			t.Errorf("the events are %q, want %q", m.events, want)
		}
	})
}

func TestAHungDriveDoesNotDelayTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		delete(m.smart, "/dev/a")
		defer m.boot()()
		m.expect("Sb ok;")
	})
}
