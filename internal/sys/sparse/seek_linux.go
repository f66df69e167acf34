//go:build !portable

package sparse

import (
	"errors"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// NextData returns the first range of data at or after off, or io.EOF if there is none. It moves the
// file offset. If the file system does not report holes, the range ends beyond the file.
func NextData(f *os.File, off int64) (start, end int64, err error) {
	start, err = f.Seek(off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return 0, 0, io.EOF
	case errors.Is(err, unix.EINVAL):
		return off, math.MaxInt64, nil
	case err != nil:
		return 0, 0, err
	}
	end, err = f.Seek(start, unix.SEEK_HOLE)
	return start, end, err
}
