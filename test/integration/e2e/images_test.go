//go:build integration

package e2e

import (
	"bufio"
	"bytes"
	"context"
	le "encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// sdk opens a session of this process.
func (c *cluster) sdk(name string) *client.Client {
	c.T.Helper()
	conf, err := client.LoadConfig(c.ClientFile())
	if err != nil {
		c.T.Fatal(err)
	}
	conf.Name = name
	cl, err := client.DialConfig(c.Ctx, conf)
	if err != nil {
		c.T.Fatal(err)
	}
	c.closers = append(c.closers, func() { _ = cl.Close(context.Background()) })
	return cl
}

func (c *cluster) open(cl *client.Client, name string, o client.OpenImage) *client.Image {
	c.T.Helper()
	i, err := cl.OpenImage(c.Ctx, name, o)
	if err != nil {
		c.T.Fatal(err)
	}
	return i
}

// is compares a part of an image.
func (c *cluster) is(i *client.Image, off uint64, want []byte) {
	c.T.Helper()
	got := make([]byte, len(want))
	c.Check(i.ReadAt(c.Ctx, got, off))
	if !bytes.Equal(got, want) {
		c.T.Fatalf("%d bytes at %d are others", len(want), off)
	}
}

func TestImagesAreThinOwnedAndResized(t *testing.T) {
	c := start(t)
	defer func() {
		for _, f := range c.closers {
			f()
		}
	}()
	a, b := c.sdk("a"), c.sdk("b")
	const size = 64 << 40
	info, err := a.CreateImage(c.Ctx, "disk", client.CreateImage{Size: size})
	c.Check(err)
	if _, err := b.CreateImage(c.Ctx, "default/disk", client.CreateImage{Size: size}); !errors.Is(err, ashlar.Exist) {
		t.Fatalf("made twice: %v", err)
	}
	i := c.open(a, "disk", client.OpenImage{})
	if i.Size() != size || i.BlockSize() != 512 || info.Path() != "default/disk" {
		t.Fatalf("%+v", i.Info())
	}
	c.is(i, size-4096, make([]byte, 4096))

	data := make([]byte, 9<<20)
	r := rand.New(rand.NewPCG(1, 2))
	for k := range data {
		data[k] = byte(r.Uint32())
	}
	c.Check(i.WriteAt(c.Ctx, data, 3<<20, false))
	c.Check(i.WriteAt(c.Ctx, data[:512], size-512, true))
	c.is(i, 3<<20, data)
	c.is(i, size-512, data[:512])
	runs, err := i.Data(c.Ctx, 0, size)
	c.Check(err)
	if want := [][2]uint64{{3 << 20, 12 << 20}, {size - 4096, size}}; !reflect.DeepEqual(runs, want) {
		t.Errorf("data at %v, want %v", runs, want)
	}

	t.Run("equal only", func(*testing.T) {
		if equal, err := i.CompareAndWrite(c.Ctx, data[512:1024], data[:512], 3<<20); equal || err != nil {
			t.Errorf("other data: %v, %v", equal, err)
		}
		equal, err := i.CompareAndWrite(c.Ctx, data[:512], data[512:1024], 3<<20)
		if !equal || err != nil {
			t.Errorf("%v, %v", equal, err)
		}
		c.is(i, 3<<20, data[512:1024])
	})

	t.Run("one owner", func(*testing.T) {
		if _, err := b.OpenImage(c.Ctx, "disk", client.OpenImage{}); !errors.Is(err, ashlar.Busy) {
			t.Fatalf("opened by two: %v", err)
		}
		if err := b.DeleteImage(c.Ctx, "disk", false); !errors.Is(err, ashlar.Busy) {
			t.Fatalf("deleted in use: %v", err)
		}
		reader := c.open(b, "disk", client.OpenImage{ReadOnly: true})
		c.is(reader, 4<<20, data[1<<20:2<<20])
		if err := reader.WriteAt(c.Ctx, data[:512], 0, false); !errors.Is(err, ashlar.ReadOnly) {
			t.Errorf("a reader writes: %v", err)
		}
		c.Check(reader.Close(c.Ctx))
	})

	t.Run("given back", func(*testing.T) {
		c.Check(i.Zero(c.Ctx, 0, size))
		c.is(i, 3<<20, make([]byte, 1<<20))
		runs, err := i.Data(c.Ctx, 0, size)
		if err != nil || len(runs) != 0 {
			t.Errorf("after all was zeroed: %v, %v", runs, err)
		}
	})

	t.Run("resized in use", func(*testing.T) {
		c.Check(i.WriteAt(c.Ctx, data, 0, false))
		if err := b.ResizeImage(c.Ctx, "disk", 4<<20, false); !errors.Is(err, ashlar.Invalid) {
			t.Fatalf("made smaller without a word: %v", err)
		}
		c.Check(b.ResizeImage(c.Ctx, "disk", 4<<20, true))
		c.Eventually("the owner knows", func() bool { return i.Size() == 4<<20 })
		if err := i.ReadAt(c.Ctx, make([]byte, 512), 4<<20); !errors.Is(err, ashlar.Range) {
			t.Errorf("read beyond the end: %v", err)
		}
		c.Check(b.ResizeImage(c.Ctx, "disk", 16<<20, false))
		c.Eventually("the owner knows", func() bool { return i.Size() == 16<<20 })
		c.is(i, 0, data[:4<<20])
		c.is(i, 4<<20, make([]byte, 12<<20))
		c.Check(i.WriteAt(c.Ctx, data[:4096], 8<<20, false))
	})

	t.Run("renamed in use", func(*testing.T) {
		c.Check(b.RenameImage(c.Ctx, "disk", "other"))
		c.Eventually("the owner knows", func() bool { return i.Info().Name == "other" })
		c.is(i, 8<<20, data[:4096])
		if _, err := a.Image(c.Ctx, "disk"); !errors.Is(err, ashlar.NotExist) {
			t.Errorf("the old name: %v", err)
		}
	})

	t.Run("a file", func(*testing.T) {
		name := filepath.Join(c.mnt, "lun")
		c.put(name, data[:1<<20])
		f := c.open(a, "main:/lun", client.OpenImage{})
		if _, err := b.OpenImage(c.Ctx, "main:/lun", client.OpenImage{}); !errors.Is(err, ashlar.Busy) {
			t.Fatalf("opened by two: %v", err)
		}
		c.is(f, 512, data[512:1<<20])
		c.Check(f.WriteAt(c.Ctx, data[1<<20:][:4096], 4096, true))
		got, err := os.ReadFile(name)
		if want := append(append(bytes.Clone(data[:4096]), data[1<<20:][:4096]...), data[8192:1<<20]...); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the mount sees other bytes: %v", err)
		}
		c.put(name, data[1<<20:][:8192])
		c.is(f, 0, data[1<<20:][:8192])
		c.Check(f.Zero(c.Ctx, 0, 4096))
		runs, err := f.Data(c.Ctx, 0, f.Size())
		if want := [][2]uint64{{4096, 1 << 20}}; err != nil || !reflect.DeepEqual(runs, want) {
			t.Errorf("data at %v, %v", runs, err)
		}
		c.Check(f.Close(c.Ctx))
	})

	c.Check(i.Close(c.Ctx))
	c.Check(b.DeleteImage(c.Ctx, "other", false))
	if all, err := b.Images(c.Ctx, ""); err != nil || len(all) != 0 {
		t.Errorf("left over: %v, %v", all, err)
	}
	c.Eventually("its room is given back", func() bool {
		st, _ := c.status()
		return len(st.Images) == 1 && st.Images[0].Bytes == 0
	})
}

