//go:build !linux || portable

package sparse

import (
	"math"
	"os"
)

// NextData returns a range from off to beyond the end of the file, because holes are not detected here.
func NextData(_ *os.File, off int64) (start, end int64, err error) { return off, math.MaxInt64, nil }
