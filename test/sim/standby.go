package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// An application runs on one host and keeps its state in a file. When it hangs, a standby on
// another host takes over. The first host then still has buffered renames and removals, and
// none of them may undo a change that the standby has synced (I-7).

const (
	stateName = "state"
	// failoverTime is how long the active host may make no progress.
	failoverTime = time.Second
	// statePause is the longest time between a change of the state and the next read.
	statePause = 150 * time.Millisecond
	// warmUpTime lets a new mount get the leases without which it buffers no rename.
	warmUpTime = 500 * time.Millisecond
	// renameWait is how long the failover fault waits for a rename.
	renameWait = 2 * time.Second
)

// standbyService is the application's directory and the changes of the state file.
type standbyService struct {
	dir      ashlar.Inode
	active   *worker
	progress time.Time // of the active worker
	changes  []*stateChange
	renamed  chan string // receives the host after a rename without a sync, if a fault waits for that
}

// stateChange gives the state file a value. Value 0 is no file, or an empty one.
type stateChange struct {
	value uint64
	// The times at which the change began, returned, and was known to be durable. The last
	// two may be history.Never.
	call, returned, synced int64
}

// allows reports whether a read that began at a time may return a value. It may not if a later
// change than the one with that value was durable by then.
func (s *standbyService) allows(value uint64, call int64) bool {
	newest := int64(-1) // the beginning of the latest change that was durable
	for _, c := range s.changes {
		if c.synced < call {
			newest = max(newest, c.call)
		}
	}
	return value == 0 && newest < 0 ||
		slices.ContainsFunc(s.changes, func(c *stateChange) bool { return c.value == value && c.returned >= newest })
}

// serve reads and changes the state if this host is the active one, or takes over.
func (w *worker) serve() {
	s := &w.c.service
	if s.active != w && time.Since(s.progress) < failoverTime {
		return
	}
	s.active, s.progress = w, time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		return
	}
	call := w.now()
	value, err := readState(ctx, v.fs, s.dir)
	w.c.trace.add("client %d reads state %d: %v", w.id, value, err)
	if !tolerate(err) && !exChecksEndAtOutage.applies(w.c.outageSince(0)) && !s.allows(value, call) {
		w.wrong("client %d reads state %d at %v, after a later change was synced", w.id, value, w.c.trace.Now())
	}
	if s.active == w {
		w.changeState(ctx, v, s)
		w.linger(statePause)
	}
}

func readState(ctx context.Context, fs *file.FS, dir ashlar.Inode) (uint64, error) {
	a, err := fs.Lookup(ctx, ashlar.Cred{Checked: true}, dir, stateName)
	if errors.Is(err, ashlar.NotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	h, err := fs.Open(ctx, ashlar.Cred{Checked: true}, a.Inode, file.Read)
	if err != nil {
		return 0, err
	}
	defer leave(h)
	b := make([]byte, recordSize)
	if _, err := h.ReadAt(ctx, b, 0); err != nil {
		return 0, err
	}
	return history.Value(b)
}

// changeState removes the state file, writes it in place, or replaces it by a rename.
func (w *worker) changeState(ctx context.Context, v *view, s *standbyService) {
	cred, session := ashlar.Cred{Checked: true}, v.conn.Session()
	var changes []*stateChange
	begin := func(values ...uint64) {
		for _, value := range values {
			changes = append(changes, &stateChange{value, w.now(), history.Never, history.Never})
		}
		s.changes = append(s.changes, changes...)
	}
	var err error
	how, value := w.rng.IntN(5), w.value()
	switch how {
	case 0:
		begin(0)
		_, err = v.fs.Remove(ctx, cred, s.dir, stateName, false)
	case 1:
		begin(0, value) // a new file is empty at first
		err = writeState(ctx, v.fs, s.dir, stateName, value)
	default:
		name := fmt.Sprintf("new%d", value)
		if err = writeState(ctx, v.fs, s.dir, name, value); err == nil {
			begin(value)
			_, _, err = v.fs.Rename(ctx, cred, &wire.Rename{OldParent: s.dir, OldName: name, NewParent: s.dir, NewName: stateName})
		}
	}
	w.c.trace.add("client %d changes state in way %d to %d: %v", w.id, how, value, err)
	if !errors.Is(err, ashlar.NotExist) && tolerate(err) {
		return
	}
	for _, c := range changes {
		c.returned = w.now()
	}
	if err != nil {
		return
	}
	if how != 1 && w.rng.IntN(2) == 0 { // no sync
		if how > 1 {
			s.noteRename(w.name)
		}
		return
	}
	if !tolerate(v.fs.SyncNames(ctx)) && !exExpiredNames.applies(v.conn.Session() != session) {
		last := changes[len(changes)-1]
		last.synced = w.now()
		if how == 1 {
			changes[0].returned = last.call - 1 // the empty file came before the value
		}
	}
}

// noteRename triggers a fault that waits in failOver.
func (s *standbyService) noteRename(host string) {
	select {
	case s.renamed <- host:
	default:
	}
}

// failOver pauses the active host while its mount buffers a rename, and returns when the pause is
// over. A mount buffers a rename for only 50 ms, so a pause at a random time rarely meets one.
func (r *run) failOver(f Fault) {
	time.Sleep(warmUpTime)
	select {
	case f.Who = <-r.c.service.renamed:
	case <-time.After(renameWait):
		return
	}
	defer r.c.slowDown()()
	r.mu.Lock()
	f.Kind = pause
	r.inject(f)
	r.mu.Unlock()
	time.Sleep(f.For + failoverTime) // the host also replays its rename
}

// writeState writes a value to a file, which it makes if there is none, and syncs it.
func writeState(ctx context.Context, fs *file.FS, dir ashlar.Inode, name string, value uint64) error {
	h, _, err := fs.Create(ctx, ashlar.Cred{Checked: true}, &wire.Make{Parent: dir, Name: name, Mode: 0o666}, file.Write)
	if err != nil {
		return err
	}
	return errors.Join(h.WriteAt(ctx, blockOf(value)[:recordSize], 0), h.Sync(ctx, false), h.Close(ctx))
}
