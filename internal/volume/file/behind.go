package file

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Files that are new, small and closed are written behind the close: many
// together, while whoever closed them goes on. Nobody else can tell, as their
// lease is exclusive until then. The spool keeps them in case this process dies (spooled.go).
const (
	// BehindSize is the largest of them, in bytes.
	BehindSize = spool.FileSizeMax
	// BehindMax is how many wait, or are being written, at most; a close waits
	// for its own beyond.
	BehindMax = 1024
	// BehindDelay is how long they wait for others.
	BehindDelay = 20 * time.Millisecond
	// behindAtOnce and behindGroups are how many are written at a time: of those
	// that are committed together, and such groups.
	behindAtOnce = 16
	behindGroups = 4
	// behindPause is how long nothing is written behind after it failed: a close
	// is to report that there is no room.
	behindPause = 10 * time.Second
	// UntoldMax is how many closed files may have an unreported error before every
	// close waits for its data. No error is forgotten: at untoldLimit, opening for writing fails.
	UntoldMax   = 4096
	untoldLimit = 2 * UntoldMax
)

// behind is closed files that are to be written. mu guards it.
type behind struct {
	fs      *FS
	mu      sync.Mutex
	waiting []closed
	n       int // waiting, and being written
	running bool
	failed  time.Time // when one could not be written, or something had no room

	allowance allowance
}

// closed is a file with the flags of the handle that was closed, and how many of
// the file's errors that has told.
type closed struct {
	i     *inode
	flags Flags
	errs  uint64
}

// mayWait tells whether a file is one of those that are written behind their close.
func (i *inode) mayWait(flags Flags) bool {
	fs := i.fs
	if !fs.o.WriteBehind || flags&(Write|Through) != Write || fs.Holds(i.id) != wire.LeaseExclusive {
		return false
	}
	i.mu.Lock()
	quotas := scopeOf(&i.known.attr)
	ok := i.known.bare && i.known.attr.Size == 0 && i.unsaved.end <= min(BehindSize, uint64(i.known.ref.Layout.ChunkSize)) && i.known.attr.Nlink > 0
	ok = ok && (i.isSpooled() || i.maySpool())
	i.mu.Unlock()
	ok = ok && !i.syncsAtClose() && fs.rooms.ample(quotas) && fs.files.untoldErrors() < UntoldMax
	b := &fs.behind
	b.mu.Lock()
	defer b.mu.Unlock()
	return ok && b.n < BehindMax && time.Since(b.failed) > behindPause
}

// letGoLater is letGo for a file whose data is not written yet: its state stays
// until then, so that an open meanwhile finds it, and no write of that one is
// overtaken by an older run.
func (i *inode) letGoLater(flags Flags, errs uint64) {
	i.fs.files.mu.Lock()
	defer i.fs.files.mu.Unlock()
	i.closeBehind(flags, errs)
}

// closeBehind is letGoLater with files.mu held.
func (i *inode) closeBehind(flags Flags, errs uint64) {
	fs := i.fs
	b := &fs.behind
	if i.opens.closing == 0 || errs < i.opens.heard {
		i.opens.heard = errs
	}
	i.opens.closing++
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append(b.waiting, closed{i, flags, errs})
	if b.n++; !b.running {
		b.running = true
		fs.work.Go(fs.behind.write)
	}
}

// write writes closed files until there are none.
func (b *behind) write() {
	for {
		_ = b.fs.work.WaitAtMost(b.fs.work.Base, nil, BehindDelay)
		b.mu.Lock()
		all := b.waiting
		b.waiting = nil
		b.running = len(all) > 0
		b.mu.Unlock()
		if len(all) == 0 {
			return
		}
		var g errgroup.Group
		g.SetLimit(behindGroups)
		for part := range slices.Chunk(all, wire.CommitsMax) {
			g.Go(func() error {
				b.writeOut(part)
				b.mu.Lock()
				b.n -= len(part)
				b.mu.Unlock()
				return nil
			})
		}
		_ = g.Wait()
	}
}

// writeOut writes and commits what is buffered of closed files.
func (b *behind) writeOut(all []closed) {
	ctx, cancel := b.fs.work.Context()
	defer cancel()
	var g errgroup.Group
	g.SetLimit(behindAtOnce)
	for _, c := range all {
		g.Go(func() error { return c.i.flush(ctx, false) })
	}
	if g.Wait() == nil {
		var files []*inode
		for _, c := range all {
			if c.i.failures() == c.errs { // otherwise its size would tell of data that is not there
				files = append(files, c.i)
			}
		}
		b.fs.commitAll(ctx, files)
	}
	for _, c := range all {
		c.i.wroteOut(ctx, c.errs)
		c.i.letGo(c.flags)
	}
}

// wroteOut commits what is not, and keeps the error of a closed file, of which
// that many were told, for whoever opens it next. Nothing is committed of one
// that could not be written.
func (i *inode) wroteOut(ctx context.Context, errs uint64) {
	fs := i.fs
	err := i.flush(ctx, false)
	if err == nil && i.failures() == errs {
		err = i.commit(ctx)
	}
	fs.files.mu.Lock()
	defer fs.files.mu.Unlock()
	i.opens.closing--
	i.mu.Lock()
	defer i.mu.Unlock()
	if err == nil && i.failed.n == errs || fs.work.Base.Err() != nil {
		return
	}
	if err != nil {
		i.fail(err)
		fs.o.Logger.Error("write lost: cannot write buffered data after the file was closed", "inode", i.id, "err", err)
	}
	i.failed.untold = true
	if i.opens.writes <= 1 && i.runs.left == 0 && i.dirty.bytes == 0 { // nobody else wrote
		i.unsaved.forget()
	}
	fs.behind.pause()
}

// owes tells whether there may be closed files that are not written, or could
// not be.
func (fs *FS) owes() bool {
	untold := fs.files.untoldErrors()
	fs.behind.mu.Lock()
	defer fs.behind.mu.Unlock()
	return fs.behind.n > 0 || untold > 0
}

// settle writes a file before a rename gives it the place of another: who
// replaces a file by a whole new one finds one of the two after a crash. One that
// could not be written replaces nothing.
func (fs *FS) settle(ctx context.Context, cred ashlar.Cred, parent ashlar.Inode, name string) error {
	ino, ok := fs.CachedName(parent, name)
	if !ok {
		if !fs.owes() {
			return nil
		}
		a, err := fs.Lookup(ctx, cred, parent, name)
		if err != nil {
			return err
		}
		ino = a.Inode
	}
	if ino == 0 {
		return nil
	}
	i := fs.files.state(ino)
	if i == nil {
		return fs.files.tell(ino)
	}
	fs.files.mu.Lock()
	i.mu.Lock()
	errs := i.failed.told()
	i.failed.untold = false
	if i.opens.closing > 0 { // what failed since it was closed is not told yet
		errs = min(errs, i.opens.heard)
	}
	i.mu.Unlock()
	fs.files.mu.Unlock()
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	if i.failures() == errs {
		if err := i.commit(ctx); err != nil {
			return err
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.failed.n != errs { // perhaps with the session, and nothing was left to commit
		i.failed.reported = i.failed.n
		return i.failed.last
	}
	return nil
}
