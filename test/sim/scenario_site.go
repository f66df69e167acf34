package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/sim/harddisk"
	"github.com/ashlarfs/ashlar/test/sim/limits"
	"golang.org/x/sync/errgroup"
)

// The reference site has 12 nodes with 12 hard disks of 20 TB each. They are 80 % full of large files.
const (
	siteNodes, siteDisksEach = 12, 12
	siteDiskBytes            = 20e12
	siteFill                 = 0.8

	// Its targets.
	rebuildMax     = 4 * time.Hour
	rebuildSources = 12
	doublingMax    = 7 * 24 * time.Hour
	movedMax       = 1.2 // times the minimum
	// spreadMax is the largest difference in the use of two disks at which they count as balanced.
	spreadMax = 0.1
)

// bandwidthScale divides the bandwidth of repair, and of the disks for chunk data. Seeks, metadata and
// all timers keep their real durations.
const bandwidthScale = 2000

// site is a scale model of the reference site.
type site struct {
	nodes, disksEach int
	diskBytes        uint64
}

var (
	largeSite = site{siteNodes, siteDisksEach, 40 << 20}
	smallSite = site{6, 3, 20 << 20}
)

// compression is how many times faster than the reference site the model copies a full disk.
func (s site) compression() float64 { return siteDiskBytes / float64(s.diskBytes) / bandwidthScale }

// virtual converts a duration at the reference site to the model's time.
func (s site) virtual(d time.Duration) time.Duration {
	return time.Duration(float64(d) / s.compression())
}

// equivalent is the inverse of virtual.
func (s site) equivalent(d time.Duration) time.Duration {
	return time.Duration(float64(d) * s.compression()).Round(time.Minute)
}

// boot starts the empty cluster.
func (s site) boot(conf Config, chunkSize uint32) (*run, *wire.Status, error) {
	conf.Chunkservers, conf.DisksEach, conf.DiskBytes = s.nodes, s.disksEach, s.diskBytes
	conf.Limits = limits.Values{"master/meta/placement.largeDisk": int64(s.diskBytes / 2)}
	conf.HardDisk = &harddisk.Config{Cache: 8 << 20, Weight: func(name string, off int64) int64 {
		if isChunkData(name, off) || isShardData(name, off) {
			return bandwidthScale
		}
		return 1
	}}
	r, err := startScenario(conf, ashlar.Policy{ChunkSize: chunkSize, StripeWidth: 1, StripeUnit: chunkSize})
	if err != nil {
		return nil, nil, err
	}
	st, err := r.awaitCalm(setupLimit, time.Second, 10*time.Second)
	return r, st, err
}

// limitBandwidth ends the preparation.
func (r *run) limitBandwidth() error {
	err := r.administer(&wire.SetPool{Name: placement.DefaultPool, Update: true, RepairBytes: placement.RepairBytesDefault / bandwidthScale})
	r.timeDisks(true)
	r.c.takeWork()
	r.c.dropped = nil
	return err
}

// start starts the cluster, and fills all its groups equally. It returns the bytes of all replicas.
func (s site) start(conf Config, report io.Writer) (r *run, stored int64, err error) {
	r, st, err := s.boot(conf, 1<<20)
	if err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), setupLimit)
	defer cancel()
	ref, err := r.newObject(ctx, "data")
	if err != nil {
		return nil, 0, err
	}
	replicas := len(st.Groups) * conf.Replicas
	blocks := int(siteFill*float64(s.diskBytes)) * len(st.Disks) / replicas / ashlar.BlockSize
	data := bytes.Repeat(blockOf(1), blocks)
	var writers errgroup.Group
	writers.SetLimit(len(st.Disks))
	for _, g := range st.Groups {
		writers.Go(func() error {
			return r.admin.store.WriteAt(ctx, inGroup(*ref, ashlar.PGID(g.ID)), data, 0, wire.WriteSync)
		})
	}
	if err := writers.Wait(); err != nil {
		return nil, 0, fmt.Errorf("fill the groups: %w", err)
	}
	if _, err := r.awaitCalm(setupLimit, time.Second, 10*time.Second); err != nil {
		return nil, 0, err
	}
	fmt.Fprintf(report, "%d disks with %d groups of %d KiB; 1/%.0f of the data, 1/%d of the bandwidth, 1/%.0f of the time\n",
		len(st.Disks), len(st.Groups), len(data)>>10, siteDiskBytes/float64(s.diskBytes), bandwidthScale, s.compression())
	return r, int64(replicas * len(data)), r.limitBandwidth()
}

// awaitCalm waits until no group has been created or moved for the time calm, and returns the status.
func (r *run) awaitCalm(within, pollEvery, calm time.Duration) (last *wire.Status, err error) {
	busy := time.Now()
	err = r.awaitStatus(within+calm, pollEvery, func(st *wire.Status) error {
		moving := 0
		for _, g := range st.Groups {
			if g.State != "ok" {
				moving++
			}
		}
		if moving > 0 || last == nil || len(st.Groups) != len(last.Groups) || st.Synced != last.Synced {
			busy = time.Now()
		}
		r.c.logger("scenario").Info("status", "groups", len(st.Groups), "moving", moving, "synced", st.Synced)
		if last = st; time.Since(busy) < calm {
			return fmt.Errorf("replicas are still being moved: %d groups are not ok", moving)
		}
		return nil
	})
	return last, err
}

