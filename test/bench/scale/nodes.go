package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// Small files are copied to a cluster of few nodes and to one of many.
const (
	fewNodes  = 3
	manyNodes = 60
	// smallFiles is how many, of 100 to 4,100 bytes.
	smallFiles = 5300
	// startTime is how long the nodes are left alone when they have started, idleTime how long
	// it is measured what they take then, and behindTime how long the last files may be written after
	// they were closed.
	startTime  = 5 * time.Second
	idleTime   = 20 * time.Second
	behindTime = 2 * time.Second
)

// nodesBar is how many times as much as on few nodes they may cost on many.
const nodesBar = 1.5

// measureNodes measures what processor time small files take all nodes together.
func measureNodes(ctx context.Context, r *printer, o *options) error {
	few, many := make([]float64, o.rounds), make([]float64, o.rounds)
	for i := range o.rounds {
		var err error
		if few[i], err = costOfFiles(ctx, o, fewNodes, i); err != nil {
			return err
		}
		if many[i], err = costOfFiles(ctx, o, manyNodes, i); err != nil {
			return err
		}
	}
	r.title("processor time of all nodes for %d small files, %d rounds", smallFiles, o.rounds)
	r.say("%d nodes: %.2f s; %d nodes: %.2f s; each round: %.2f and %.2f", fewNodes, median(few), manyNodes, median(many), few, many)
	r.atMost(fmt.Sprintf("%d nodes over %d", manyNodes, fewNodes), median(many)/median(few), nodesBar, "times")
	return nil
}

// costOfFiles copies small files to a new cluster, and returns the processor time that its
// nodes took for them, in seconds: without what they take when nobody does anything.
func costOfFiles(ctx context.Context, o *options, nodes, round int) (float64, error) {
	dir := filepath.Join(o.dir, fmt.Sprintf("nodes-%d-%d", nodes, round))
	c, err := harness.Start(ctx, o.bin, dir, "--nodes", strconv.Itoa(nodes), "--replicas", strconv.Itoa(min(nodes, 2)))
	if err != nil {
		return 0, err
	}
	defer c.Stop()
	pids := make([]int, nodes)
	for i := range pids {
		if pids[i], err = c.PID(fmt.Sprintf("n%d", i+1)); err != nil {
			return 0, err
		}
	}
	used := func() (all float64) {
		for _, p := range pids {
			all += harness.CPU(p)
		}
		return all
	}
	at := filepath.Join(dir, "mnt")
	m, err := c.Mount(ctx, "main", at)
	if err != nil {
		return 0, err
	}
	defer m.Unmount()
	harness.Elapse(ctx, startTime)
	began, before := time.Now(), used()
	harness.Elapse(ctx, idleTime)
	idle := (used() - before) / time.Since(began).Seconds()
	began, before = time.Now(), used()
	if err := writeSmall(filepath.Join(at, "files")); err != nil {
		return 0, err
	}
	harness.Elapse(ctx, behindTime)
	return used() - before - idle*time.Since(began).Seconds(), ctx.Err()
}

func writeSmall(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	data := make([]byte, 4100)
	for i := range smallFiles {
		if err := os.WriteFile(filepath.Join(dir, fileName(i)), data[:100+i%4001], 0o644); err != nil {
			return err
		}
	}
	return nil
}
