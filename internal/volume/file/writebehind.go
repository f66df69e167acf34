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

// Write-behind: the close of a small new file returns before its data is written. Many such files
// are written together. Their leases stay exclusive until then, so no other client sees the delay.
// The spool keeps the data in case this process dies (spooled.go).
const (
	// WriteBehindSize is the size of the largest such file, in bytes.
	WriteBehindSize = spool.FileSizeMax
	// WriteBehindMax limits the queued files. Beyond it, a close waits for its data.
	WriteBehindMax = 1024
	// WriteBehindDelay is how long a file waits for others.
	WriteBehindDelay = 20 * time.Millisecond
	// writeBehindAtOnce limits the concurrent writes of a batch that is committed together.
	// writeBehindGroups limits the concurrent batches.
	writeBehindAtOnce = 16
	writeBehindGroups = 4
	// writeBehindPause is how long write-behind stays off after a failure, so that a close reports a full disk.
	writeBehindPause = 10 * time.Second
	// UnreportedMax is how many closed files may have an unreported error before every
	// close waits for its data. No error is forgotten: at unreportedLimit, opening for writing fails.
	UnreportedMax   = 4096
	unreportedLimit = 2 * UnreportedMax
)

// writeBehind is the queue of closed files that are not written yet. mu guards it.
type writeBehind struct {
	fs      *FS
	mu      sync.Mutex
	waiting []closedFile
	n       int // waiting, and being written
	running bool
	failed  time.Time // when one could not be written, or something had no space

	reservation reservation
}

// closedFile is a queued file. It has the flags of the closed handle, and the number of errors that
// the handle has reported.
type closedFile struct {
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
	ok := i.known.bare && i.known.attr.Size == 0 && i.unsaved.end <= min(WriteBehindSize, uint64(i.known.ref.Layout.ChunkSize)) && i.known.attr.Nlink > 0
	ok = ok && (i.isSpooled() || i.maySpool())
	i.mu.Unlock()
	ok = ok && !i.syncsAtClose() && fs.headrooms.ample(quotas) && fs.files.unreportedErrors() < UnreportedMax
	b := &fs.writeBehind
	b.mu.Lock()
	defer b.mu.Unlock()
	return ok && b.n < WriteBehindMax && time.Since(b.failed) > writeBehindPause
}

// letGoLater is letGo for a file whose data is not written yet: its state stays
// until then, so that an open meanwhile finds it, and no write of that one is
// overtaken by an older writeback.
func (i *inode) letGoLater(flags Flags, errs uint64) {
	i.fs.files.mu.Lock()
	defer i.fs.files.mu.Unlock()
	i.queueClosed(flags, errs)
}

// queueClosed is letGoLater with files.mu held.
func (i *inode) queueClosed(flags Flags, errs uint64) {
	fs := i.fs
	b := &fs.writeBehind
	if i.opens.closing == 0 || errs < i.opens.heard {
		i.opens.heard = errs
	}
	i.opens.closing++
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append(b.waiting, closedFile{i, flags, errs})
	if b.n++; !b.running {
		b.running = true
		fs.work.Go(fs.writeBehind.write)
	}
}

// write writes closed files until there are none.
func (b *writeBehind) write() {
	for {
		_ = b.fs.work.WaitAtMost(b.fs.work.Base, nil, WriteBehindDelay)
		b.mu.Lock()
		all := b.waiting
		b.waiting = nil
		b.running = len(all) > 0
		b.mu.Unlock()
		if len(all) == 0 {
			return
		}
		var g errgroup.Group
		g.SetLimit(writeBehindGroups)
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
func (b *writeBehind) writeOut(all []closedFile) {
	ctx, cancel := b.fs.work.Context()
	defer cancel()
	var g errgroup.Group
	g.SetLimit(writeBehindAtOnce)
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
	i.failed.unreported = true
	if i.opens.writes <= 1 && i.writebacks.left == 0 && i.dirty.bytes == 0 { // nobody else wrote
		i.unsaved.forget()
	}
	fs.writeBehind.pause()
}

// owes tells whether there may be closed files that are not written, or could
// not be.
func (fs *FS) owes() bool {
	unreported := fs.files.unreportedErrors()
	fs.writeBehind.mu.Lock()
	defer fs.writeBehind.mu.Unlock()
	return fs.writeBehind.n > 0 || unreported > 0
}

// flushBeforeReplace writes and commits a file before a rename replaces another file with it, so that
// a crash leaves one of the two versions. It fails if the file could not be written.
func (fs *FS) flushBeforeReplace(ctx context.Context, cred ashlar.Cred, parent ashlar.Inode, name string) error {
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
		return fs.files.takeError(ino)
	}
	fs.files.mu.Lock()
	i.mu.Lock()
	errs := i.failed.alreadyReported()
	i.failed.unreported = false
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
