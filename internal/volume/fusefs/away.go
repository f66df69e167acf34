package fusefs

import (
	"context"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// df(1) looks at every mount: at its root, and at how much space there is. It does not
// wait for a cluster that is away, but is told what was known last. So is whoever else
// asks for that; all other requests wait, and what they are told is right.

const (
	// awayAfter is how long is waited for an answer at least, and awayLook how often
	// it is looked then whether the session's lease holds.
	awayAfter = time.Second
	awayLook  = 100 * time.Millisecond
	// spacesMax is how many directories are remembered that somebody asked about.
	spacesMax = 256
)

// lastKnown is what was known last of the root and of space, by the directory asked about.
type lastKnown struct {
	mu     sync.Mutex
	root   ashlar.Attr
	spaces map[ashlar.Inode]wire.StatFSReply
}

// unlessAway returns a context that ends when the masters are away.
func (f *filesystem) unlessAway(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	var look *time.Timer
	look = time.AfterFunc(awayAfter, func() {
		if f.fs.Away() {
			cancel()
		} else if ctx.Err() == nil {
			look.Reset(awayLook)
		}
	})
	return ctx, cancel
}

// getAttr returns attributes, of what is gone, too, if somebody here may hold it.
func (f *filesystem) getAttr(h *fuse.InHeader) (ashlar.Attr, error) {
	ino := f.inode(h.NodeId)
	if o, _ := f.refreshes.by(h.Pid); o != nil && o.Inode() == ino {
		return o.Attr(), nil
	}
	ctx, cancel := f.context()
	defer cancel()
	if ino != f.fs.Root() {
		last := f.dropped.last(ino)
		a, err := f.fs.GetAttr(ctx, f.cred(h), ino)
		if err == nil {
			f.awaitSize(h, &a, last)
		}
		return f.gone.fallBack(ctx, ino, a, err)
	}
	ctx, cancel = f.unlessAway(ctx)
	defer cancel()
	a, err := f.fs.GetAttr(ctx, f.cred(h), ino)
	l := &f.lastKnown
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.root = a
	} else if ctx.Err() != nil && l.root.Inode != 0 {
		return l.root, nil
	}
	return a, err
}

// freeSpace returns how much space there is in a directory.
func (f *filesystem) freeSpace(c ashlar.Cred, ino ashlar.Inode) (wire.StatFSReply, error) {
	ctx, cancel := f.context()
	defer cancel()
	ctx, cancel = f.unlessAway(ctx)
	defer cancel()
	s, err := f.fs.StatSpace(ctx, c, ino)
	l := &f.lastKnown
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		if l.spaces == nil || len(l.spaces) >= spacesMax {
			l.spaces = map[ashlar.Inode]wire.StatFSReply{f.fs.Root(): l.spaces[f.fs.Root()]}
		}
		l.spaces[ino] = s
		return s, nil
	}
	if old, ok := l.spaces[ino]; ok && ctx.Err() != nil {
		return old, nil
	}
	if old := l.spaces[f.fs.Root()]; old.Total > 0 && ctx.Err() != nil {
		return old, nil
	}
	return s, err
}
