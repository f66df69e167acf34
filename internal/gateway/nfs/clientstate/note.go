package clientstate

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Most opens are short and deny nothing. Such an open costs no log entry while this gateway holds the file's lease, and
// that lease shows no deny mode. The masters recall the lease before another client denies access or removes the file,
// and the gateway reports the open before it returns the lease. Otherwise it reports the open after one or two times
// logAfter.
const logAfter = 250 * time.Millisecond

// unlogged is an open that the masters may not know. Manager.mu guards it.
type unlogged struct {
	note  wire.NFSEntry
	file  *handles // is in use for it
	since time.Time
	sent  bool // the masters may know it
}

// Attach adds a volume whose files clients may open.
func (mgr *Manager) Attach(fs *file.FS) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	mgr.volumes = append(mgr.volumes, fs)
	fs.OnReturn(func(ino ashlar.Inode) {
		mgr.mu.Lock()
		m := mgr.now
		mgr.mu.Unlock()
		if m == nil {
			return
		}
		if err := mgr.logFile(m.ctx, m, ino); err != nil && !Unsure(err) && m.ctx.Err() == nil {
			mgr.log.Warn("nfs: cannot record an open file with the masters", "inode", ino, "err", err)
		}
	})
}

// Open is like Put for the note of a new open, but may defer the note.
func (rec *Record) Open(ctx context.Context, fs *file.FS, n wire.NFSEntry) error {
	f := rec.use(n.Inode)
	defer rec.unuse(f)
	if _, err := rec.open(ctx, f, fs, n.Access&wire.ShareWrite != 0); err != nil {
		return err
	}
	if n.Deny == 0 && rec.putOff(fs, f, n) {
		return nil
	}
	return rec.Put(ctx, n)
}

func (rec *Record) putOff(fs *file.FS, f *handles, n wire.NFSEntry) bool {
	m := rec.term
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	if !m.undenied(fs, n.Inode) {
		return false
	}
	f.users++
	rec.unlogged[n.Key] = &unlogged{note: n, file: f, since: time.Now()}
	if m.unlogged[n.Inode] == nil {
		m.unlogged[n.Inode] = map[*Record]int{}
	}
	m.unlogged[n.Inode][rec]++
	return true
}

// undenied reports whether it is certain that no open of a file has a deny mode. Manager.mu must be held.
func (m *term) undenied(fs *file.FS, ino ashlar.Inode) bool {
	return m.denying[ino] == 0 && fs.Undenied(ino)
}

// Denied tells whether any open of a file denies an access.
func (rec *Record) Denied(ctx context.Context, fs *file.FS, ino ashlar.Inode, access wire.Share) (bool, error) {
	rec.manager.mu.Lock()
	free := rec.term.undenied(fs, ino)
	rec.manager.mu.Unlock()
	if free {
		return false, nil
	}
	var r wire.NFSClientAnswer
	err := rec.ask(ctx, &wire.TestShare{Inode: ino, Access: access}, &r)
	return r.Yes, err
}

// Put has the masters keep a note, or without a value delete it. Its key is below 1<<63. It fails as Busy if it is
// an open that others exclude.
func (rec *Record) Put(ctx context.Context, n wire.NFSEntry) (err error) {
	if n.Deny == 0 {
		err = rec.Log(ctx, n.Key)
	} else {
		over := rec.manager.deny(rec.term, n.Inode)
		defer func() {
			if ctx.Err() == nil {
				over()
				return
			}
			rec.Abandon() // until then it may still take effect
			rec.manager.tasks.Go(func() { <-rec.gone; over() })
		}()
		err = rec.manager.logFile(ctx, rec.term, n.Inode)
	}
	if err != nil {
		return err
	}
	return rec.send(ctx, []wire.NFSEntry{n}, false)
}

// deny prevents deferred opens of a file until over is called, because the masters do not recall a session's own lease.
func (mgr *Manager) deny(m *term, ino ashlar.Inode) (over func()) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	m.denying[ino]++
	return func() {
		mgr.mu.Lock()
		defer mgr.mu.Unlock()
		for _, fs := range mgr.volumes {
			fs.Doubt(ino)
		}
		if m.denying[ino]--; m.denying[ino] == 0 {
			delete(m.denying, ino)
		}
	}
}

