package fusefs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// Between finding out what a name leads to and opening it, that may be replaced
// and gone. A local file system keeps what somebody has looked up; here the kernel
// is told ESTALE, and walks the path once more, asking for every name. What the
// second walk finds must be there when it is used: it is held until then.
//
// Nobody holds a directory that way. A name in one that is gone for the second
// time is not there, as on a local file system.

const (
	// againFor is how long after an ESTALE a thread may be on its second walk, not counting the
	// time that it waits for this mount. The kernel does not report the end of a walk.
	againFor = time.Second
	// againTick is how often the mount checks whether the thread waits.
	againTick = againFor / 10
	// againRequests is how many requests can extend a walk, so that it also ends for a busy thread.
	againRequests = 256
	// againMax bounds the threads that are remembered, and what is held.
	againMax = 1024
	// againTries is how often a name is looked up that leads to something else each
	// time, before the kernel is told ESTALE after all.
	againTries = 1000
)

// again is who was told ESTALE lately, and what is held for them.
type again struct {
	any  atomic.Bool // told is not empty: nearly always it is
	mu   sync.Mutex
	told map[uint32]*walk // by thread
	held int
	// links is the targets of symbolic links that were looked up.
	links map[ashlar.Inode]heldLink
}

type heldLink struct {
	target string
	holds  int
}

// walk is a thread's second path walk.
type walk struct {
	requests atomic.Int32 // all that have begun
	pending  atomic.Int32 // in progress
	ended    chan struct{}
}

// note remembers that a thread is told ESTALE.
func (g *again) note(thread uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.told == nil || len(g.told) >= againMax {
		g.told = map[uint32]*walk{}
	}
	w := &walk{ended: make(chan struct{})}
	g.told[thread] = w
	g.any.Store(true)
	go g.expire(thread, w)
}

// expire ends a walk after againFor. It counts ticks, so a pause of this process counts as one.
func (g *again) expire(thread uint32, w *walk) {
	for left := againFor; left > 0 && g.walkOf(thread) == w; {
		<-time.After(againTick)
		blocked, _ := blockedInKernel(thread)
		waiting := w.pending.Load() > 0 || blocked
		if !waiting || w.requests.Load() > againRequests {
			left -= againTick
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.told[thread] == w {
		delete(g.told, thread)
		g.any.Store(len(g.told) > 0)
	}
	close(w.ended)
}

// blockedInKernel reports whether a thread is in uninterruptible sleep (proc_pid_stat(5)). It may then
// wait for another thread's request, which locks a directory or looks up the same name.
func blockedInKernel(thread uint32) (blocked, known bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", thread)) // the thread may be gone or invisible
	return bytes.HasPrefix(b[bytes.LastIndexByte(b, ')')+1:], []byte(" D")), err == nil
}

// walkOf returns the second walk that a thread may be on, or nil.
func (g *again) walkOf(thread uint32) *walk {
	if !g.any.Load() {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.told[thread]
}

// link returns the target of a symbolic link that is gone.
func (g *again) link(ino ashlar.Inode) (string, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l, ok := g.links[ino]
	return l.target, ok
}

// countLink adds n holds to a symbolic link. Walks that found the same link end at different times.
func (g *again) countLink(ino ashlar.Inode, target string, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n += g.links[ino].holds; n == 0 {
		delete(g.links, ino)
		return
	}
	if g.links == nil {
		g.links = map[ashlar.Inode]heldLink{}
	}
	g.links[ino] = heldLink{target, n}
}

// releaseLater calls release when againFor has passed and the walk has ended. It returns false
// instead if too many files are held.
func (g *again) releaseLater(w *walk, release func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.held >= againMax {
		return false
	}
	g.held++
	time.AfterFunc(againFor, func() {
		<-w.ended
		release()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.held--
	})
	return true
}

// lookupAgain is a look-up on a second walk.
func (f *filesystem) lookupAgain(ctx context.Context, w *walk, c ashlar.Cred, dir ashlar.Inode, name string) (a ashlar.Attr, err error) {
	for range againTries {
		if a, err = f.fs.Lookup(ctx, c, dir, name); err != nil {
			break
		}
		if err = f.hold(ctx, w, &a); !errors.Is(err, ashlar.Stale) {
			return a, err
		}
	}
	if errors.Is(err, ashlar.Stale) && a.Inode == 0 { // the directory is gone
		err = ashlar.E("lookup", ashlar.NotExist, name, err)
	}
	return a, err
}

// hold sees to it that something can be used for a while though it is removed.
func (f *filesystem) hold(ctx context.Context, w *walk, a *ashlar.Attr) error {
	switch a.Type {
	case ashlar.TypeFile:
		h, err := f.fs.Open(ctx, ashlar.Cred{Checked: true}, a.Inode, file.Read|file.Direct)
		if err != nil {
			return err
		}
		release := func() { _ = h.Release(context.Background()) }
		if !f.again.releaseLater(w, release) {
			release()
		}
		return nil
	case ashlar.TypeSymlink:
		target, err := f.fs.Readlink(ctx, ashlar.Cred{Checked: true}, a.Inode)
		if err != nil {
			return err
		}
		ino := a.Inode
		f.again.countLink(ino, target, 1)
		release := func() { f.again.countLink(ino, target, -1) }
		if !f.again.releaseLater(w, release) {
			release()
		}
	}
	f.gone.remember(a)
	return nil
}

// refused is status for requests that a path led to: told ESTALE, the kernel walks
// it once more.
func (f *filesystem) refused(by *fuse.InHeader, op string, err error) fuse.Status {
	if errors.Is(err, ashlar.Stale) {
		f.again.note(by.Pid)
	}
	return f.status(op, err)
}

// unnamed is refused for requests that change a name in a directory: if that is gone
// on the second walk, too, it is not there.
func (f *filesystem) unnamed(by *fuse.InHeader, op string, err error) fuse.Status {
	if errors.Is(err, ashlar.Stale) && f.again.walkOf(by.Pid) != nil {
		return fuse.ENOENT
	}
	return f.refused(by, op, err)
}
