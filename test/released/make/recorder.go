package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// recorder changes a scenario's volume, and records each operation with its outcome.
type recorder struct {
	ctx      context.Context
	cluster  *harness.Cluster
	mountDir string

	// err is the first error of an operation that must succeed. Later ones are then skipped.
	err error

	mu      sync.Mutex
	history released.History
}

func (r *recorder) write(name string, offset, length int64) {
	r.must(released.Operation{Kind: released.Write, Name: name, Offset: offset, Length: length})
}

func (r *recorder) truncate(name string, size int64) {
	r.must(released.Operation{Kind: released.Truncate, Name: name, Length: size})
}

func (r *recorder) clone(source, name string) {
	r.must(released.Operation{Kind: released.Clone, Name: name, Source: source})
}

func (r *recorder) delete(name string) { r.must(released.Operation{Kind: released.Delete, Name: name}) }

func (r *recorder) createSnapshot(name string) {
	r.must(released.Operation{Kind: released.CreateSnapshot, Name: name})
}

func (r *recorder) deleteSnapshot(name string) {
	r.must(released.Operation{Kind: released.DeleteSnapshot, Name: name})
}

// must makes an operation and syncs it.
func (r *recorder) must(o released.Operation) {
	if r.err != nil {
		return
	}
	index := r.begin(o)
	if err := r.apply(o, index); err != nil {
		r.err = fmt.Errorf("%+v: %w", o, err)
		return
	}
	r.finish(index, released.Synced)
}

func (r *recorder) apply(o released.Operation, index int) error {
	const volume = released.ScenarioVolume
	run := func(args ...string) error {
		_, err := r.cluster.Run(r.ctx, args...)
		return err
	}
	switch o.Kind {
	case released.Clone:
		return run("fs", "snapshot", volume+":/"+o.Source, volume+":/"+o.Name)
	case released.Delete:
		return run("fs", "rm", volume+":/"+o.Name)
	case released.CreateSnapshot:
		return run("snapshot", "create", volume+"@"+o.Name)
	case released.DeleteSnapshot:
		return run("snapshot", "delete", volume+"@"+o.Name, "--force")
	}
	f, err := r.open(o.Name)
	if err != nil {
		return err
	}
	if o.Kind == released.Truncate {
		err = f.Truncate(o.Length)
	} else {
		_, err = f.WriteAt(o.Data(index), o.Offset)
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// open opens or creates a file. Its writes return when the chunkservers have acknowledged them.
func (r *recorder) open(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(r.mountDir, name), os.O_CREATE|os.O_WRONLY|syscall.O_DIRECT, 0o644)
}

// tryWrite makes a write that may fail, and syncs it if the wanted outcome is released.Synced.
// It may be called concurrently for different files.
func (r *recorder) tryWrite(f *os.File, offset, length int64, want released.Outcome) error {
	o := released.Operation{Kind: released.Write, Name: filepath.Base(f.Name()), Offset: offset, Length: length}
	index := r.begin(o)
	if _, err := f.WriteAt(o.Data(index), offset); err != nil {
		return err
	}
	r.finish(index, released.Acknowledged)
	if want != released.Synced {
		return nil
	}
	if err := f.Sync(); err != nil {
		return err
	}
	r.finish(index, released.Synced)
	return nil
}

func (r *recorder) begin(o released.Operation) (index int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	o.Outcome = released.Unacknowledged
	r.history = append(r.history, o)
	return len(r.history) - 1
}

func (r *recorder) finish(index int, outcome released.Outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history[index].Outcome = outcome
}
