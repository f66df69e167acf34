package device

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// punch makes a hole, which reads as zeros.
func punch(f *os.File, off, n int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
}

// copyAll makes one file what another is, with its holes.
func copyAll(to, from *os.File) error {
	st, err := from.Stat()
	if err != nil {
		return err
	}
	return errors.Join(to.Truncate(0), to.Truncate(st.Size()), copyData(to, from, 0, st.Size()))
}

// copyRange makes a range of one file what it is in another of the same size.
func copyRange(to, from *os.File, off, n int64) error {
	return errors.Join(punch(to, off, n), copyData(to, from, off, off+n))
}

// copyData copies what is no hole, from an offset to another.
func copyData(to, from *os.File, at, end int64) error {
	for at < end {
		begin, err := unix.Seek(int(from.Fd()), at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && begin >= end {
			return nil
		}
		if err != nil {
			return err
		}
		hole, err := unix.Seek(int(from.Fd()), begin, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		at = min(hole, end)
		if _, err := io.Copy(io.NewOffsetWriter(to, begin), io.NewSectionReader(from, begin, at-begin)); err != nil {
			return err
		}
	}
	return nil
}
