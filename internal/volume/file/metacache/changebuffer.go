package metacache

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Under exclusive leases, a metadata change is applied to the cache first (underlease.go), added to the
// change buffer, and sent later in a batch (wire.Journal). No other client sees the delay: its operation
// recalls the lease, and the recall flushes the buffer. The leader applies the changes in order, so a
// crash of this machine keeps a prefix of them, as on a local file system. The spool keeps the rest
// if only this process dies.
const (
	// ChangeDelay is how long a change waits for others.
	ChangeDelay = 50 * time.Millisecond
	// BufferedChangesMax limits the buffer. Further changes go directly to the leader.
	BufferedChangesMax = 8 * wire.JournalMax
	// changesStuck is the age of the oldest buffered change at which buffering stops.
	changesStuck = time.Second
	// reserveInodes is how many numbers for inodes are asked for at a time, when
	// less than half as many are left.
	reserveInodes = 8 << 10
	// lostMax is how many inodes may have a refused change that no fsync has reported. None is
	// forgotten: at this limit the leader makes every change.
	lostMax = 64 << 10
)

// changeBuffer has the metadata changes that the leader has not applied yet. leases.mu guards it.
type changeBuffer struct {
	waiting    []*bufferedChange
	since      clock.Time       // when the first of those was made
	made, done uint64           // numbers of the last change, and of the last that the leader knows
	progress   chan struct{}    // closed and replaced when done rises
	hurry      chan struct{}    // of capacity 1: somebody waits
	urgent     uint64           // number of the last change that hurry was signaled for
	running    bool             // it is being sent
	stopped    bool             // see StopBuffering
	places     map[place]uint64 // names that were changed, by the last change
	inodes     map[ashlar.Inode]noted
	free, end  ashlar.Inode // numbers for inodes to be made
	reserving  bool
	changing   map[ashlar.Inode]int // by operations under way that the leader makes
	spool      *spool.Spool         // nil for none
	replay     replay
	piggyback  *piggyback             // a commit that may go with the next batch
	err        error                  // of a change that was refused, of which nobody was told
	lost       map[ashlar.Inode]error // likewise, by what it concerned
}

// bufferedChange is a change with what it concerns.
type bufferedChange struct {
	wire.Journaled
	number   uint64
	inodes   []ashlar.Inode
	places   []place
	inodesOf [4]ashlar.Inode // most have no more
	placesOf [2]place

	expected       wire.Expected // for a replay
	expectedNames  [2]wire.ExpectedName
	expectedInodes [2]wire.ExpectedInode
}

// noted is the last change of an inode, and whether it is made by one.
type noted struct {
	last uint64
	made bool
}

func (j *changeBuffer) init() {
	j.progress, j.hurry = make(chan struct{}), make(chan struct{}, 1)
	j.places, j.inodes, j.changing = map[place]uint64{}, map[ashlar.Inode]noted{}, map[ashlar.Inode]int{}
	j.lost = map[ashlar.Inode]error{}
}

// kick has the changes up to a number sent at once. leases.mu must be held.
func (j *changeBuffer) kick(number uint64) {
	j.urgent = max(j.urgent, number)
	select {
	case j.hurry <- struct{}{}:
	default:
	}
}

// dropStaleKick withdraws a kick for changes that were already being sent. It would make the next
// changes go early and in a log entry of their own. leases.mu must be held.
func (j *changeBuffer) dropStaleKick() {
	if j.urgent <= j.done {
		select {
		case <-j.hurry:
		default:
		}
	}
}

// SpoolChanges keeps every buffered change in s too. It must be called before the first change.
func (t *Tree) SpoolChanges(s *spool.Spool) {
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	t.leases.buffered.spool = s
}

// keep copies the next change into the spool, and reports whether it may be buffered. leases.mu must be held.
func (j *changeBuffer) keep(e *bufferedChange) bool {
	return j.spool == nil || j.spool.AddChange(&spool.Change{Number: j.made + 1, Journaled: e.Journaled, Expected: e.expected})
}

// note adds a change to the change buffer. leases.mu must be held.
func (t *Tree) note(e *bufferedChange) {
	j := &t.leases.buffered
	j.made++
	e.number = j.made
	if len(j.waiting) == 0 {
		j.since = t.o.Clock.Now()
	}
	j.waiting = append(j.waiting, e)
	for _, ino := range e.inodes {
		n := j.inodes[ino]
		_, makes := e.Body.(*wire.Make)
		j.inodes[ino] = noted{j.made, n.made || makes && ino == e.Inode}
	}
	for _, p := range e.places {
		j.places[p] = j.made
	}
	if len(j.waiting) == wire.JournalMax {
		j.kick(j.made)
	}
	if !j.running {
		j.running = true
		t.work.Go(t.sendChanges)
	}
}

