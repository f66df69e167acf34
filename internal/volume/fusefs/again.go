package fusefs

import (
	"context"
	"errors"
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
	// againFor is how long after an ESTALE a thread may be on its second walk, and
	// how long what it finds is held.
	againFor = time.Second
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
	told map[uint32]time.Time // by thread
	held int
	// links is the targets of symbolic links that were looked up.
	links map[ashlar.Inode]string
}

// note remembers that a thread is told ESTALE.
func (g *again) note(thread uint32) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.told == nil || len(g.told) >= againMax {
		g.told = map[uint32]time.Time{}
	}
	g.told[thread] = now
	g.any.Store(true)
}

// walks tells whether a thread may be on its second walk.
func (g *again) walks(thread uint32) bool {
	if !g.any.Load() {
		return false
	}
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for k, at := range g.told {
		if now.Sub(at) > againFor {
			delete(g.told, k)
		}
	}
	g.any.Store(len(g.told) > 0)
	_, ok := g.told[thread]
	return ok
}

// link returns the target of a symbolic link that is gone.
func (g *again) link(ino ashlar.Inode) (string, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	target, ok := g.links[ino]
	return target, ok
}

// seat takes a place among what is held, and returns it after againFor; false if
// there is none.
func (g *again) seat(release func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.held >= againMax {
		return false
	}
	g.held++
	time.AfterFunc(againFor, func() {
		release()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.held--
	})
	return true
}

// lookupAgain is a look-up on a second walk.
func (f *filesystem) lookupAgain(ctx context.Context, c ashlar.Cred, dir ashlar.Inode, name string) (a ashlar.Attr, err error) {
	for range againTries {
		if a, err = f.fs.Lookup(ctx, c, dir, name); err != nil {
			break
		}
		if err = f.hold(ctx, &a); !errors.Is(err, ashlar.Stale) {
			return a, err
		}
	}
	if errors.Is(err, ashlar.Stale) && a.Inode == 0 { // the directory is gone
		err = ashlar.E("lookup", ashlar.NotExist, name, err)
	}
	return a, err
}

// hold sees to it that something can be used for a while though it is removed.
func (f *filesystem) hold(ctx context.Context, a *ashlar.Attr) error {
	switch a.Type {
	case ashlar.TypeFile:
		h, err := f.fs.Open(ctx, ashlar.Cred{Checked: true}, a.Inode, file.Read|file.Direct)
		if err != nil {
			return err
		}
		release := func() { _ = h.Release(context.Background()) }
		if !f.again.seat(release) {
			release()
		}
		return nil
	case ashlar.TypeSymlink:
		target, err := f.fs.Readlink(ctx, ashlar.Cred{Checked: true}, a.Inode)
		if err != nil {
			return err
		}
		ino := a.Inode
		if f.again.seat(func() {
			f.again.mu.Lock()
			defer f.again.mu.Unlock()
			delete(f.again.links, ino)
		}) {
			f.again.mu.Lock()
			defer f.again.mu.Unlock()
			if f.again.links == nil {
				f.again.links = map[ashlar.Inode]string{}
			}
			f.again.links[ino] = target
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
	if errors.Is(err, ashlar.Stale) && f.again.walks(by.Pid) {
		return fuse.ENOENT
	}
	return f.refused(by, op, err)
}
