package file

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// term is the time of one session. What was begun under a lease is only done
// while it lasts, unless the lease is reclaimed (resume.go): it would be a late write (I-7).
type term struct {
	number uint64
	ctx    context.Context // ends with the session, before there is another
	end    context.CancelFunc
}

// nextTerm ends the present term.
func (fs *FS) nextTerm() {
	t := new(term)
	t.ctx, t.end = context.WithCancel(fs.work.Base)
	old := fs.term.Load()
	if old != nil {
		t.number = old.number + 1
	}
	if fs.term.Store(t); old != nil {
		old.end()
	}
}

// useIn is use for what changes data, and tells in which term that may be done.
func (fs *FS) useIn(ctx context.Context, i *inode, a metacache.Demand) (t *term, end func(), err error) {
	for {
		t = fs.term.Load() // before the session's lease is looked at
		end, err = i.use(ctx, a)
		if a := masterconn.ActingIn(ctx); err == nil && a != nil && a.Gateway != fs.o.Meta.Session() {
			end()
			return nil, nil, metacache.ErrSessionExpired // the NFS client may have moved to another gateway
		}
		if err != nil || fs.term.Load() == t {
			return t, end, err
		}
		end()
	}
}

// within does what changes data in the object at once, until the term is over.
func (t *term) within(ctx context.Context, f func(context.Context) error) error {
	if t.ctx.Err() != nil {
		return metacache.ErrSessionExpired
	}
	in, cancel := context.WithCancel(t.ctx)
	if d, ok := ctx.Deadline(); ok {
		in, cancel = context.WithDeadline(t.ctx, d)
	}
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	err := f(in)
	if err != nil && t.ctx.Err() != nil {
		return metacache.ErrSessionExpired
	}
	return err
}