// ownerEnv names the image that this binary, run by a test, owns and writes to.
const ownerEnv = "ASHLAR_E2E_OWNER"

// owner opens an image and writes blocks of 'o' to its beginning until it is told
// that the image is lost. Then it says so.
func owner(name string) int {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err == nil {
		var i *client.Image
		if i, err = c.OpenImage(ctx, name, client.OpenImage{}); err == nil {
			fmt.Println("owned")
			for p := letter('o', 1<<20); err == nil; {
				err = i.WriteAt(ctx, p, 0, false)
			}
		}
	}
	fmt.Println(err)
	return 0
}

// An owner is stopped in the middle of its writes. Another takes over once it is
// fenced and writes the same blocks; the first goes on, and not one of its bytes
// lands. I-7
func TestAnImageIsTakenOverFromAnOwnerThatWasStopped(t *testing.T) {
	c := start(t)
	defer func() {
		for _, f := range c.closers {
			f()
		}
	}()
	b := c.sdk("b")
	_, err := b.CreateImage(c.Ctx, "disk", client.CreateImage{Size: 64 << 20})
	c.Check(err)
	w := exec.Command(os.Args[0])
	w.Env = append(c.Environ(), ownerEnv+"=disk")
	out, err := w.StdoutPipe()
	c.Check(err)
	c.Check(w.Start())
	defer func() {
		_ = w.Process.Kill() // if it has not ended
		_ = w.Wait()
	}()
	said := bufio.NewScanner(out)
	if !said.Scan() || said.Text() != "owned" {
		t.Fatalf("the owner says %q", said.Text())
	}
	probe := c.open(b, "disk", client.OpenImage{ReadOnly: true})
	got := make([]byte, 512)
	c.Eventually("it writes", func() bool { return probe.ReadAt(c.Ctx, got, 0) == nil && got[0] == 'o' })
	c.Check(w.Process.Signal(syscall.SIGSTOP))

	began := time.Now()
	i := c.open(b, "disk", client.OpenImage{Wait: true})
	t.Logf("taken over after %v", time.Since(began))
	c.Check(i.WriteAt(c.Ctx, letter('b', 1<<20), 0, false))
	c.Check(w.Process.Signal(syscall.SIGCONT))
	if !said.Scan() || !strings.Contains(said.Text(), "has expired") {
		t.Errorf("the first owner says %q", said.Text())
	}
	c.is(i, 0, letter('b', 1<<20))
	c.Check(i.Sync(c.Ctx))
	c.Check(i.Close(c.Ctx))
}