// Close deletes the note of an open file.
func (rec *Record) Close(ctx context.Context, n wire.NFSEntry) error {
	rec.manager.mu.Lock()
	u := rec.unlogged[n.Key]
	unknown := u != nil && !u.sent
	if unknown {
		rec.forget(u)
	}
	rec.manager.mu.Unlock()
	if unknown {
		return nil
	}
	n.Value = nil
	return rec.Put(ctx, n)
}

// Drop has a note deleted soon that does no harm if it stays. Its key is not used again.
func (rec *Record) Drop(key uint64) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	rec.dropped = append(rec.dropped, wire.NFSEntry{Key: key})
	rec.schedule()
}

// Log sends a deferred open to the masters.
func (rec *Record) Log(ctx context.Context, key uint64) error {
	rec.manager.mu.Lock()
	u := rec.unlogged[key]
	rec.manager.mu.Unlock()
	if u == nil {
		return nil
	}
	return rec.logSome(ctx, func(x *unlogged) bool { return x == u })
}

// logFile sends all deferred opens of a file to the masters.
func (mgr *Manager) logFile(ctx context.Context, m *term, ino ashlar.Inode) error {
	mgr.mu.Lock()
	records := slices.Collect(maps.Keys(m.unlogged[ino]))
	mgr.mu.Unlock()
	for _, rec := range records {
		if err := rec.logSome(ctx, func(u *unlogged) bool { return u.note.Inode == ino }); err != nil {
			return err
		}
	}
	return nil
}

func (rec *Record) logSome(ctx context.Context, pick func(*unlogged) bool) error {
	return rec.log(ctx, pick, func(notes []wire.NFSEntry) error { return rec.send(ctx, notes, false) })
}

// log sends the picked deferred opens, and the deletions of dropped notes.
func (rec *Record) log(ctx context.Context, pick func(*unlogged) bool, send func([]wire.NFSEntry) error) error {
	if !rec.logging.enter(ctx) {
		return ErrMoved
	}
	defer rec.logging.leave()
	var picked []*unlogged
	rec.manager.mu.Lock()
	notes := rec.dropped
	rec.dropped = nil
	for _, u := range rec.unlogged {
		if pick(u) {
			u.sent = true
			picked, notes = append(picked, u), append(notes, u.note)
		}
	}
	rec.manager.mu.Unlock()
	if err := send(notes); err != nil {
		return err
	}
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	for _, u := range picked {
		rec.forget(u)
	}
	return nil
}

// send stores notes. With leave, the last request also releases the record.
func (rec *Record) send(ctx context.Context, notes []wire.NFSEntry, leave bool) error {
	for len(notes) > wire.NFSEntriesMax || len(notes) > 0 && !leave {
		n := min(len(notes), wire.NFSEntriesMax)
		if err := rec.ask(ctx, &wire.PutNFSEntries{NFSEntries: wire.NFSEntries{List: notes[:n]}}, nil); err != nil {
			return err
		}
		notes = notes[n:]
	}
	if !leave {
		return nil
	}
	return rec.ask(ctx, &wire.LeaveNFSClient{NFSEntries: wire.NFSEntries{List: notes}}, nil)
}

// forget removes an open from the deferred opens. Manager.mu must be held.
func (rec *Record) forget(u *unlogged) {
	if rec.unlogged[u.note.Key] != u {
		return
	}
	delete(rec.unlogged, u.note.Key)
	u.file.users--
	all := rec.term.unlogged[u.note.Inode]
	if all[rec]--; all[rec] == 0 {
		delete(all, rec)
	}
	if len(all) == 0 {
		delete(rec.term.unlogged, u.note.Inode)
	}
}

func (rec *Record) forgetUnlogged() {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	for _, u := range rec.unlogged {
		rec.forget(u)
	}
}

// schedule starts the timer for deferred work. Manager.mu must be held.
func (rec *Record) schedule() {
	if rec.chores == nil {
		rec.chores = time.AfterFunc(logAfter, rec.doChores)
	}
}

func (rec *Record) doChores() {
	if !rec.Join() {
		return
	}
	defer rec.Part()
	now := time.Now()
	if err := rec.logSome(rec.term.ctx, func(u *unlogged) bool { return now.Sub(u.since) >= logAfter }); err != nil {
		rec.Abandon()
	}
	rec.closeUnused(now.Add(-rec.unusedFor()))
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	if rec.chores = nil; len(rec.files)+len(rec.dropped) > 0 {
		rec.schedule()
	}
}
