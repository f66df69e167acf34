//go:build !portable

package client

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// fileData returns the ranges of [off, off+n) in which a file has data. It returns the whole
// range if the file system does not report holes.
func fileData(f *os.File, off, n uint64) (runs [][2]uint64, err error) {
	for end := off + n; off < end; {
		from, err := unix.Seek(int(f.Fd()), int64(off), unix.SEEK_DATA)
		switch {
		case errors.Is(err, unix.ENXIO): // no more data
			return runs, nil
		case errors.Is(err, unix.EINVAL): // the file cannot have holes
			return append(runs, [2]uint64{off, end}), nil
		case err != nil:
			return nil, os.NewSyscallError("lseek", err)
		case uint64(from) >= end:
			return runs, nil
		}
		to, err := unix.Seek(int(f.Fd()), from, unix.SEEK_HOLE)
		if err != nil {
			return nil, os.NewSyscallError("lseek", err)
		}
		off = min(uint64(to), end)
		runs = append(runs, [2]uint64{uint64(from), off})
	}
	return runs, nil
}