// A snapshot taken while its image is written to has every write that was answered
// before, and none that was begun afterwards.
func TestASnapshotIsAPointInTime(t *testing.T) { // I-10
	c := start(t)
	defer func() {
		for _, f := range c.closers {
			f()
		}
	}()
	a, b := c.sdk("a"), c.sdk("b")
	const blocks = 64 // each in another chunk, so that all groups have some
	_, err := a.CreateImage(c.Ctx, "disk", client.CreateImage{Size: blocks * 4 << 20})
	c.Check(err)
	i := c.open(a, "disk", client.OpenImage{})
	// Block after block gets the next number: of a point in time they fall once.
	var number atomic.Uint64
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		p := make([]byte, 512)
		for n := uint64(1); ; n++ {
			select {
			case <-stop:
				done <- nil
				return
			default:
			}
			le.LittleEndian.PutUint64(p, n)
			if err := i.WriteAt(c.Ctx, p, n%blocks*(4<<20), false); err != nil {
				done <- err
				return
			}
			number.Store(n)
		}
	}()
	c.Eventually("it is written", func() bool { return number.Load() > 2*blocks })
	for round := range 5 {
		name := fmt.Sprintf("disk@%d", round)
		before := number.Load()
		c.Check(b.SnapshotImage(c.Ctx, name))
		after := number.Load()
		s := c.open(b, name, client.OpenImage{ReadOnly: true})
		var all []uint64
		for k := range uint64(blocks) {
			p := make([]byte, 512)
			c.Check(s.ReadAt(c.Ctx, p, k*4<<20))
			all = append(all, le.LittleEndian.Uint64(p))
		}
		c.Check(s.Close(c.Ctx))
		last := slices.Max(all)
		if last < before || last > after+1 {
			t.Errorf("%s ends with write %d: %d was answered before, %d after", name, last, before, after)
		}
		for k, n := range all {
			if want := last - (last-uint64(k))%blocks; n != want {
				t.Fatalf("%s ends with write %d, but block %d has %d, not %d", name, last, k, n, want)
			}
		}
		c.Eventually("writing goes on", func() bool { return number.Load() > after+blocks })
	}
	close(stop)
	c.Check(<-done)
	c.Check(i.Close(c.Ctx))
}
