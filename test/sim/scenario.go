package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/metrics"
	"slices"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/sim/limits"
)

// Scenario is a fixed sequence of jobs for a cluster on modelled hard disks, with targets for their
// duration and their cost.
type Scenario struct {
	Name string
	// Large scenarios take too long for every change.
	Large bool
	run   func(conf Config, report io.Writer) error
}

// Scenarios lists all scenarios, the longest of each size first.
var Scenarios = []Scenario{
	{"many-chunks", false, compareSizes(300)},
	{"doubling", false, smallSite.double},
	{"lost-disk", false, smallSite.loseDisk},
	{"full-chunks", false, fullChunks(2)},
	{"site-lost-shards", true, largeSite.loseShards},
	{"site-doubling", true, largeSite.double},
	{"site-lost-disk", true, largeSite.loseDisk},
	{"more-chunks", true, compareSizes(5000)},
	{"more-full-chunks", true, fullChunks(16)},
}

// Run runs the scenario in a bubble of synctest. It writes its figures to report, and returns the
// targets that were missed.
func (s Scenario) Run(log, report io.Writer) error {
	go collectGarbage()
	return s.run(Config{Seed: 1, Masters: 3, Replicas: 2, LogBytes: 64 << 20, RepairAfter: time.Hour, Log: log}, report)
}

// collectGarbage frees memory from time to time, because a scenario allocates too much to run without
// the collector as a seed does. It collects only while all goroutines are blocked, so that their order
// does not change.
func collectGarbage() {
	const leastGarbage = 512 << 20
	heap := func() uint64 {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	for live := heap(); ; time.Sleep(100 * time.Millisecond) {
		if synctest.Wait(); heap() > live+max(live/2, leastGarbage) {
			runtime.GC()
			live = heap()
		}
	}
}

// setupLimit is the virtual time that a step of a scenario's preparation may take.
const setupLimit = 10 * time.Minute

var root = ashlar.Cred{Checked: true}

// startScenario starts a cluster with an empty volume. Its disks take no time until timeDisks is called.
func startScenario(conf Config, policy ashlar.Policy) (*run, error) {
	r := &run{c: newCluster(conf), rec: history.NewRecorder(nil)}
	// The search for deleted chunk files is paced, like the scrub, and would count as the work of a job.
	if err := errors.Join(conf.Limits.Set(), limits.Values{"chunkserver.auditDefault": int64(24 * time.Hour)}.Set()); err != nil {
		return nil, err
	}
	r.timeDisks(false)
	startAll(r.c.machines)
	ctx, cancel := context.WithTimeout(context.Background(), setupLimit)
	defer cancel()
	r.admin = r.c.newClient(0, r.rec)
	if err := r.admin.open(ctx); err != nil {
		return nil, fmt.Errorf("open a session: %w", err)
	}
	if err := eventually(setupLimit, r.redundant); err != nil {
		return nil, fmt.Errorf("start the cluster: %w", err)
	}
	if err := r.admin.conn.Do(ctx, root, &wire.SetVolume{Name: volumeName, Mode: 0o777, Policy: policy}, &r.c.volume); err != nil {
		return nil, fmt.Errorf("make the volume: %w", err)
	}
	// The automatic scrub would count as the work of a job.
	return r, r.administer(&wire.SetScrub{Off: true})
}

// timeDisks makes the disks take their time, starting with cold caches, or no time.
func (r *run) timeDisks(on bool) {
	for _, d := range r.c.hardDisks() {
		if d.model.SetInstant(!on); on {
			d.model.DropCaches()
		}
	}
}

// newObject makes an empty file, and returns a reference to its data.
func (r *run) newObject(ctx context.Context, name string) (*object.Ref, error) {
	var e wire.Entry
	if err := r.admin.conn.Do(ctx, root, &wire.Make{Parent: r.c.volume.Root, Name: name, Type: ashlar.TypeFile, Mode: 0o666, Open: true}, &e); err != nil {
		return nil, fmt.Errorf("make file %s: %w", name, err)
	}
	return &object.Ref{Object: e.Object, Owner: e.Attr.Inode, Hint: name}, nil
}

// inGroup returns a reference that stores an object in a chosen group, instead of the masters' choice.
// Only that reference finds the data.
func inGroup(ref object.Ref, g ashlar.PGID) *object.Ref {
	size := ref.Layout.ChunkSize
	ref.Layout = ashlar.Layout{ChunkSize: size, Segments: []ashlar.Segment{{StripeUnit: size, Groups: []ashlar.PGID{g}}}}
	return &ref
}

// diskOf returns the machine and the disk that the masters know by a number.
func (c *Cluster) diskOf(st *wire.Status, id uint32) (*Machine, *Disk) {
	s := st.Disks[slices.IndexFunc(st.Disks, func(d wire.DiskStatus) bool { return d.ID == id })]
	m := c.byName[s.Node]
	return m, m.disks[slices.IndexFunc(m.disks, func(d *Disk) bool { return d.path == s.Path })]
}

// breakDisk makes every transfer of a disk fail, and waits until the masters know. An idle disk may
// take a minute to notice.
func (r *run) breakDisk(st *wire.Status, id uint32, pollEvery time.Duration) error {
	_, d := r.c.diskOf(st, id)
	d.SetTrouble(Trouble{ReadErr: 1000, WriteErr: 1000, SyncErr: 1000})
	return r.awaitStatus(setupLimit, pollEvery, func(st *wire.Status) error {
		if !slices.ContainsFunc(st.Disks, func(d wire.DiskStatus) bool { return d.ID == id && d.State == "failed" }) {
			return fmt.Errorf("disk %d does not count as failed", id)
		}
		return nil
	})
}

// isRedundant is a condition for awaitStatus.
func isRedundant(st *wire.Status) error {
	if !st.Redundant {
		return fmt.Errorf("not redundant: %.300s", fmt.Sprint(st.Problems))
	}
	return nil
}

// awaitStatus polls the status until ok accepts it.
func (r *run) awaitStatus(within, pollEvery time.Duration, ok func(*wire.Status) error) error {
	for end := time.Now().Add(within); ; time.Sleep(pollEvery) {
		st, err := r.status()
		if err == nil {
			err = ok(st)
		}
		if err == nil {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("after %v: %w", within, err)
		}
	}
}

// noneDropped returns an error for the first replica that was reported as failed since the last call,
// unless it is on the given disk.
func (c *Cluster) noneDropped(except uint32) error {
	dropped := c.dropped
	c.dropped = nil
	for _, m := range dropped {
		if uint32(m.Disk) != except {
			return fmt.Errorf("the replica of group %d on disk %d was dropped: %s", m.Group, m.Disk, m.Reason)
		}
	}
	return nil
}

// missed collects the targets that a scenario has missed.
type missed []error

func (m *missed) unless(ok bool, format string, args ...any) {
	if !ok {
		*m = append(*m, fmt.Errorf(format, args...))
	}
}

func (m missed) err() error { return errors.Join(m...) }
