package file_test

import (
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// recallHook calls before when a lease is recalled.
type recallHook struct {
	*file.FS
	before func()
}

func (h recallHook) Recall(ino ashlar.Inode, keep wire.LeaseMode) wire.HeldLease {
	h.before()
	return h.FS.Recall(ino, keep)
}

func TestACreateContinuesIfItsSessionExpiresBeforeItIsEvaluated(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, other := newFS(c)
	_, err := b.GetAttr(ctx, root, b.Root())
	ok(t, err)
	other.Attach(recallHook{b, sync.OnceFunc(cl.Expire)})
	first := cl.Session()
	h := create(t, a, "f")
	if cl.Session() == first {
		t.Fatal("the session did not expire")
	}
	ok(t, h.WriteAt(ctx, []byte("data"), 0))
	ok(t, h.Close(ctx))
	if got := contents(t, open(t, b, "f", file.Read)); string(got) != "data" {
		t.Errorf("the file has %q", got)
	}
}
