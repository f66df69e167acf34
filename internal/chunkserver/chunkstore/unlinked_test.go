package chunkstore_test

import (
	"bytes"
	"errors"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// unlinkedChunk is an open chunk whose deletion the audit has found. It has a hole, and then one block.
type unlinkedChunk struct {
	t     *testing.T
	place chunkstoretest.Place
	d     *chunkstore.Disk
	key   chunkstore.Key
	data  []byte
	fault atomic.Pointer[func(errfs.Op) error] // for the calls on chunk files
}

const unlinkedOff = 128 << 10

func newUnlinkedChunk(t *testing.T) *unlinkedChunk {
	x := &unlinkedChunk{t: t, key: chunkstore.Key{Group: 1, Layer: 1}}
	x.place = chunkstoretest.Place{Dir: t.TempDir(), FS: errfs.Wrap(vfs.OS, func(op errfs.Op) error {
		if f := x.fault.Load(); f != nil && strings.Contains(op.Path, "/chunks/") {
			return (*f)(op)
		}
		return nil
	})}
	x.d = x.place.Format(t)
	x.write(1)
	check(t, x.removeAll())
	if n, err := x.d.Audit(); n != 1 || err != nil {
		t.Fatalf("the audit found %d missing files: %v", n, err)
	}
	return x
}

func (x *unlinkedChunk) removeAll() error { return vfs.OS.RemoveAll(path.Join(x.place.Dir, "chunks")) }

func (x *unlinkedChunk) inject(f func(errfs.Op) error) { x.fault.Store(&f) }

func (x *unlinkedChunk) write(b byte) {
	x.data = bytes.Repeat([]byte{b}, 4096)
	check(x.t, chunkstoretest.Write(x.d, x.key, unlinkedOff, x.data, 1))
}

func (x *unlinkedChunk) restore() {
	if n, err := chunkstore.RestoreUnlinked(x.t.Context(), x.d); n != 1 || err != nil {
		x.t.Fatalf("restored %d files: %v", n, err)
	}
}

func (x *unlinkedChunk) checkAfterRestart() {
	check(x.t, x.d.Close())
	d := chunkstoretest.Open(x.t, x.place.Config())
	if got := chunkstoretest.MustRead(x.t, d, x.key, 0, unlinkedOff+4096); !bytes.Equal(got, append(make([]byte, unlinkedOff), x.data...)) {
		x.t.Error("the restored file has other data")
	}
}

// I-15
func TestAnOpenFileIsRestoredWhileItIsBeingRead(t *testing.T) {
	x := newUnlinkedChunk(t)
	losses := chunkstore.FileLosses(x.d)
	x.inject(func(op errfs.Op) error {
		if op.Kind == errfs.Read {
			x.fault.Store(nil)
			x.restore()
			x.write(2)
		}
		return nil
	})
	if got := chunkstoretest.MustRead(t, x.d, x.key, unlinkedOff, 4096); got[0] == 0 || chunkstore.FileLosses(x.d) == losses {
		t.Errorf("read %d, or direct readers keep the deleted file", got[0])
	}
	x.checkAfterRestart()
}

// I-16
func TestADeletedFileStaysOpenUntilItCanBeCopied(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
		x := newUnlinkedChunk(t)
		x.inject(func(op errfs.Op) error {
			if op.Kind == errfs.Write || op.Kind == errfs.Read && errors.Is(cause, syscall.EIO) {
				return cause
			}
			return nil
		})
		if _, err := chunkstore.RestoreUnlinked(t.Context(), x.d); err == nil || x.d.Failed() != nil {
			t.Fatalf("the copy returned %v, and the disk's failure is %v", err, x.d.Failed())
		}
		x.inject(func(op errfs.Op) error {
			if op.Kind == errfs.Write {
				return syscall.ENOSPC
			}
			return nil
		})
		if _, _, err := x.d.Verify(x.key); err != nil || x.d.Damaged() != 1 || x.d.Healed() != 0 {
			t.Fatalf("after a scrub, %d blocks are damaged and %d repaired: %v", x.d.Damaged(), x.d.Healed(), err)
		}
		x.fault.Store(nil)
		x.restore()
		x.checkAfterRestart()
	}
}

func TestADeletionThatIsStillRunningDoesNotFailTheDisk(t *testing.T) {
	x := newUnlinkedChunk(t)
	x.inject(func(op errfs.Op) error {
		if op.Kind != errfs.Rename {
			return nil
		}
		x.fault.Store(nil)
		return x.removeAll()
	})
	x.restore()
	x.checkAfterRestart()
}

// I-16
func TestAScrubBeforeTheAuditDoesNotCloseADeletedFile(t *testing.T) {
	x := newUnlinkedChunk(t)
	x.restore()
	x.write(2)
	check(t, x.removeAll())
	_, _, err := x.d.Verify(x.key)
	check(t, err)
	if n, err := x.d.Audit(); n != 1 || err != nil {
		t.Fatalf("the audit found %d missing files: %v", n, err)
	}
	x.checkAfterRestart()
}
