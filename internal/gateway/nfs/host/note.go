package host

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Most files are open for a moment, and deny nothing. Such an open costs no entry of the log while the file's lease is
// here and says that nothing is denied: the masters recall that before anybody denies something, or removes the file,
// and are told of the open before it is returned. Otherwise they are told after logAfter, or twice that.
const logAfter = 250 * time.Millisecond

// unlogged is an open that the masters may not know. Host.mu guards it.
type unlogged struct {
	note  wire.Note
	file  *handles // is in use for it
	since time.Time
	sent  bool // they may
}

// Attach has tenants' files be of a volume, too.
func (h *Host) Attach(fs *file.FS) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.volumes = append(h.volumes, fs)
	fs.OnReturn(func(ino ashlar.Inode) {
		h.mu.Lock()
		m := h.now
		h.mu.Unlock()
		if m == nil {
			return
		}
		if err := h.logFile(m.ctx, m, ino); err != nil && !Unsure(err) && m.ctx.Err() == nil {
			h.log.Warn("nfs: cannot record an open file with the masters", "inode", ino, "err", err)
		}
	})
}

// Open is Put of a new note of an open file, which may be put off.
func (t *Tenant) Open(ctx context.Context, fs *file.FS, n wire.Note) error {
	f := t.use(n.Inode)
	defer t.unuse(f)
	if _, err := t.open(ctx, f, fs, n.Access&wire.ShareWrite != 0); err != nil {
		return err
	}
	if n.Deny == 0 && t.putOff(fs, f, n) {
		return nil
	}
	return t.Put(ctx, n)
}

func (t *Tenant) putOff(fs *file.FS, f *handles, n wire.Note) bool {
	m := t.term
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	if !m.undenied(fs, n.Inode) {
		return false
	}
	f.users++
	t.unlogged[n.Key] = &unlogged{note: n, file: f, since: time.Now()}
	if m.unlogged[n.Inode] == nil {
		m.unlogged[n.Inode] = map[*Tenant]int{}
	}
	m.unlogged[n.Inode][t]++
	return true
}

// undenied tells whether surely no open of a file denies anything. Host.mu must be held.
func (m *term) undenied(fs *file.FS, ino ashlar.Inode) bool {
	return m.denying[ino] == 0 && fs.Undenied(ino)
}

// Denied tells whether any open of a file denies an access.
func (t *Tenant) Denied(ctx context.Context, fs *file.FS, ino ashlar.Inode, access wire.Share) (bool, error) {
	t.h.mu.Lock()
	free := t.term.undenied(fs, ino)
	t.h.mu.Unlock()
	if free {
		return false, nil
	}
	var r wire.TenantAnswer
	err := t.ask(ctx, &wire.TestShare{Inode: ino, Access: access}, &r)
	return r.Yes, err
}

// Put has the masters keep a note, or without a value delete it. Its key is below 1<<63. It fails as Busy if it is
// an open that others exclude.
func (t *Tenant) Put(ctx context.Context, n wire.Note) (err error) {
	if n.Deny == 0 {
		err = t.Log(ctx, n.Key)
	} else {
		over := t.h.deny(t.term, n.Inode)
		defer func() {
			if ctx.Err() == nil {
				over()
				return
			}
			t.Abandon() // until then it may still take effect
			t.h.tasks.Go(func() { <-t.gone; over() })
		}()
		err = t.h.logFile(ctx, t.term, n.Inode)
	}
	if err != nil {
		return err
	}
	return t.send(ctx, []wire.Note{n}, false)
}

// deny has no open of a file be put off until over is called: a session's own lease is not recalled.
func (h *Host) deny(m *term, ino ashlar.Inode) (over func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	m.denying[ino]++
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, fs := range h.volumes {
			fs.Doubt(ino)
		}
		if m.denying[ino]--; m.denying[ino] == 0 {
			delete(m.denying, ino)
		}
	}
}

