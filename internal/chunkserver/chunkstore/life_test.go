package chunkstore_test

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The number of a registration rises once the masters have answered it, and not before: a
// process that ends between the two must not have them take a good disk for an older one.
func TestARegistrationKeepsItsNumberUntilItIsAnswered(t *testing.T) {
	fs := vfs.NewMem()
	place := chunkstoretest.Place{FS: fs, Dir: "/disk"}
	d := place.Format(t)
	begin := func() wire.Life {
		t.Helper()
		if err := d.BeginLife(); err != nil {
			t.Fatal(err)
		}
		return d.Life()
	}
	lost := func() { // power, after the process
		t.Helper()
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
		fs = fs.CrashClone(nil)
		place.FS = fs
		d = chunkstoretest.Open(t, place.Config())
	}
	first := begin()
	if first.N != 1 {
		t.Fatalf("the first is %+v", first)
	}
	lost()
	if got := begin(); got != first {
		t.Errorf("%+v after %+v, which was not answered", got, first)
	}
	if err := d.LifeKnown(); err != nil {
		t.Fatal(err)
	}
	image := place
	image.FS = fs.CrashClone(nil)
	lost()
	second := begin()
	if second.N != 2 {
		t.Errorf("%+v after %+v", second, first)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	d = chunkstoretest.Open(t, image.Config())
	defer d.Close()
	if got := begin(); got.N != 2 || got == second {
		t.Errorf("an image has %+v, the disk %+v", got, second)
	}
}

// A full copy-on-write file system cannot even overwrite the identity.
func TestAFullDiskKeepsItsNumber(t *testing.T) {
	var full atomic.Bool
	place := chunkstoretest.Place{Dir: "/disk", FS: errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if full.Load() && op.Kind == errfs.Write && strings.HasPrefix(op.Path, "/disk/disk") {
			return syscall.ENOSPC
		}
		return nil
	})}
	d := place.Format(t)
	defer d.Close()
	for _, f := range []func() error{d.BeginLife, d.LifeKnown} {
		if err := f(); err != nil {
			t.Fatal(err)
		}
	}
	before := d.Life()
	full.Store(true)
	if err := d.BeginLife(); err == nil || d.Failed() != nil || d.Life() != before {
		t.Errorf("error %v, disk %v, %+v after %+v", err, d.Failed(), d.Life(), before)
	}
}
