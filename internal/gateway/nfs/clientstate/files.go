package clientstate

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// The flags with which files are opened. No cache above the handle keeps the data.
const (
	ReadFlags  = file.Read | file.Direct
	WriteFlags = file.Read | file.Write | file.Direct | file.Resent
)

// closeAfter is how long unused handles stay open. The note of an open keeps its file alive without them.
const closeAfter = 2 * time.Second

// filesMany is the number of files up to which handles stay that long. Handles take most of the memory of an open.
const filesMany = 4096

// unusedFor returns how long handles stay now.
func (rec *Record) unusedFor() time.Duration {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	if rec.term.files > filesMany {
		return closeAfter / 20
	}
	return closeAfter
}

// handles has the handles of a file that a client has used recently.
type handles struct {
	ino ashlar.Inode

	// Guarded by Manager.mu.
	users   int
	used    time.Time
	closing bool // for not being used
	watched []watched

	lock        gate // guards the rest, and is held while the handles are opened and closed
	read, write *file.Handle
}

// File returns a handle of a regular file, without a permission check. All writes of the client use one handle, which
// reports their failures. done must be called.
func (rec *Record) File(ctx context.Context, fs *file.FS, ino ashlar.Inode, write bool) (h *file.Handle, done func(), err error) {
	f := rec.use(ino)
	if h, err = rec.open(ctx, f, fs, write); err != nil {
		rec.unuse(f)
		return nil, nil, err
	}
	return h, func() { rec.unuse(f) }, nil
}

// Made takes over the handle by which a file was made, with WriteFlags.
func (rec *Record) Made(ctx context.Context, h *file.Handle) {
	f := rec.use(h.Inode())
	defer rec.unuse(f)
	if f.lock.enter(ctx) {
		defer f.lock.leave()
		if f.write == nil {
			f.write = h
			rec.watch(f, h)
			return
		}
	}
	_ = h.Close(ctx) // nothing was written through it
}

func (rec *Record) use(ino ashlar.Inode) *handles {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	f := rec.files[ino]
	if f == nil {
		f = &handles{ino: ino, lock: make(gate, 1)}
		rec.files[ino] = f
		rec.term.files++
		rec.schedule()
	}
	f.users++
	return f
}

func (rec *Record) unuse(f *handles) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	f.users--
	f.used = time.Now()
}

func (rec *Record) open(ctx context.Context, f *handles, fs *file.FS, write bool) (h *file.Handle, err error) {
	if !f.lock.enter(ctx) {
		return nil, ctx.Err()
	}
	defer f.lock.leave()
	at, flags := &f.read, ReadFlags
	if write || f.write != nil {
		at, flags = &f.write, WriteFlags
	}
	if *at == nil {
		if *at, err = fs.Open(ctx, ashlar.Cred{Checked: true}, f.ino, flags); err == nil {
			rec.watch(f, *at)
		}
	}
	return *at, err
}

// Release closes the handles of a file, unless they are in use.
func (rec *Record) Release(ctx context.Context, ino ashlar.Inode) {
	rec.manager.mu.Lock()
	f := rec.files[ino]
	rec.manager.mu.Unlock()
	if f != nil && f.lock.enter(ctx) {
		defer f.lock.leave()
		rec.release(ctx, f)
	}
}

// release is Release for a caller that holds f.lock. Requests for the file wait meanwhile, and then learn from the
// verifier whether a write has failed.
func (rec *Record) release(ctx context.Context, f *handles) {
	rec.manager.mu.Lock()
	used := f.users > 0
	rec.manager.mu.Unlock()
	if !used {
		if f.write != nil && f.write.Close(ctx) != nil {
			rec.Unwritten(f.ino)
		}
		if f.read != nil {
			_ = f.read.Close(ctx) // noteFailures sees a failure that it reports
		}
		f.read, f.write = nil, nil
	}
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	if !used {
		rec.noteFailures(f)
		f.watched = nil
	}
	if f.closing = false; !used && f.users == 0 && rec.files[f.ino] == f {
		delete(rec.files, f.ino)
		rec.term.files--
	}
}

// closeUnused closes the handles that were not used after a time. It closes each file in its own goroutine, so that
// unreachable chunkservers delay no other file.
func (rec *Record) closeUnused(after time.Time) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	for _, f := range rec.files {
		if f.users > 0 || f.used.After(after) || f.closing && rec.going.Err() == nil {
			continue
		}
		f.closing = true
		go func() {
			f.lock <- struct{}{}
			defer f.lock.leave()
			rec.release(rec.term.ctx, f)
		}()
	}
}