// Close deletes the note of an open file.
func (t *Tenant) Close(ctx context.Context, n wire.Note) error {
	t.h.mu.Lock()
	u := t.unlogged[n.Key]
	unknown := u != nil && !u.sent
	if unknown {
		t.forget(u)
	}
	t.h.mu.Unlock()
	if unknown {
		return nil
	}
	n.Value = nil
	return t.Put(ctx, n)
}

// Drop has a note deleted soon that does no harm if it stays. Its key is not used again.
func (t *Tenant) Drop(key uint64) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.dropped = append(t.dropped, wire.Note{Key: key})
	t.schedule()
}

// Log has the masters know an open that was put off.
func (t *Tenant) Log(ctx context.Context, key uint64) error {
	t.h.mu.Lock()
	u := t.unlogged[key]
	t.h.mu.Unlock()
	if u == nil {
		return nil
	}
	return t.logSome(ctx, func(x *unlogged) bool { return x == u })
}

// logFile has them know all opens of a file.
func (h *Host) logFile(ctx context.Context, m *term, ino ashlar.Inode) error {
	h.mu.Lock()
	tenants := slices.Collect(maps.Keys(m.unlogged[ino]))
	h.mu.Unlock()
	for _, t := range tenants {
		if err := t.logSome(ctx, func(u *unlogged) bool { return u.note.Inode == ino }); err != nil {
			return err
		}
	}
	return nil
}

func (t *Tenant) logSome(ctx context.Context, pick func(*unlogged) bool) error {
	return t.log(ctx, pick, func(notes []wire.Note) error { return t.send(ctx, notes, false) })
}

// log has some opens sent that were put off, and what was dropped.
func (t *Tenant) log(ctx context.Context, pick func(*unlogged) bool, send func([]wire.Note) error) error {
	if !t.logging.enter(ctx) {
		return ErrMoved
	}
	defer t.logging.leave()
	var picked []*unlogged
	t.h.mu.Lock()
	notes := t.dropped
	t.dropped = nil
	for _, u := range t.unlogged {
		if pick(u) {
			u.sent = true
			picked, notes = append(picked, u), append(notes, u.note)
		}
	}
	t.h.mu.Unlock()
	if err := send(notes); err != nil {
		return err
	}
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for _, u := range picked {
		t.forget(u)
	}
	return nil
}

// send puts notes; with leave the turn ends with the last.
func (t *Tenant) send(ctx context.Context, notes []wire.Note, leave bool) error {
	for len(notes) > wire.NotesMax || len(notes) > 0 && !leave {
		n := min(len(notes), wire.NotesMax)
		if err := t.ask(ctx, &wire.PutNotes{Notes: wire.Notes{List: notes[:n]}}, nil); err != nil {
			return err
		}
		notes = notes[n:]
	}
	if !leave {
		return nil
	}
	return t.ask(ctx, &wire.LeaveTenant{Notes: wire.Notes{List: notes}}, nil)
}

// forget has an open be none that is put off. Host.mu must be held.
func (t *Tenant) forget(u *unlogged) {
	if t.unlogged[u.note.Key] != u {
		return
	}
	delete(t.unlogged, u.note.Key)
	u.file.users--
	all := t.term.unlogged[u.note.Inode]
	if all[t]--; all[t] == 0 {
		delete(all, t)
	}
	if len(all) == 0 {
		delete(t.term.unlogged, u.note.Inode)
	}
}

func (t *Tenant) forgetUnlogged() {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for _, u := range t.unlogged {
		t.forget(u)
	}
}

// schedule has what is put off done in time. Host.mu must be held.
func (t *Tenant) schedule() {
	if t.chores == nil {
		t.chores = time.AfterFunc(logAfter, t.doChores)
	}
}

func (t *Tenant) doChores() {
	if !t.Join() {
		return
	}
	defer t.Part()
	now := time.Now()
	if err := t.logSome(t.term.ctx, func(u *unlogged) bool { return now.Sub(u.since) >= logAfter }); err != nil {
		t.Abandon()
	}
	t.closeUnused(now.Add(-t.unusedFor()))
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	if t.chores = nil; len(t.files)+len(t.dropped) > 0 {
		t.schedule()
	}
}
