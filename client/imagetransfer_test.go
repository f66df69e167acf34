package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// copying is a transfer between two byte strings.
type copying struct {
	from, to []byte
	mu       sync.Mutex
	reads    int
	left     int    // writes until one fails, below 0 for never
	spoil    func() // called before what was written is read again
}

var errBroken = errors.New("broken off")

func (c *copying) transfer(state string) *transfer {
	return &transfer{
		o: Transfer{State: state}, what: "export", size: uint64(len(c.from)), id: "x",
		read: func(_ context.Context, p []byte, off uint64) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.reads++
			copy(p, c.from[off:])
			return nil
		},
		write: func(_ context.Context, p []byte, off uint64) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.left == 0 {
				return errBroken
			}
			c.left--
			copy(c.to[off:], p)
			return nil
		},
		check: func(_ context.Context, p []byte, off uint64) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			copy(p, c.to[off:])
			return nil
		},
		data: func(_ context.Context, off, n uint64) (runs [][2]uint64, err error) {
			for end := off + n; off < end; off += transferPiece {
				if to := min(off+transferPiece, end); !allZeros(c.from[off:to]) {
					runs = append(runs, [2]uint64{off, to})
				}
			}
			return runs, nil
		},
		sync: func(context.Context) error {
			if c.spoil != nil {
				c.spoil()
			}
			return nil
		},
	}
}

func newCopying() *copying {
	c := &copying{from: make([]byte, 10*transferPiece+4096), left: -1}
	c.to = make([]byte, len(c.from))
	r := rand.NewPCG(1, 2)
	for i := range c.from {
		if i/transferPiece%3 != 1 { // others are holes
			c.from[i] = byte(r.Uint64())
		}
	}
	return c
}

func (c *copying) same(t *testing.T) {
	t.Helper()
	if string(c.from) != string(c.to) {
		t.Error("other bytes arrived")
	}
}

func TestATransferGoesOnWhereItWasBrokenOff(t *testing.T) {
	state := filepath.Join(t.TempDir(), "state")
	c := newCopying()
	const pieces = 7 // with data
	c.left = 4
	if err := c.transfer(state).run(t.Context()); !errors.Is(err, errBroken) {
		t.Fatalf("broken off: %v", err)
	}
	c.left, c.reads = -1, 0
	f, err := os.OpenFile(state, os.O_APPEND|os.O_WRONLY, 0)
	ok(t, err)
	_, err = f.WriteString("9 12") // a line that was cut off with the machine
	ok(t, errors.Join(err, f.Close()))
	ok(t, c.transfer(state).run(t.Context()))
	if c.reads == 0 || c.reads >= pieces {
		t.Errorf("%d pieces were read again, of %d", c.reads, pieces)
	}
	c.same(t)
	if _, err := os.Stat(state); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the state is left: %v", err)
	}
}

func TestWhatIsNotThereAfterATransferIsCopiedAgain(t *testing.T) {
	c := newCopying()
	times := 0
	c.spoil = func() {
		if times++; times <= 2 {
			c.to[3*transferPiece+5] ^= 1
		}
	}
	ok(t, c.transfer("").run(t.Context()))
	c.same(t)
	c.spoil = func() { c.to[3*transferPiece+5] ^= 1 }
	if err := c.transfer("").run(t.Context()); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("never there: %v", err)
	}
}

func TestTheStateOfAnotherTransferIsRefused(t *testing.T) {
	state := filepath.Join(t.TempDir(), "state")
	ok(t, os.WriteFile(state, []byte("ashlar image transfer 1 import other 512\n"), 0o600))
	if err := newCopying().transfer(state).run(t.Context()); !errors.Is(err, ashlar.Exist) {
		t.Error(err)
	}

	// What that one has copied stays.
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	ok(t, err)
	defer f.Close()
	ok(t, f.Truncate(8192))
	img, _ := newWholeImage(4096)
	if err := img.Export(t.Context(), f, Transfer{State: state}); !errors.Is(err, ashlar.Exist) {
		t.Error(err)
	}
	if size, _, err := fileSize(f); err != nil || size != 8192 {
		t.Errorf("the file of another transfer has %d bytes now (%v)", size, err)
	}
}

