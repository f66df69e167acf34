//go:build !linux || portable

package client

import "os"

// fileData returns the whole range [off, off+n). An import then reads the holes of the file,
// and still does not write their zeros.
func fileData(_ *os.File, off, n uint64) ([][2]uint64, error) {
	return [][2]uint64{{off, off + n}}, nil
}