// sendChanges sends batches until the buffer is empty.
func (t *Tree) sendChanges() {
	j := &t.leases.buffered
	for full, limit := false, wire.JournalMax; ; {
		if !full {
			_ = t.work.WaitAtMost(t.work.Base, j.hurry, ChangeDelay)
		}
		t.leases.mu.Lock()
		n := min(j.batch(), limit)
		part := j.waiting[:n:n]
		j.running = n > 0
		t.leases.mu.Unlock()
		if n == 0 {
			return
		}
		r := t.send(part)
		if t.work.Base.Err() != nil {
			return
		}
		if r == nil {
			full, limit = true, n/2
			continue
		}
		full, limit = t.finishBatch(part, r) >= limit, min(2*limit, wire.JournalMax)
	}
}

// batch returns how many changes can be sent together. leases.mu must be held.
func (j *changeBuffer) batch() int {
	size := 0
	for n, e := range j.waiting {
		switch m := e.Body.(type) {
		case *wire.Make:
			size += len(m.Name) + len(m.Target)
		case *wire.Remove:
			size += len(m.Name)
		case *wire.Rename:
			size += len(m.OldName) + len(m.NewName)
		case *wire.Link:
			size += len(m.Name)
		case *wire.SetXattr:
			size += len(m.Name) + len(m.Value)
		}
		if n == wire.JournalMax || size > wire.JournalBytes {
			return n
		}
	}
	return len(j.waiting)
}

// send has the leader make some changes, for as long as that takes. They go as a wire.Journal only in
// the session under whose leases they were made. It returns nil if the leader has made none of them
// because their records exceed one log entry, as the old values that snapshots save can.
func (t *Tree) send(part []*bufferedChange) *wire.JournalReply {
	unsure := false
	for pause := background.NewBackoff(); ; {
		in := t.leader.Session() // first: the change buffer learns of a loss before there is a next session
		t.leases.mu.Lock()
		state, kept := t.leases.buffered.replay, t.leases.buffered.spool
		t.leases.mu.Unlock()
		if kept != nil {
			kept.Sending(part[len(part)-1].number)
		}
		var r *wire.JournalReply
		var err error
		if part[0].number <= state.upTo {
			r, err = t.sendReplay(part, state, unsure)
		} else {
			r, err = t.sendJournal(in, part)
		}
		switch {
		case err == nil && len(r.Results) == len(part):
			return r
		case errors.Is(err, ashlar.OutcomeUnknown) && !unsure && t.leader.Session() != in:
			unsure = true
			continue
		case errors.Is(err, ashlar.NoSession) && t.work.Pause(t.work.Base, &pause) == nil:
			continue
		case errors.Is(err, ashlar.TooBig) && len(part) > 1:
			return nil
		}
		r = &wire.JournalReply{Results: make([]wire.JournalResult, len(part))}
		for k := range r.Results {
			r.Results[k].What = cmp.Or(ashlar.KindOf(err), ashlar.IO)
		}
		return r
	}
}

// sendJournal sends changes in the session that holds their leases.
func (t *Tree) sendJournal(in ashlar.SessionID, part []*bufferedChange) (*wire.JournalReply, error) {
	if applied, err := t.sendWithCommit(in, part); applied || err != nil {
		return &wire.JournalReply{Results: make([]wire.JournalResult, len(part))}, err
	}
	m, r := journalOf(part), new(wire.JournalReply)
	return r, t.leader.DoIn(t.work.Base, in, ashlar.Cred{Checked: true}, &m, r)
}

func journalOf(part []*bufferedChange) wire.Journal {
	m := wire.Journal{List: make([]wire.Journaled, len(part))}
	for k, e := range part {
		m.List[k] = e.Journaled
	}
	return m
}

