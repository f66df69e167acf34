package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// The images of each system.
const (
	fullImage = "full" // written completely before the first workload
	thinImage = "thin" // stands for one empty image per round: thin0, thin1 and so on
	wideImage = "wide" // has one block in each chunk, so that many chunks need little space
)

// chunkMiB is the size of Ashlar's chunks and of Ceph's objects.
const chunkMiB = 4

// system is a running cluster with images. After an error, its processes end with the PID namespace.
type system interface {
	snapshot(ctx context.Context, image, name string) error
	// dropCaches evicts the images' data from the servers' memory.
	dropCaches(ctx context.Context) error
	// connect returns the arguments and the environment with which fio reaches an image.
	connect(image string, fua bool) (args, env []string)
	// flushes counts the cache flushes of the servers' devices.
	flushes() (int, error)
	// usedBytes returns the disk space of the images on all servers.
	usedBytes(ctx context.Context) (uint64, error)
	// loseServer kills the process that serves one server's device, unless it has done so before.
	loseServer(ctx context.Context) error
	stop() error
}

// workload is a row of the table.
type workload struct {
	name   string
	target float64 // as a multiple of Ceph's rate
	job    job
	// perMiB, if set, replaces the time limit with a number of requests per MiB of the image. It is for
	// workloads that get cheaper as they proceed, where a time limit would favor the faster system.
	perMiB int
	// jobOf, if set, returns the complete job of a round. It replaces job and perMiB.
	jobOf      func(o *options, round int) job
	beforeAll  func(*guest, context.Context) error
	beforeTurn func(*guest, context.Context) error
}

var (
	smallReads  = job{image: fullImage, pattern: "randread", kib: 4, depth: 32}
	smallWrites = job{image: fullImage, pattern: "randwrite", kib: 4, depth: 32}
	largeReads  = job{image: fullImage, pattern: "read", kib: 1024, depth: 8}
	largeWrites = job{image: fullImage, pattern: "write", kib: 1024, depth: 8}
)

// workloads run in this order. Snapshots come last, because they stay.
var workloads = []workload{
	{name: "read_4k_32_uncached", target: 2, job: smallReads, perMiB: 32, beforeTurn: (*guest).dropCaches},
	{name: "read_4k_32", target: 3.4, job: smallReads, beforeAll: (*guest).warmCaches},
	{name: "read_1m", target: 1.4, job: largeReads, beforeAll: (*guest).warmCaches},
	{name: "write_1m", target: 1.25, job: largeWrites},
	{name: "write_4k_1", target: 1.5, job: job{image: fullImage, pattern: "randwrite", kib: 4, depth: 1}},
	{name: "write_4k_1_flush", target: 1.4, job: job{image: fullImage, pattern: "randwrite", kib: 4, depth: 1, flush: true}},
	{name: "write_4k_32", target: 2.5, job: smallWrites},
	{name: "write_4k_32_thin", target: 1.6, job: smallWrites.on(thinImage), perMiB: 6},
	{name: "write_4k_32_wide", target: 2, job: smallWrites.on(wideImage).with("--blockalign=%dm", chunkMiB).with("--norandommap"), beforeAll: (*guest).fillWideImage},
	{name: "write_4k_32_snapshot", target: 1.7, job: smallWrites, perMiB: 6, beforeTurn: (*guest).addSnapshot},
	{name: "read_4k_32_snapshots", target: 2.5, job: smallReads, beforeAll: (*guest).stackSnapshots},
}

// guest is the client of one system.
type guest struct {
	system
	sizes           map[string]int // of the images, in MiB
	jobs            int            // run so far. The count is the seed, so all systems get the same offsets.
	snapshots       int
	snapshotsWanted int
}

func (g *guest) fill(ctx context.Context) error {
	_, err := g.run(ctx, largeWrites)
	return err
}

func (g *guest) warmCaches(ctx context.Context) error {
	_, err := g.run(ctx, largeReads)
	return err
}

// failOver loses a server. It ends with a read, which waits for all new primaries.
func (g *guest) failOver(ctx context.Context) error {
	if err := g.loseServer(ctx); err != nil {
		return err
	}
	return g.warmCaches(ctx)
}

func (g *guest) fillWideImage(ctx context.Context) error {
	j := smallWrites.on(wideImage).times(g.sizes[wideImage] / chunkMiB)
	j.pattern = fmt.Sprintf("write:%dk", chunkMiB<<10-j.kib) // skips the rest of each chunk
	_, err := g.run(ctx, j)
	return err
}

func (g *guest) addSnapshot(ctx context.Context) error {
	g.snapshots++
	return g.snapshot(ctx, fullImage, fmt.Sprint("s", g.snapshots))
}

// stackSnapshots takes the missing snapshots. After each, it changes two blocks per chunk on average.
func (g *guest) stackSnapshots(ctx context.Context) error {
	for g.snapshots < g.snapshotsWanted {
		if err := g.addSnapshot(ctx); err != nil {
			return err
		}
		if _, err := g.run(ctx, smallWrites.times(2*g.sizes[fullImage]/chunkMiB)); err != nil {
			return err
		}
	}
	return g.warmCaches(ctx)
}

// measureWorkloads starts all systems, runs the selected workloads, and stops the systems.
func (s *session) measureWorkloads(ctx context.Context, columns []string) (err error) {
	selected := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !s.wants(w.name) })
	if len(selected) == 0 {
		return nil
	}
	sizes := map[string]int{fullImage: s.mib, wideImage: s.wideGiB << 10}
	for round := range s.reps + figures.ExtraRoundsMax {
		sizes[fmt.Sprint(thinImage, round)] = s.mib
	}
	guests := map[string]*guest{}
	for _, column := range columns {
		g := &guest{sizes: sizes, snapshotsWanted: s.snapshots}
		if column == ceph {
			g.system, err = s.startCeph(ctx, sizes)
		} else {
			g.system, err = s.startAshlar(ctx, column, sizes)
		}
		if err == nil {
			err = g.fill(ctx)
		}
		if err != nil {
			return fmt.Errorf("cannot start %s: %w", column, err)
		}
		guests[column] = g
	}
	for _, w := range selected {
		s.progress(w.name)
		if err := s.measureWorkload(ctx, w, columns, guests); err != nil {
			return fmt.Errorf("cannot measure %s: %w", w.name, err)
		}
	}
	for _, g := range guests {
		err = errors.Join(err, g.stop())
	}
	return err
}

func (s *session) measureWorkload(ctx context.Context, w workload, columns []string, guests map[string]*guest) error {
	if w.beforeAll != nil {
		for _, column := range columns {
			if err := w.beforeAll(guests[column], ctx); err != nil {
				return fmt.Errorf("%s: %w", column, err)
			}
		}
	}
	j, unit := w.job.lasting(s.turn), "iops"
	if w.perMiB > 0 {
		j = w.job.times(w.perMiB * s.mib)
	}
	if j.kib == 1024 {
		unit = "MiB/s"
	}
	return s.alternate(columns, func(column string, round int) ([]figures.Figure, error) {
		if w.job.image == thinImage {
			j.image = fmt.Sprint(thinImage, round)
		}
		if w.jobOf != nil {
			j = w.jobOf(&s.options, round)
		}
		if w.beforeTurn != nil {
			if err := w.beforeTurn(guests[column], ctx); err != nil {
				return nil, err
			}
		}
		r, err := guests[column].run(ctx, j)
		return []figures.Figure{{Name: w.name, Unit: unit, Value: r.Read.IOPS + r.Write.IOPS}}, err
	})
}
