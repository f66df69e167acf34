package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"testing"
	"testing/iotest"

	"github.com/ashlarfs/ashlar"
)

func openAdapter(t *testing.T, size uint64) *ImageIO {
	c, _ := newMastering(t).client()
	_, err := c.CreateImage(t.Context(), "disk", CreateImage{Size: size, BlockSize: 4096})
	ok(t, err)
	i, err := c.OpenImage(t.Context(), "disk", OpenImage{})
	ok(t, err)
	t.Cleanup(func() { ok(t, i.Close(context.WithoutCancel(t.Context()))) })
	return i.IO(t.Context())
}

func TestImageIOHandlesUnalignedRanges(t *testing.T) {
	const size = 4 * 4096
	a, want := openAdapter(t, size), make([]byte, size)
	for k, r := range []struct{ off, n int }{{0, size}, {1, 1}, {4095, 2}, {100, 3 * 4096}, {4096, 4097}, {size - 1, 1}, {size, 0}} {
		p := bytes.Repeat([]byte{byte(k + 1)}, r.n)
		copy(want[r.off:], p)
		if n, err := a.WriteAt(p, int64(r.off)); n != r.n || err != nil {
			t.Fatalf("write of %v: %d bytes, %v", r, n, err)
		}
		got := make([]byte, size-7)
		if n, err := a.ReadAt(got, 7); n != len(got) || err != nil || !bytes.Equal(got, want[7:]) {
			t.Fatalf("read after the write of %v: %d bytes, %v, equal: %v", r, n, err, bytes.Equal(got, want[7:]))
		}
	}
	ok(t, iotest.TestReader(io.NewSectionReader(a, size-200, 200), want[size-200:]))
}

func TestImageIOStopsAtTheEnd(t *testing.T) {
	a, p := openAdapter(t, 4096), []byte("0123456789")
	if n, err := a.WriteAt(p, 4090); n != 0 || !errors.Is(err, ashlar.Range) {
		t.Errorf("write across the end: %d bytes, %v", n, err)
	}
	if n, err := a.ReadAt(p, 4090); n != 6 || err != io.EOF || !bytes.Equal(p[:6], make([]byte, 6)) {
		t.Errorf("read across the end: %q, %v", p[:n], err)
	}
	if n, err := a.ReadAt(p, math.MaxInt64); n != 0 || err != io.EOF {
		t.Errorf("read beyond the end: %d bytes, %v", n, err)
	}
	_, readErr := a.ReadAt(p, -1)
	_, writeErr := a.WriteAt(p, -1)
	if !errors.Is(readErr, ashlar.Invalid) || !errors.Is(writeErr, ashlar.Invalid) {
		t.Errorf("negative offset: %v, %v", readErr, writeErr)
	}
}

// racingDevice runs a function once, after a read.
type racingDevice struct {
	device
	afterRead func()
}

func (d *racingDevice) ReadAt(ctx context.Context, p []byte, off uint64) error {
	err := d.device.ReadAt(ctx, p, off)
	if f := d.afterRead; f != nil {
		d.afterRead = nil
		f()
	}
	return err
}

func TestImageIOKeepsAConcurrentWriteToTheSameBlock(t *testing.T) {
	d := &racingDevice{device: openAdapter(t, 4096).image.d}
	a := (&Image{d: d}).IO(t.Context())
	d.afterRead = func() {
		_, err := a.WriteAt([]byte("b"), 1)
		ok(t, err)
	}
	_, err := a.WriteAt([]byte("a"), 0)
	ok(t, err)
	got := make([]byte, 2)
	if _, err := a.ReadAt(got, 0); err != nil || string(got) != "ab" {
		t.Errorf("read %q, %v", got, err)
	}
}
