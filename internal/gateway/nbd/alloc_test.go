//go:build !race

// The race detector has pools forget some of what they are given.

package nbd

import (
	"errors"
	"io"
	"testing"
)

// A request costs no memory once there have been some like it.
func TestRequestsDoNotAllocate(t *testing.T) {
	_, path := serveFile(t, 1<<20)
	p := open(t, path, "disk")
	read := pack(magicRequest, uint16(0), cmdRead, uint64(1), uint64(0), uint32(4096))
	write := pack(magicRequest, uint16(0), cmdWrite, uint64(1), uint64(0), uint32(4096), make([]byte, 4096))
	answers := make([]byte, chunkHeader+8+4096+chunkHeader)
	var failed error
	n := testing.AllocsPerRun(2000, func() {
		for _, b := range [][]byte{read, write} {
			if _, err := p.Write(b); err != nil {
				failed = err
			}
		}
		if _, err := io.ReadFull(p, answers); err != nil {
			failed = errors.Join(failed, err)
		}
	})
	if failed != nil {
		t.Fatal(failed)
	}
	if n >= 1 {
		t.Errorf("%v allocations for a read and a write", n)
	}
}