// finishBatch applies the results of the oldest buffered changes, and returns how many changes remain.
func (t *Tree) finishBatch(part []*bufferedChange, r *wire.JournalReply) int {
	l := &t.leases
	var born []*bufferedChange
	var doubtful []ashlar.Inode
	l.mu.Lock()
	j := &l.buffered
	if j.spool != nil {
		j.spool.Done(part[len(part)-1].number)
	}
	for k, e := range part {
		res := &r.Results[k]
		if res.What != ashlar.Other {
			doubtful = append(doubtful, e.inodes...)
			j.refused(t, e, res.What)
			if m, ok := e.Body.(*wire.Make); ok && l.m[m.Parent] != nil {
				l.unlist(l.m[m.Parent]) // see listMade
			}
			continue
		}
		if m, ok := e.Body.(*wire.Make); ok && res.Limited && l.m[m.Parent] != nil {
			l.m[m.Parent].counted = limited
		}
		if m, ok := e.Body.(*wire.Make); ok && m.Type == ashlar.TypeFile {
			if d := l.m[m.Parent]; d != nil && res.Hint != "" {
				d.hint = res.Hint
			}
			if x := l.m[e.Inode]; x != nil {
				x.object, x.hint = res.Object, l.hintOf(m.Parent, m.Name)
			}
			born = append(born, e)
		}
		if x := l.m[e.Closed]; res.Gone && x != nil && x.giving == nil {
			l.outdatedGrants.add(e.Closed, l.asks)
			l.remove(x)
		}
	}
	l.mu.Unlock()
	for _, e := range born { // before anybody is told that they are known
		t.placed(e.Inode)
	}
	for _, ino := range doubtful {
		t.Doubt(ino)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range part {
		for _, ino := range e.inodes {
			if j.inodes[ino].last == e.number {
				delete(j.inodes, ino)
			}
		}
		for _, p := range e.places {
			if j.places[p] == e.number {
				delete(j.places, p)
			}
		}
		j.done = e.number
	}
	j.waiting = slices.Delete(j.waiting, 0, len(part))
	j.since = t.o.Clock.Now()
	j.dropStaleKick()
	close(j.progress)
	j.progress = make(chan struct{})
	return len(j.waiting)
}

// placed has an open file know where its data is.
func (t *Tree) placed(ino ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	x := l.m[ino]
	if x == nil {
		l.mu.Unlock()
		return
	}
	o, hint := x.object, x.hint
	l.mu.Unlock()
	t.files.Place(ino, o, hint)
}

// hintOf returns what chunks of a file in a directory note, "" if that is not
// known. mu must be held.
func (l *leases) hintOf(dir ashlar.Inode, name string) string {
	d := l.m[dir]
	if d == nil || d.hint == "" {
		return ""
	}
	full := strings.TrimSuffix(d.hint, "/") + "/" + name // the root's hint ends with a slash
	return full[max(0, len(full)-wire.HintMax):]
}

// awaitChanges returns when the leader knows the changes up to a number.
func (t *Tree) awaitChanges(ctx context.Context, number uint64) error {
	l := &t.leases
	for {
		l.mu.Lock()
		done, told := l.buffered.done >= number, l.buffered.progress
		if !done {
			l.buffered.kick(number)
		}
		l.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-told:
		case <-ctx.Done():
			return ctx.Err()
		case <-t.work.Base.Done():
			return t.work.Base.Err()
		}
	}
}

// StopBuffering sends the buffered changes, and leaves all later changes to the leader.
func (t *Tree) StopBuffering(ctx context.Context) error {
	t.leases.mu.Lock()
	t.leases.buffered.stopped = true
	made := t.leases.buffered.made
	t.leases.mu.Unlock()
	return t.awaitChanges(ctx, made)
}

// FlushChanges waits until the leader has the changes of an inode. waited reports whether there were any.
func (t *Tree) FlushChanges(ctx context.Context, ino ashlar.Inode) (waited bool, err error) {
	l := &t.leases
	l.mu.Lock()
	last := l.buffered.inodes[ino].last
	l.mu.Unlock()
	if last == 0 {
		return false, nil
	}
	return true, t.awaitChanges(ctx, last)
}

// SyncNames returns when every change of a name or of attributes that was made
// here is on stable storage on a majority of masters. It tells, once, if one was
// refused after it had been made.
func (t *Tree) SyncNames(ctx context.Context) error { return t.SyncNamesOf(ctx, 0) }

// SyncNamesOf is SyncNames for who relies on an inode: if a change that concerned it was
// refused that is told here, too, whoever else was told before.
func (t *Tree) SyncNamesOf(ctx context.Context, ino ashlar.Inode) error {
	return t.StartSyncNames(ino)(ctx)
}

// StartSyncNames begins SyncNamesOf for a caller that writes and commits the file's data meanwhile.
// wait ends it. Changes that can go with that commit are left for it.
func (t *Tree) StartSyncNames(ino ashlar.Inode) (wait func(context.Context) error) {
	l := &t.leases
	l.mu.Lock()
	made := l.buffered.made
	if l.buffered.done < made && !t.mayPiggyback(ino) {
		l.buffered.kick(made)
	}
	l.mu.Unlock()
	return func(ctx context.Context) error {
		if err := t.awaitChanges(ctx, made); err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		err := cmp.Or(l.buffered.lost[ino], l.buffered.err)
		delete(l.buffered.lost, ino)
		l.buffered.err = nil
		return err
	}
}
