package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Targets of the jobs.
const (
	// clientWaitMax is the longest time that a job may hold up a request of a client.
	clientWaitMax = time.Second
	// restartOpensMax bounds the chunks that a restart without changes opens on a disk.
	restartOpensMax = 100
	// rebuildRateMin is the rate at which each of 64 disks must copy to rebuild a disk of the reference
	// site in time, in bytes per second.
	rebuildRateMin = siteFill * siteDiskBytes / placement.GroupsPerLargeDisk / float64(rebuildMax/time.Second)
	// For ten times the chunks, the counts of a job may rise by one of these factors.
	linearGrowth, constantGrowth = 12, 1.5
	// Smaller counts are raised to these. They are dominated by heartbeats and by fixed costs, such as
	// opening the tables of a catalog and their mirror, which only disks with many chunks have.
	callsNoise, bytesNoise = 1200, 320 << 10
)

// probePause is the time between two requests of a client that works during a job.
const probePause = 500 * time.Millisecond

// cost is the result of a job.
type cost struct {
	work
	took  time.Duration
	waits [bothFiles]time.Duration // the longest of each probe
}

// probe is a request that a client repeats during a job.
type probe struct {
	name string
	do   func(*bench) error
}

var probes = [bothFiles]probe{
	{"read of another file", func(b *bench) error {
		return b.admin.store.ReadAt(b.ctx, b.other, make([]byte, ashlar.BlockSize), 0)
	}},
	{"synced write to another file", func(b *bench) error {
		return b.admin.store.WriteAt(b.ctx, b.other, blockOf(1), 0, wire.WriteSync)
	}},
	{"synced write to the large file", func(b *bench) error {
		return errors.Join(b.file.WriteAt(b.ctx, blockOf(1), b.offset(b.chunks/2-1)), b.file.Sync(b.ctx, true))
	}},
}

// measure runs a job on cold disks while clients work.
func (b *bench) measure(j job) (c cost, err error) {
	if b.timeDisks(false); j.prepare != nil {
		if err := j.prepare(b); err != nil {
			return c, fmt.Errorf("prepare: %w", err)
		}
	}
	b.timeDisks(true)
	b.c.takeWork()
	b.c.dropped = nil
	b.c.logger("scenario").Info("job begins", "job", j.name, "chunks", b.chunks)
	began, done := time.Now(), make(chan struct{})
	var clients sync.WaitGroup
	errs := make([]error, j.clients)
	for i, p := range probes[:j.clients] {
		clients.Go(func() {
			for ; !isClosed(done) && errs[i] == nil; time.Sleep(probePause) {
				sent := time.Now()
				errs[i] = p.do(b)
				if c.waits[i] = max(c.waits[i], time.Since(sent)); time.Since(sent) > clientWaitMax {
					b.c.logger("scenario").Warn("a client waited too long", "request", p.name, "wait", time.Since(sent))
				}
			}
		})
	}
	err = j.run(b)
	c.took = time.Since(began)
	close(done)
	clients.Wait()
	c.work = b.c.takeWork()
	return c, errors.Join(err, errors.Join(errs...))
}

// runJobs runs all jobs on a new cluster. It notes the missed targets that do not depend on another run.
func runJobs(conf Config, s shape, report io.Writer, miss *missed) (costs []cost, err error) {
	b, err := newBench(context.Background(), conf, s)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(report, "%d chunks of %d KiB\n%-22s %9s %12s %9s %9s %10s %10s %8s\n", s.chunks, s.chunkSize>>10,
		"job", "time", "client wait", "calls", "names", "disk KiB", "sent KiB", "opens")
	for _, j := range jobs {
		name := fmt.Sprintf("%s, %d chunks", j.name, s.chunks)
		c, err := b.measure(j)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		costs = append(costs, c)
		longest := time.Duration(0)
		for i, wait := range c.waits {
			longest = max(longest, wait)
			miss.unless(wait <= clientWaitMax, "%s: a %s took %v", name, probes[i].name, wait)
		}
		fmt.Fprintf(report, "%-22s %8.1fs %11.2fs %9d %9d %10d %10d %8d\n",
			j.name, c.took.Seconds(), longest.Seconds(), c.all, c.names, c.bytes>>10, c.sent>>10, c.mostOpens)
		if j.clients == noClients {
			miss.unless(c.mostOpens < restartOpensMax, "%s: a disk opened %d chunks", name, c.mostOpens)
			miss.unless(c.dataWritten == 0, "%s: %d bytes were copied", name, c.dataWritten)
			continue
		}
		dropped := b.c.noneDropped(b.broken)
		miss.unless(dropped == nil, "%s: %v", name, dropped)
	}
	disconnect(b.mount.client)
	err = b.admin.close()
	b.shutDown(b.c.machines, 0)
	return costs, err
}

// compareSizes returns a scenario that runs the jobs on n and on 10 n nearly empty chunks.
func compareSizes(n int) func(Config, io.Writer) error {
	return func(conf Config, report io.Writer) error {
		var miss missed
		var costs [2][]cost
		for i, chunks := range []int{n, 10 * n} {
			var err error
			if costs[i], err = runJobs(conf, shape{chunks, ashlar.ChunkSizeMin, ashlar.BlockSize}, report, &miss); err != nil {
				return errors.Join(miss.err(), err)
			}
		}
		for i, j := range jobs {
			// Each start searches one directory for deleted files, and a job starts up to two nodes.
			limit, namesNoise := constantGrowth, int64(2*10*n)
			if j.grows {
				limit, namesNoise = linearGrowth, callsNoise
			}
			compare := func(what string, small, large, noise int64) {
				miss.unless(float64(large) <= limit*float64(max(small, noise)),
					"%s: %s rise from %d to %d for ten times the chunks, which is more than %v times", j.name, what, small, large, limit)
			}
			small, large := costs[0][i], costs[1][i]
			compare("file system calls", small.all, large.all, callsNoise)
			compare("listed names", small.names, large.names, namesNoise)
			compare("bytes read and written", small.bytes, large.bytes, bytesNoise)
			compare("bytes sent", small.sent, large.sent, bytesNoise)
		}
		return miss.err()
	}
}

// fullChunks returns a scenario that runs the jobs on n chunks of the default size that are full of data.
func fullChunks(n int) func(Config, io.Writer) error {
	return func(conf Config, report io.Writer) error {
		var miss missed
		costs, err := runJobs(conf, shape{n, ashlar.ChunkSizeFile, ashlar.ChunkSizeFile / 2}, report, &miss)
		if err != nil {
			return errors.Join(miss.err(), err)
		}
		rebuild := costs[slices.IndexFunc(jobs, func(j job) bool { return j.name == "rebuild" })]
		rate := float64(n) * ashlar.ChunkSizeFile / rebuild.took.Seconds()
		fmt.Fprintf(report, "the rebuild copies %.0f MB/s while clients use the disk\n", rate/1e6)
		miss.unless(rate >= rebuildRateMin, "the rebuild is slower than %.0f MB/s", rebuildRateMin/1e6)
		return miss.err()
	}
}
