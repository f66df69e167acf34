package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The figures, which are the rows of the table.
const (
	fullBackup    = "full backup"
	backupMemory  = "memory of the full backup"
	increment     = "increment"
	restore       = "restore"
	download      = "download of the restore"
	restoreMemory = "memory of the restore"
)

const (
	perDirectory = 100
	largeFileMiB = 64
	changedFiles = 100 // before each increment
	writers      = 8
)

func smallFile(root string, i int) string {
	return filepath.Join(root, fmt.Sprint(i/perDirectory/perDirectory), fmt.Sprint(i/perDirectory), fmt.Sprint(i))
}

// writeRandom writes data that no subject can compress or deduplicate.
func writeRandom(name string, size int) error {
	b := make([]byte, size)
	_, _ = rand.Read(b) // which never fails
	return os.WriteFile(name, b, 0o644)
}

func fill(ctx context.Context, o *options, root string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(writers)
	for first := 0; first < o.files && ctx.Err() == nil; first += perDirectory {
		group.Go(func() error {
			err := os.MkdirAll(filepath.Dir(smallFile(root, first)), 0o755)
			for i := first; i < min(first+perDirectory, o.files) && err == nil; i++ {
				err = writeRandom(smallFile(root, i), o.kib<<10)
			}
			return err
		})
	}
	for at := 0; at < o.largeMiB && ctx.Err() == nil; at += largeFileMiB {
		group.Go(func() error {
			return writeRandom(filepath.Join(root, fmt.Sprint("large", at)), min(largeFileMiB, o.largeMiB-at)<<20)
		})
	}
	return group.Wait()
}

// change rewrites small files all over the tree.
func change(o *options, root string, round int) error {
	for i := range changedFiles {
		if err := writeRandom(smallFile(root, (i*o.files/changedFiles+round)%o.files), max(o.kib, 1)<<10); err != nil {
			return err
		}
	}
	return nil
}

// usage is the cost of one command.
type usage struct {
	seconds, memoryMiB, downloadMiB float64
	requests                        int64
}

// timed runs a command, and then the function then. If node is not 0, the memory is the growth of that process.
func timed(cmd *exec.Cmd, s *store, node int, then func()) (u usage, err error) {
	syscall.Sync()
	if node != 0 {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", node), []byte("5"), 0); err != nil { // resets the peak
			return u, err
		}
	}
	requests, sent, memory, began := s.requests.Load(), s.sent.Load(), harness.Memory(node), time.Now()
	if u.memoryMiB, err = runCommand(cmd); err != nil {
		return u, err
	}
	then()
	u.seconds, u.downloadMiB, u.requests = time.Since(began).Seconds(), float64(s.sent.Load()-sent)/(1<<20), s.requests.Load()-requests
	if node != 0 {
		u.memoryMiB = harness.Memory(node) - memory
	}
	return u, nil
}

// measure takes a full backup and its increments into an empty store, and restores the last one.
func measure(ctx context.Context, o *options, s *store, t *subject) ([]figures.Figure, error) {
	if s.empty(); t.prepare != nil {
		if _, err := runCommand(t.prepare(ctx)); err != nil {
			return nil, err
		}
	}
	full, err := timed(t.backUp(ctx, true), s, t.node, func() {})
	if err != nil {
		return nil, err
	}
	var last usage
	var increments []float64
	for i := range o.increments {
		if err := change(o, t.source, i); err != nil {
			return nil, err
		}
		if last, err = timed(t.backUp(ctx, false), s, t.node, func() {}); err != nil {
			return nil, err
		}
		increments = append(increments, last.seconds)
	}
	dir := filepath.Join(o.dir, "restored")
	defer os.RemoveAll(dir)
	restored, err := timed(t.restore(ctx, dir), s, 0, syscall.Sync) // only Ashlar makes its files durable itself
	if err != nil {
		return nil, err
	}
	_, err = runCommand(exec.CommandContext(ctx, "diff", "-rq", "-x", ".snapshots", t.source, dir))
	t.note = fmt.Sprintf("Requests: %d for the full backup, %d for the last increment, %d for the restore.", full.requests, last.requests, restored.requests)
	return []figures.Figure{
		{Name: fullBackup, Unit: "s", Value: full.seconds},
		{Name: increment, Unit: "s", Value: figures.Median(increments)},
		{Name: restore, Unit: "s", Value: restored.seconds},
		{Name: download, Unit: "MiB", Value: restored.downloadMiB},
		{Name: backupMemory, Unit: "MiB", Value: full.memoryMiB},
		{Name: restoreMemory, Unit: "MiB", Value: restored.memoryMiB},
	}, err
}
