// Package sparse finds the data in local files that have holes.
package sparse

import (
	"errors"
	"io"
	"os"
)

// Ranges returns the ranges of [off, off+n) in which a file has data.
func Ranges(f *os.File, off, n uint64) (ranges [][2]uint64, _ error) {
	for limit := off + n; off < limit; {
		start, end, err := NextData(f, int64(off))
		if errors.Is(err, io.EOF) || err == nil && uint64(start) >= limit {
			break
		} else if err != nil {
			return nil, err
		}
		off = min(uint64(end), limit)
		ranges = append(ranges, [2]uint64{uint64(start), off})
	}
	return ranges, nil
}