// What a source had when the copy was broken off is not what it has now, and nothing
// tells that but reading it.
func TestASourceThatCannotTellThatItChangedIsReadAgain(t *testing.T) {
	state := filepath.Join(t.TempDir(), "state")
	c := newCopying()
	c.left = 4
	if err := c.transfer(state).run(t.Context()); !errors.Is(err, errBroken) {
		t.Fatalf("broken off: %v", err)
	}
	c.left = -1
	for i := 0; i < len(c.from); i += transferPiece {
		c.from[i] ^= 1
	}
	again := c.transfer(state)
	again.reread = true
	ok(t, again.run(t.Context()))
	c.same(t)
}

// wholeImage is an image in memory that is all data.
type wholeImage struct {
	changedImage
	mu sync.Mutex
}

func (i *wholeImage) Size() uint64      { return uint64(len(i.data)) }
func (i *wholeImage) BlockSize() uint32 { return 4096 }

func (i *wholeImage) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.changedImage.WriteAt(ctx, p, off, sync)
}

func (i *wholeImage) Data(_ context.Context, off, n uint64) ([][2]uint64, error) {
	return [][2]uint64{{off, off + n}}, nil
}

func newWholeImage(size int) (*Image, *wholeImage) {
	d := &wholeImage{changedImage: changedImage{data: make([]byte, size), left: -1}}
	return &Image{d: d}, d
}

// blockDevice makes a block device of a file with these bytes.
func blockDevice(t *testing.T, p []byte) *os.File {
	t.Helper()
	file := filepath.Join(t.TempDir(), "disk")
	ok(t, os.WriteFile(file, p, 0o600))
	out, err := exec.Command("losetup", "--find", "--show", file).CombinedOutput()
	if err != nil {
		t.Skipf("no loop devices: %v: %s", err, out)
	}
	name := strings.TrimSpace(string(out))
	t.Cleanup(func() {
		if out, err := exec.Command("losetup", "--detach", name).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	ok(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// A block device has no holes to ask for, and its size as a file is 0.
func TestBlockDevicesAreCopiedWhole(t *testing.T) {
	c := newCopying()
	c.from = c.from[:2*transferPiece+512] // not whole blocks of the image
	f := blockDevice(t, c.from)
	img, d := newWholeImage(2*transferPiece + 4096)
	ok(t, img.Import(t.Context(), f, Transfer{}))
	if string(d.data[:len(c.from)]) != string(c.from) {
		t.Error("other bytes were imported")
	}

	// And back over other bytes, which must not show in what is zeros.
	img, d = newWholeImage(transferPiece + 4096)
	d.data[transferPiece+7] = 1
	ok(t, img.Export(t.Context(), f, Transfer{}))
	got := make([]byte, len(c.from))
	ok(t, readFile(f, got, 0))
	if n := len(d.data); string(got[:n]) != string(d.data) || string(got[n:]) != string(c.from[n:]) {
		t.Error("other bytes were exported, or more of them")
	}
	img, _ = newWholeImage(3 * transferPiece)
	if err := img.Export(t.Context(), f, Transfer{}); !errors.Is(err, ashlar.TooBig) {
		t.Errorf("to a device that is too small: %v", err)
	}
}

func TestWhatHasNoSizeIsNoImage(t *testing.T) {
	img, _ := newWholeImage(4096)
	f, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	ok(t, err)
	defer f.Close()
	for _, err := range []error{img.Import(t.Context(), f, Transfer{}), img.Export(t.Context(), f, Transfer{})} {
		if !errors.Is(err, ashlar.Invalid) {
			t.Error(err)
		}
	}
}
