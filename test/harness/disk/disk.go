// Package disk is a block device on a local file: what a gateway has in front of
// it, without a cluster behind it. Tests and benchmarks of the transports use it.
package disk

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// File is a device on a local file. What was written outlives this process, and
// the machine's power once it was synced.
type File struct {
	f     *os.File
	block uint32
}

// Open opens a file as a device with logical blocks of that size. Its size is
// that of the file, also when that changes.
func Open(path string, block uint32) (*File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return &File{f, block}, nil
}

// Close closes the file.
func (d *File) Close() error { return d.f.Close() }

// Size returns the size of the file, in whole blocks.
func (d *File) Size() uint64 {
	var s unix.Stat_t
	if err := unix.Fstat(int(d.f.Fd()), &s); err != nil {
		return 0
	}
	return uint64(s.Size) &^ uint64(d.block-1)
}

// BlockSize returns the size of a logical block.
func (d *File) BlockSize() uint32 { return d.block }

// ReadAt fills p.
func (d *File) ReadAt(_ context.Context, p []byte, off uint64) error {
	_, err := d.f.ReadAt(p, int64(off))
	return err
}

// WriteAt writes p, with sync to stable storage.
func (d *File) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	if _, err := d.f.WriteAt(p, int64(off)); err != nil || !sync {
		return err
	}
	return d.Sync(ctx)
}

// Zero makes a hole.
func (d *File) Zero(_ context.Context, off, n uint64) error {
	return unix.Fallocate(int(d.f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n))
}

// Sync syncs the data.
func (d *File) Sync(context.Context) error { return unix.Fdatasync(int(d.f.Fd())) }

// Data returns the runs of a range that are no holes.
func (d *File) Data(_ context.Context, off, n uint64) (runs [][2]uint64, err error) {
	for end := off + n; off < end; {
		from, err := unix.Seek(int(d.f.Fd()), int64(off), unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && uint64(from) >= end {
			return runs, nil
		}
		if err != nil {
			return nil, err
		}
		to, err := unix.Seek(int(d.f.Fd()), from, unix.SEEK_HOLE)
		if err != nil {
			return nil, err
		}
		off = min(uint64(to), end)
		runs = append(runs, [2]uint64{uint64(from), off})
	}
	return runs, nil
}
