package host

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// How files are opened here: no cache above keeps what is read and written.
const (
	ReadFlags  = file.Read | file.Direct
	WriteFlags = file.Read | file.Write | file.Direct | file.Resent
)

// closeAfter is how long handles stay that are not used. It is the note of an open that keeps its file.
const closeAfter = 2 * time.Second

// filesMany is of how many files a host keeps handles that long. They take more memory than all else of an open.
const filesMany = 4096

// unusedFor returns how long handles stay now.
func (t *Tenant) unusedFor() time.Duration {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	if t.term.files > filesMany {
		return closeAfter / 20
	}
	return closeAfter
}

// handles is a file that a tenant has used lately.
type handles struct {
	ino ashlar.Inode

	// Guarded by Host.mu.
	users   int
	used    time.Time
	closing bool // for not being used
	watched []watched

	turn        gate // guards the rest, and is had while they are opened and closed
	read, write *file.Handle
}

// File returns a handle of a regular file, whoever asks. All that the tenant writes goes through one, which tells what
// of it failed. done must be called.
func (t *Tenant) File(ctx context.Context, fs *file.FS, ino ashlar.Inode, write bool) (h *file.Handle, done func(), err error) {
	f := t.use(ino)
	if h, err = t.open(ctx, f, fs, write); err != nil {
		t.unuse(f)
		return nil, nil, err
	}
	return h, func() { t.unuse(f) }, nil
}

// Made takes over the handle by which a file was made, with WriteFlags.
func (t *Tenant) Made(ctx context.Context, h *file.Handle) {
	f := t.use(h.Inode())
	defer t.unuse(f)
	if f.turn.enter(ctx) {
		defer f.turn.leave()
		if f.write == nil {
			f.write = h
			t.watch(f, h)
			return
		}
	}
	_ = h.Close(ctx) // nothing was written through it
}

func (t *Tenant) use(ino ashlar.Inode) *handles {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	f := t.files[ino]
	if f == nil {
		f = &handles{ino: ino, turn: make(gate, 1)}
		t.files[ino] = f
		t.term.files++
		t.schedule()
	}
	f.users++
	return f
}

func (t *Tenant) unuse(f *handles) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	f.users--
	f.used = time.Now()
}

func (t *Tenant) open(ctx context.Context, f *handles, fs *file.FS, write bool) (h *file.Handle, err error) {
	if !f.turn.enter(ctx) {
		return nil, ctx.Err()
	}
	defer f.turn.leave()
	at, flags := &f.read, ReadFlags
	if write || f.write != nil {
		at, flags = &f.write, WriteFlags
	}
	if *at == nil {
		if *at, err = fs.Open(ctx, ashlar.Cred{Checked: true}, f.ino, flags); err == nil {
			t.watch(f, *at)
		}
	}
	return *at, err
}

// Release closes the handles of a file, unless they are in use.
func (t *Tenant) Release(ctx context.Context, ino ashlar.Inode) {
	t.h.mu.Lock()
	f := t.files[ino]
	t.h.mu.Unlock()
	if f != nil && f.turn.enter(ctx) {
		defer f.turn.leave()
		t.release(ctx, f)
	}
}

// release is Release for who has the turn. Whoever asks for the file meanwhile waits, and then learns by the verifier
// if something could not be written.
func (t *Tenant) release(ctx context.Context, f *handles) {
	t.h.mu.Lock()
	used := f.users > 0
	t.h.mu.Unlock()
	if !used {
		if f.write != nil && f.write.Close(ctx) != nil {
			t.Unwritten(f.ino)
		}
		if f.read != nil {
			_ = f.read.Close(ctx) // noteFailures sees a failure that it reports
		}
		f.read, f.write = nil, nil
	}
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	if !used {
		t.noteFailures(f)
		f.watched = nil
	}
	if f.closing = false; !used && f.users == 0 && t.files[f.ino] == f {
		delete(t.files, f.ino)
		t.term.files--
	}
}

// closeUnused has the handles closed that were not used after a time, each file by itself: one whose chunkservers are
// away holds up no other.
func (t *Tenant) closeUnused(after time.Time) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for _, f := range t.files {
		if f.users > 0 || f.used.After(after) || f.closing && t.going.Err() == nil {
			continue
		}
		f.closing = true
		go func() {
			f.turn <- struct{}{}
			defer f.turn.leave()
			t.release(t.term.ctx, f)
		}()
	}
}
