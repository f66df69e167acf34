package file_test

import (
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheVersionRisesBeforeTheDataChanges(t *testing.T) {
	for name, change := range map[string]func(h, src *file.Handle) error{
		"write": func(h, _ *file.Handle) error { return h.WriteAt(ctx, []byte("new"), 0) },
		"zero":  func(h, _ *file.Handle) error { return h.Zero(ctx, 0, 3, true) },
		"copy":  func(h, src *file.Handle) error { _, err := h.CopyFrom(ctx, src, 0, 0, 3); return err },
	} {
		c := filetest.New()
		a, cl := newFS(c)
		b, _ := newFS(c)
		h, src := create(t, a, "f"), create(t, a, "src")
		for _, f := range []*file.Handle{h, src} {
			ok(t, f.WriteAt(ctx, []byte("old"), 0))
			ok(t, f.Sync(ctx, false))
		}
		before, err := b.GetAttr(ctx, root, h.Inode()) // lowers the lease
		ok(t, err)
		var during wire.Entry
		onceAt(cl, "write", func() { err = cl.Do(ctx, root, &wire.GetAttr{Inode: h.Inode()}, &during) })
		ok(t, change(h, src))
		ok(t, h.Sync(ctx, true))
		if err != nil || during.Attr.Version <= before.Version || during.Attr.Ctime <= before.Ctime {
			t.Errorf("%s: the leader has %+v at the first change, and had %+v: %v", name, during.Attr, before, err)
		}
	}
}

func TestAChangeIsAnnouncedOncePerLease(t *testing.T) {
	c := filetest.New()
	a, _ := newFS(c)
	b, _ := newFS(c)
	ok(t, create(t, b, "f").Close(ctx))
	const closes = 5
	for range closes {
		h := open(t, a, "f", rw)
		ok(t, h.WriteAt(ctx, []byte("new"), 0))
		ok(t, h.Close(ctx))
	}
	if n := c.Count("Commit"); n != closes+1 {
		t.Errorf("%d commits for %d closes", n, closes)
	}
}

// failCommitsAfterAWrite lets a client announce and write its data, and nothing more.
func failCommitsAfterAWrite(cl *filetest.Client) {
	var written atomic.Bool
	cl.SetFault(func(op string) error {
		if op == "write" {
			written.Store(true)
		}
		if op == "Commit" && written.Load() {
			return ashlar.E("commit", ashlar.Timeout, "", nil)
		}
		return nil
	})
}
