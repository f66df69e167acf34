package nbd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/test/harness/disk"
)

// fileDevice is a device on a local file that counts what it is asked.
type fileDevice struct {
	*disk.File
	path                      string
	block                     uint32
	writes, fua, syncs, zeros atomic.Int64
	delay                     time.Duration // the result of Throttle
	// before, if set, is called before each operation and may fail it.
	before func(cmd command, off uint64) error
}

func newFile(t testing.TB, size int64) *fileDevice {
	t.Helper()
	path := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, size); err != nil {
		t.Fatal(err)
	}
	f, err := disk.Open(path, 512)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return &fileDevice{File: f, path: path, block: 512}
}

func (d *fileDevice) ask(cmd command, off, n uint64) error {
	if (off|n)%uint64(d.block) != 0 {
		return ashlar.E("test", ashlar.Invalid, "", errors.New("not whole blocks"))
	}
	if d.before != nil {
		return d.before(cmd, off)
	}
	return nil
}

func (d *fileDevice) BlockSize() uint32 { return d.block }

func (*fileDevice) LimitsChanged() <-chan struct{} { return nil }

func (d *fileDevice) Throttle(int) time.Duration { return d.delay }

func (d *fileDevice) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if err := d.ask(cmdRead, off, uint64(len(p))); err != nil {
		return err
	}
	return d.File.ReadAt(ctx, p, off)
}

func (d *fileDevice) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	if err := d.ask(cmdWrite, off, uint64(len(p))); err != nil {
		return err
	}
	d.writes.Add(1)
	if sync {
		d.fua.Add(1)
	}
	return d.File.WriteAt(ctx, p, off, sync)
}

func (d *fileDevice) Zero(ctx context.Context, off, n uint64) error {
	if err := d.ask(cmdTrim, off, n); err != nil {
		return err
	}
	d.zeros.Add(1)
	return d.File.Zero(ctx, off, n)
}

func (d *fileDevice) ZeroSync(ctx context.Context, ranges ...[2]uint64) error {
	for _, r := range ranges {
		if err := d.Zero(ctx, r[0], r[1]-r[0]); err != nil {
			return err
		}
	}
	d.syncs.Add(1)
	return d.File.Sync(ctx)
}

func (d *fileDevice) Sync(ctx context.Context) error {
	if err := d.ask(cmdFlush, 0, 0); err != nil {
		return err
	}
	d.syncs.Add(1)
	return d.File.Sync(ctx)
}

// export shows the device under a name; opened and closed count.
func (d *fileDevice) export(name string, opened, closed *atomic.Int64) Export {
	return Export{Name: name, Open: func(context.Context, bool) (Device, func(), error) {
		if opened != nil {
			opened.Add(1)
		}
		return d, func() {
			if closed != nil {
				closed.Add(1)
			}
		}, nil
	}}
}