// loseDisk measures the rebuild of one disk. Its target is longer for fewer nodes, because each node has
// its own limit of bandwidth.
func (s site) loseDisk(conf Config, report io.Writer) error {
	r, _, err := s.start(conf, report)
	if err != nil {
		return err
	}
	st, err := r.status()
	if err != nil {
		return err
	}
	limit := rebuildMax * (siteNodes - 1) / time.Duration(s.nodes-1)
	lost := st.Disks[len(st.Disks)/2].ID
	if err := r.breakDisk(st, lost, time.Second); err != nil {
		return err
	}
	began := time.Now()
	if err := r.awaitStatus(3*s.virtual(limit), time.Second, isRedundant); err != nil {
		return err
	}
	took, w := s.equivalent(time.Since(began)), r.c.takeWork()
	partners := r.c.partners(st, lost) // other disks may have been read for a move
	sources := len(slices.DeleteFunc(w.sources, func(d *Disk) bool { return !partners[d] }))
	fmt.Fprintf(report, "a lost disk is read from %d disks, and rebuilt in the equivalent of %v\n", sources, took)
	miss := missed{r.c.noneDropped(lost)}
	miss.unless(sources >= rebuildSources, "the rebuild read from %d disks, which is fewer than %d", sources, rebuildSources)
	miss.unless(took <= limit, "the rebuild took the equivalent of %v, which is more than %v", took, limit)
	return miss.err()
}

// partners returns the other disks that share a group with a disk.
func (c *Cluster) partners(st *wire.Status, id uint32) map[*Disk]bool {
	out := map[*Disk]bool{}
	for _, g := range st.Groups {
		if !slices.ContainsFunc(g.Members, func(m wire.MemberStatus) bool { return m.Disk == id }) {
			continue
		}
		for _, m := range g.Members {
			if m.Disk != id {
				_, d := c.diskOf(st, m.Disk)
				out[d] = true
			}
		}
	}
	return out
}

// double measures the rebalancing after as many nodes again were added. Its target is shorter for fewer
// disks in a node, which share the node's limit of bandwidth.
func (s site) double(conf Config, report io.Writer) error {
	r, stored, err := s.start(conf, report)
	if err != nil {
		return err
	}
	for range s.nodes {
		m := r.c.addMachine()
		err = errors.Join(err, m.insertDisk("/data"))
		for range s.disksEach {
			err = errors.Join(err, m.insertDisk(r.c.newPath()))
		}
	}
	if err != nil {
		return err
	}
	r.c.countRoles()
	startAll(r.c.machines)
	limit, began := doublingMax*time.Duration(s.disksEach)/siteDisksEach, time.Now()
	pollEvery := s.virtual(limit) / 100
	err = r.awaitStatus(2*s.virtual(limit), pollEvery, func(st *wire.Status) error {
		r.c.logger("scenario").Info("rebalancing", "spread", spread(st), "synced", st.Synced)
		if len(st.Disks) < 2*s.nodes*s.disksEach || spread(st) > spreadMax {
			return fmt.Errorf("the use of the %d disks still differs by %.0f points", len(st.Disks), 100*spread(st))
		}
		return nil
	})
	if err != nil {
		return err
	}
	level := s.equivalent(time.Since(began))
	fmt.Fprintf(report, "after doubling, the disks are level in the equivalent of %.1f days\n", level.Hours()/24)

	// The remaining moves are not urgent, and run a few at a time.
	const calm = 30 * time.Second
	st, err := r.awaitCalm(2*s.virtual(limit), pollEvery, calm)
	if err != nil {
		return err
	}
	moved := float64(r.c.takeWork().dataWritten) / float64(stored/2)
	fmt.Fprintf(report, "the moves end after %.1f days, at %.2f times the minimum and a difference in use of %.0f points\n",
		s.equivalent(time.Since(began)-calm).Hours()/24, moved, 100*spread(st))
	miss := missed{r.c.noneDropped(0)}
	miss.unless(level <= limit, "levelling the disks took the equivalent of %v, which is more than %v", level, limit)
	miss.unless(moved <= movedMax, "the rebalancing moved %.2f times the minimum, which is more than %v", moved, movedMax)
	miss.unless(spread(st) <= spreadMax, "in the end, the use of the disks differs by %.0f points", 100*spread(st))
	return miss.err()
}

// spread returns the difference in use between the fullest and the emptiest disk, as a fraction.
func spread(st *wire.Status) float64 {
	least, most := 1.0, 0.0
	for _, d := range st.Disks {
		free := float64(d.Free) / float64(max(d.Total, 1))
		least, most = min(least, free), max(most, free)
	}
	return most - least
}
