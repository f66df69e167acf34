package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The figures that have performance targets.
const (
	largePut = "large PUT"
	largeGet = "large GET"
	smallPut = "16 KiB PUT"
	smallGet = "16 KiB GET"
)

const smallSize = 16 << 10

func completeName(sizeMiB int64) string { return fmt.Sprintf("Complete of %d MiB", sizeMiB) }
func memoryName(sizeMiB int64) string   { return fmt.Sprintf("peak memory, object of %d MiB", sizeMiB) }

// phase is one part of the work.
type phase struct {
	name    string
	targets []string
	once    bool // it has one round
	run     func(*work, context.Context) error
}

var singleServers = []string{oneReplica, minio, seaweedfs}

var phases = []phase{
	{name: "sync", targets: singleServers, once: true, run: (*work).traceSyncs},
	{name: "memory", targets: singleServers, once: true, run: (*work).memory},
	{name: "large", targets: allTargets, run: (*work).large},
	{name: "small", targets: []string{oneReplica, minio, seaweedfs, twoReplicas}, run: (*work).smallObjects},
	{name: "complete", targets: singleServers, run: (*work).complete},
	{name: "list", targets: singleServers, run: (*work).listObjects},
	{name: "list-files", targets: []string{oneReplica}, run: (*work).listFiles},
	{name: "list-versions", targets: []string{oneReplica}, run: (*work).listVersions},
}

func phaseNames() (names []string) {
	for _, p := range phases {
		names = append(names, p.name)
	}
	return names
}

// work is one round of a phase on one target.
type work struct {
	*options
	target  *target
	round   int
	figures []figures.Figure
}

func (w *work) add(name, unit string, value float64) {
	w.figures = append(w.figures, figures.Figure{Name: name, Unit: unit, Value: value})
}

// rate records how many units per second f processes.
func (w *work) rate(name, unit string, amount int64, f func() error) error {
	began := time.Now()
	if err := f(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	w.add(name, unit, float64(amount)/time.Since(began).Seconds())
	return nil
}

func (w *work) put(ctx context.Context, key string, size int64) error {
	return w.target.with(ctx, func(c *client) error {
		_, err := c.put(key, nil, size)
		return err
	})
}

func (w *work) get(ctx context.Context, key string, size int64) error {
	return w.target.with(ctx, func(c *client) error { return c.get(key, size) })
}

func (w *work) remove(ctx context.Context, key string) error {
	return w.target.with(ctx, func(c *client) error { return c.remove(key) })
}

// large transfers one object on one connection. The first GET finds the server's files in the page
// cache, unless the server bypasses the cache. On a mount it writes, syncs and reads a file.
func (w *work) large(ctx context.Context) error {
	key, size := fmt.Sprint("large", w.round), w.largeMiB*mib
	put, get, remove := w.put, w.get, w.remove
	if w.target.name == mount {
		put, get, remove = w.writeFile, w.readFile, w.removeFile
	}
	if err := w.rate(largePut, "MiB/s", w.largeMiB, func() error { return put(ctx, key, size) }); err != nil {
		return err
	}
	for _, name := range []string{largeGet, largeGet + ", uncached"} {
		syscall.Sync()
		if w.target.name == mount {
			if err := evict(w.file(key)); err != nil {
				return err
			}
		}
		if name != largeGet {
			if err := evict(w.target.data); err != nil {
				return err
			}
		}
		if err := w.rate(name, "MiB/s", w.largeMiB, func() error { return get(ctx, key, size) }); err != nil {
			return err
		}
	}
	return remove(ctx, key)
}

// evict removes a file, or all files in a directory, from the page cache.
func evict(path string) error {
	return filepath.WalkDir(path, func(path string, d fs.DirEntry, err error) error {
		var f *os.File
		if err == nil && d.Type().IsRegular() {
			f, err = os.Open(path)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // The server has just deleted it.
			return nil
		case f == nil:
			return err
		}
		defer f.Close()
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	})
}

func (w *work) file(name string) string { return filepath.Join(w.target.mountPoint, name) }

func (w *work) writeFile(_ context.Context, name string, size int64) error {
	f, err := os.Create(w.file(name))
	if err != nil {
		return err
	}
	for off := int64(0); off < size && err == nil; off += mib {
		_, err = f.Write(pattern[off%int64(len(pattern)):][:mib])
	}
	return errors.Join(err, f.Sync(), f.Close())
}

func (w *work) readFile(_ context.Context, name string, size int64) error {
	f, err := os.Open(w.file(name))
	if err != nil {
		return err
	}
	defer f.Close()
	return verify(f, size, make([]byte, mib))
}

func (w *work) removeFile(_ context.Context, name string) error { return os.Remove(w.file(name)) }

func (w *work) smallObjects(ctx context.Context) error {
	for _, step := range []struct {
		name string
		do   func(c *client, key string) error
	}{
		{smallPut, func(c *client, key string) error {
			_, err := c.put(key, nil, smallSize)
			return err
		}},
		{smallGet, func(c *client, key string) error { return c.get(key, smallSize) }},
		{"16 KiB DELETE", (*client).remove},
	} {
		if err := w.rate(step.name, "1/s", int64(w.small), func() error {
			return w.target.each(ctx, w.small, w.callers, func(c *client, i int) error {
				return step.do(c, fmt.Sprintf("small%d/%07d", w.round, i))
			})
		}); err != nil {
			return err
		}
	}
	return nil
}

func (w *work) complete(ctx context.Context) error {
	key, size := fmt.Sprint("parts", w.round), w.hugeMiB*mib
	var took time.Duration
	if err := w.rate("multipart upload", "MiB/s", w.hugeMiB, func() (err error) {
		took, err = w.target.upload(ctx, key, size)
		return err
	}); err != nil {
		return err
	}
	w.add(completeName(w.hugeMiB), "us", float64(took.Microseconds()))
	return errors.Join(w.get(ctx, key, size), w.remove(ctx, key))
}

// memorySizes returns the sizes in MiB of the two objects in the phase memory.
func memorySizes(o *options) []int64 { return []int64{o.hugeMiB / 8, o.hugeMiB} }

// memory records the peak resident memory of the server while it receives and sends one object.
func (w *work) memory(ctx context.Context) error {
	for _, sizeMiB := range memorySizes(w.options) {
		const resetPeak = "5" // See proc(5).
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", w.target.pid), []byte(resetPeak), 0); err != nil {
			return err
		}
		if err := errors.Join(w.put(ctx, "memory", sizeMiB*mib), w.get(ctx, "memory", sizeMiB*mib)); err != nil {
			return err
		}
		w.add(memoryName(sizeMiB), "MiB", harness.Memory(w.target.pid))
	}
	return w.remove(ctx, "memory")
}
