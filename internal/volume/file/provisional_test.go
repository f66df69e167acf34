package file_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// newGateway returns an FS as an NFS gateway uses it, and a file with synced data.
func newGateway(t *testing.T, c *filetest.Cluster) (*file.FS, *filetest.Client, *file.Handle) {
	fs, cl := newFS(c)
	fs.ShowTimesRemotely()
	h := create(t, fs, "f")
	ok(t, h.WriteAt(ctx, []byte("old"), 0))
	ok(t, h.Sync(ctx, false))
	return fs, cl, h
}

// The gateway may die before any of its requests. The next gateway then serves the leader's ctime
// with the object's data. No client may have seen that ctime with other data.
func TestACtimeThatAGatewayShowedNeverStandsForOtherData(t *testing.T) {
	c := filetest.New()
	fs, cl, h := newGateway(t, c)
	src := create(t, fs, "src")
	ok(t, src.WriteAt(ctx, []byte("src"), 0))
	ok(t, src.Sync(ctx, false))

	var mu sync.Mutex
	shown := map[int64]string{}
	show := func() {
		data := string(contents(t, h))
		mu.Lock()
		defer mu.Unlock()
		shown[h.Attr().Ctime] = data
	}
	var checking sync.Mutex
	check := func(string) error {
		if !checking.TryLock() { // the check sends requests, too
			return nil
		}
		defer checking.Unlock()
		var e wire.Entry
		if err := cl.Do(ctx, root, &wire.GetAttr{Inode: h.Inode()}, &e); err != nil {
			return err
		}
		p := make([]byte, e.Attr.Size)
		err := cl.ReadAt(ctx, &file.Ref{Object: e.Object}, p, 0)
		mu.Lock()
		defer mu.Unlock()
		if data, seen := shown[e.Attr.Ctime]; seen && data != string(p) {
			t.Errorf("ctime %d was shown with %q, and would be served with %q", e.Attr.Ctime, data, p)
		}
		return err
	}
	cl.SetFault(check)
	write := func(data string) func() error { return func() error { return h.WriteAt(ctx, []byte(data), 0) } }
	fsync := func() error { return h.Sync(ctx, false) }
	fdatasync := func() error { return h.Sync(ctx, true) }
	flush := func() error { return h.Flush(ctx) }
	chmod := func() error {
		_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetMode, Mode: 0o600})
		return err
	}
	zero := func() error { return h.Zero(ctx, 0, 3, true) }
	copyIn := func() error { _, err := h.CopyFrom(ctx, src, 0, 0, 3); return err }
	show()
	for _, step := range []func() error{
		write("aaa"), fdatasync, write("bbb"), fsync, write("ccc"), fsync, write("ddd"), flush,
		write("eee"), fdatasync, chmod, write("fff"), fdatasync, flush, zero, copyIn,
	} {
		ok(t, step())
		show()
		ok(t, check(""))
	}
}

func TestAGatewayCommitsOncePerSyncedOverwriteAndThenTheExactTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		fs, _, h := newGateway(t, c)
		other, _ := newFS(c)
		const writes = 10
		before := c.Count("Commit")
		for range writes {
			ok(t, h.WriteAt(ctx, []byte("new"), 0))
			ok(t, h.Sync(ctx, false))
			ok(t, h.Sync(ctx, false))
		}
		if n := c.Count("Commit") - before; n != writes+1 {
			t.Errorf("%d commits for %d writes", n, writes)
		}
		shown := h.Attr()
		a, err := other.GetAttr(ctx, root, h.Inode())
		if err != nil || a.Mtime != shown.Mtime || a.Ctime != shown.Ctime {
			t.Errorf("another client sees %+v, and the gateway showed %+v: %v", a, shown, err)
		}
		ok(t, fs.Close(ctx))
		ok(t, other.Close(ctx))
	})
}

func TestAChmodMovesTheCtimeThatAGatewayWithAFastClockShows(t *testing.T) {
	c := filetest.New()
	cl, fast := c.Client(), clock.NewShifted(clock.Real)
	fs := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Clock: fast, Lease: func() time.Duration { return time.Minute }})
	cl.Attach(fs)
	fs.ShowTimesRemotely()
	h := create(t, fs, "f")
	fast.Shift(time.Hour)
	for range 2 {
		ok(t, h.WriteAt(ctx, []byte("new"), 0))
		ok(t, h.Sync(ctx, false))
	}
	before := h.Attr().Ctime
	a, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetMode, Mode: 0o600})
	if err != nil || a.Ctime <= before {
		t.Errorf("the ctime was %d and is %d: %v", before, a.Ctime, err)
	}
}
