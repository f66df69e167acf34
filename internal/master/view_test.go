package master

import (
	"errors"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// readFaults fails each distinct read once. An operation that is retried therefore fails at its
// first read, then at its second, and so on until it succeeds.
type readFaults struct {
	mu     sync.Mutex
	failed map[distinctRead]bool // nil until start
}

type distinctRead struct {
	stack [32]uintptr
	kind  key.Kind // not the whole key, because a retry may allocate a new ID
}

func (f *readFaults) install(c *Config) { beforeRead(f.next)(c) }

// beforeRead makes a master call f before each read of its store. An error of f fails the read.
func beforeRead(f func(k []byte) error) func(*Config) {
	return func(c *Config) { c.wrapReader = func(r reader) reader { return faultyReader{r, f} } }
}

// start makes every read fail once more.
func (f *readFaults) start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed = map[distinctRead]bool{}
}

func (f *readFaults) next(k []byte) error {
	read := distinctRead{kind: key.KindOf(k)}
	runtime.Callers(0, read.stack[:])
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil || f.failed[read] {
		return nil
	}
	f.failed[read] = true
	return syscall.EIO
}

type faultyReader struct {
	reader
	before func(k []byte) error
}

func (r faultyReader) Get(k []byte) ([]byte, bool, error) {
	if err := r.before(k); err != nil {
		return nil, false, err
	}
	return r.reader.Get(k)
}

func (r faultyReader) Scan(lo, hi []byte, reverse bool, fn func(k, v []byte) bool) error {
	if err := r.before(lo); err != nil {
		return err
	}
	return r.reader.Scan(lo, hi, reverse, fn)
}

func TestAFailedReadAbortsItsView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var faults readFaults
		l := newS3Gateway(t, 1, faults.install).lead()
		faults.start()
		for name, read := range map[string]func(meta.Tx){
			"Get":  func(tx meta.Tx) { tx.Get(key.Cluster()) },
			"Scan": func(tx meta.Tx) { tx.Scan(key.Cluster(), nil, func(_, _ []byte) bool { return false }) },
		} {
			err := l.Read(func(tx meta.Tx) error {
				read(tx)
				t.Errorf("%s returned after a failed read", name)
				return nil
			})
			if !errors.Is(err, ashlar.NotReady) || !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: got %v, want a retryable error with its cause", name, err)
			}
		}
	})
}

// I-13
func TestFailedReadsDoNotUnlockAnObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var faults readFaults
		g := newS3Gateway(t, 1, faults.install)
		h, ino := g.c.holder("mount"), g.put("f", wire.ObjectLock{LegalHold: wire.LegalHoldOn}).Inode
		faults.start()
		if h.tryRaise(ino) {
			t.Error("a mount got the exclusive lease on a locked object")
		}
		if err := h.Do(g.c.ctx(), root, &wire.Remove{Parent: g.root, Name: "f"}, &wire.Entry{}); !errors.Is(err, ashlar.NotOwner) {
			t.Errorf("removing a locked object: %v", err)
		}
		if o := g.object(&wire.GetObject{BucketRef: testBucket, Key: "f"}); o.Inode != ino {
			t.Errorf("the object has inode %d, want %d", o.Inode, ino)
		}
	})
}

// I-14: the background tasks run during the workload, and each of their reads fails too.
func TestFailedReadsDoNotChangeTheResultOfAWorkload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var faults readFaults
		c := newCluster(t, 1, faults.install)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn, v := c.dial("client"), new(wire.VolumeReply)
		c.do(conn, &wire.SetVolume{Name: "v"}, v)
		faults.start()

		c.do(conn, &wire.Make{Parent: v.Root, Name: wire.SnapshotsDir, Type: ashlar.TypeDir, Mode: 0o755}, &wire.Entry{})
		f := c.makeFile(conn, v.Root, "f")
		ino := f.Attr.Inode
		c.do(conn, &wire.Commit{Inode: ino, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 10}, f)
		var temporary, permanent wire.VolumeSnapshot
		c.do(conn, &wire.CreateSnapshot{Volume: v.ID, Temporary: true}, &temporary)
		c.do(conn, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 7}, f)
		c.do(conn, &wire.CreateSnapshot{Volume: v.ID}, &permanent)
		c.do(conn, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 3}, f)
		c.do(conn, &wire.Rename{OldParent: v.Root, OldName: "f", NewParent: v.Root, NewName: "g"}, &wire.Entry{})
		c.do(conn, &wire.Remove{Parent: v.Root, Name: "g"}, &wire.Entry{})

		if s := c.status(); len(s.Volumes) != 1 || s.Volumes[0].Snapshots != 1 {
			t.Errorf("status has the volumes %+v, want one with one snapshot", s.Volumes)
		}
		for size, read := range map[uint64]wire.Message{
			10: &wire.Lookup{Parent: temporary.Root, Name: "f"},
			7:  &wire.Lookup{Parent: permanent.Root, Name: "f"},
			3:  &wire.GetAttr{Inode: ino}, // it is still open
		} {
			if c.do(conn, read, f); f.Attr.Size != size {
				t.Errorf("wrong data: %+v returned the size %d, want %d", read, f.Attr.Size, size)
			}
		}
		for _, id := range []uint64{temporary.ID, permanent.ID} {
			c.do(conn, &wire.DeleteSnapshot{Volume: v.ID, ID: id}, &wire.Empty{})
		}
		c.awaitNoSnapshots(v.ID)
	})
}
