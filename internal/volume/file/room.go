package file

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Quotas are kept by the leader, when a size is committed. As that is after the
// write has returned, what they leave is known here too, less what was written
// since, so that a write that does not fit fails itself. The leader has the last
// word: what several clients write at one time may be refused at close or fsync.

// roomAge is how long an answer stands; whoever writes when it is over has it
// renewed, and waits for that only if there is little room.
const roomAge = 2 * time.Second

// ampleRoom is how much quotas leave, in bytes, while closes do not wait for their data:
// more than others write before this client hears of it.
const ampleRoom = 256 << 20

// removalAge is how long after it was removed a file may still count: the kernel
// tells some time after it was closed.
const removalAge = 500 * time.Millisecond

// levels is the number of kinds of quotas: directory, user and group, in this order.
const levels = 3

// account identifies a project, a user or a group.
type account struct {
	level uint8
	id    uint32
}

// scope has the accounts that a file counts towards, one for each level.
type scope [levels]account

func scopeOf(a *ashlar.Attr) scope { return scope{{0, a.Project}, {1, a.UID}, {2, a.GID}} }

// rooms is the space that remains under quotas, by account. mu guards it, and is a leaf.
type rooms struct {
	mu      sync.Mutex
	m       map[account]*room
	removed time.Time // when a file lost its last name here

	byOwner bool      // the volume has user or group quotas
	checked time.Time // when the leader last reported byOwner
}

// room is the space that remains under the quotas of an account.
type room struct {
	left  uint64 // less what was written since it was asked for
	taken uint64 // what was written, so far
	asked time.Time
	busy  bool // it is being asked for
}

// roomsMax bounds how many are known at a time.
const roomsMax = 1024

// of returns the rooms of a scope, with nil for an unknown one. Only the first n apply. mu must be held.
func (r *rooms) of(s scope) (list [levels]*room, n int) {
	if n = 1; r.byOwner {
		n = levels
	}
	for level := range n {
		list[level] = r.m[s[level]]
	}
	return list, n
}

// take takes bytes from all rooms of a scope, if each has as many. If renew is set, the caller must
// ask the leader again.
func (r *rooms) take(s scope, bytes uint64) (ok, renew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list, n := r.of(s)
	for _, x := range list[:n] {
		if x == nil || x.left < bytes {
			return false, false
		}
	}
	for _, x := range list[:n] {
		if x.left != math.MaxUint64 {
			x.left -= bytes
			x.taken += bytes
		}
		if !x.busy && time.Since(x.asked) > roomAge {
			x.busy, renew = true, true
		}
	}
	return true, renew
}

// state returns how much of each room of a scope was taken so far, and which rooms may have a limit.
func (r *rooms) state(s scope) (taken [levels]uint64, limited [levels]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list, n := r.of(s)
	for level, x := range list[:n] {
		if limited[level] = x == nil || x.left != math.MaxUint64; x != nil {
			taken[level] = x.taken
		}
	}
	return taken, limited
}

// ample tells whether a scope has so much room that closes need not wait.
func (r *rooms) ample(s scope) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	list, _ := r.of(s)
	for _, x := range list {
		if x != nil && x.left < ampleRoom {
			return false
		}
	}
	return true
}

// set stores the leader's reply to a request that was sent when the given amounts were taken.
func (r *rooms) set(s scope, reply wire.Room, taken [levels]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byOwner, r.checked = reply.ByOwner, time.Now()
	list, n := r.of(s)
	if r.m == nil || len(r.m) >= roomsMax && slices.Contains(list[:n], nil) {
		r.m = map[account]*room{}
	}
	remaining := [levels]uint64{reply.Tree, reply.User, reply.Group}
	for level, x := range list[:n] {
		fresh := &room{left: remaining[level], taken: taken[level], asked: r.checked}
		if x != nil && fresh.left != math.MaxUint64 {
			fresh.left -= min(fresh.left, x.taken-min(x.taken, fresh.taken))
			fresh.taken = x.taken
		}
		r.m[s[level]] = fresh
	}
}

// countsOwners reports whether the volume has user or group quotas, and whether the leader has said so recently.
func (r *rooms) countsOwners() (byOwner, recent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byOwner, time.Since(r.checked) <= roomAge
}

func (r *rooms) setByOwner(byOwner bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byOwner, r.checked = byOwner, time.Now()
}

// gone notes that a file has lost its last name.
func (r *rooms) gone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removed = time.Now()
}

// patient calls fn, again if there was no room and a file was removed just before.
func (fs *FS) patient(ctx context.Context, fn func() error) error {
	fs.rooms.mu.Lock()
	end := fs.rooms.removed.Add(removalAge)
	fs.rooms.mu.Unlock()
	for pause := background.NewBackoff(); ; {
		err := fn()
		if !errors.Is(err, ashlar.Quota) || time.Now().After(end) {
			return err
		}
		if serr := fs.work.Pause(ctx, &pause); serr != nil {
			return err
		}
	}
}

// keep lets an answer stand that could not be renewed, until the next who writes.
func (r *rooms) keep(s scope) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range s {
		if x := r.m[a]; x != nil {
			x.busy = false
		}
	}
}

// Room tells how many of n bytes at off quotas allow to be written; the file may
// have to grow for them. It is all of them, or less, or an error if it is none.
func (h *Handle) Room(ctx context.Context, off, n uint64) (fit uint64, err error) {
	if h.flags&Append != 0 {
		off = atEnd
	}
	return h.i.roomFor(ctx, off, n)
}

// enough is Room for what is done whole or not at all.
func (h *Handle) enough(ctx context.Context, off, n uint64) error {
	fit, err := h.i.roomFor(ctx, off, n)
	if err == nil && fit < n {
		err = noRoom()
	}
	return err
}

func noRoom() error { return ashlar.E("write", ashlar.Quota, "", nil) }

// atEnd stands for the offset of what is appended.
const atEnd = math.MaxUint64

func (i *inode) roomFor(ctx context.Context, off, n uint64) (fit uint64, err error) {
	s, grow := i.growth(off, n)
	if grow == 0 || i.takeRoom(s, grow) {
		return n, nil
	}
	if _, err := i.askRoom(ctx, s); err != nil { // perhaps for the first time
		return 0, err
	}
	if i.takeRoom(s, grow) {
		return n, nil
	}
	err = i.fs.patient(ctx, func() error {
		fit, err = i.lastRoom(ctx, off, n)
		return err
	})
	return fit, err
}

// growth returns what a file's size counts towards, and how much n bytes at off
// add to that, holes included.
func (i *inode) growth(off, n uint64) (s scope, grow uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if off == atEnd || n == 0 { // nothing is no hole, either
		return scopeOf(&i.known.attr), n
	}
	size := i.size()
	return scopeOf(&i.known.attr), max(off+n, size) - size
}

// takeRoom is take, and has what is old renewed.
func (i *inode) takeRoom(s scope, n uint64) bool {
	ok, renew := i.fs.rooms.take(s, n)
	if renew {
		i.renewRoom(s)
	}
	return ok
}

// lastRoom is Room when there is not enough as far as is known, which may be old:
// what was written here is committed first.
func (i *inode) lastRoom(ctx context.Context, off, n uint64) (uint64, error) {
	s, _ := i.growth(off, n)
	if err := i.fs.commitScope(ctx, s); err != nil {
		return 0, err
	}
	if err := i.refresh(ctx); err != nil {
		return 0, err
	}
	s, _ = i.growth(off, n) // the owner may have changed
	left, err := i.askRoom(ctx, s)
	if err != nil {
		return 0, err
	}
	_, grow := i.growth(off, n)
	fits := min(grow, left)
	if grow-fits >= n && n > 0 {
		return 0, noRoom()
	}
	i.takeRoom(s, fits)
	return n - (grow - fits), nil
}

// renewRoom asks again, while what is known stands.
func (i *inode) renewRoom(s scope) {
	i.fs.work.Go(func() {
		ctx, cancel := i.fs.work.Context()
		defer cancel()
		if _, err := i.askRoom(ctx, s); err != nil {
			i.fs.rooms.keep(s)
		}
	})
}

// commitScope commits this client's writes to the files that share a limit with a scope. Errors
// are reported to the writers.
func (fs *FS) commitScope(ctx context.Context, s scope) error {
	_, limited := fs.rooms.state(s)
	for _, i := range fs.files.all() {
		i.mu.Lock()
		changed, other := i.unsaved.changed, scopeOf(&i.known.attr)
		i.mu.Unlock()
		shares := false
		for level := range s {
			shares = shares || limited[level] && other[level] == s[level]
		}
		if changed && shares && i.flush(ctx, false) == nil {
			_ = i.commit(ctx)
		}
	}
	return ctx.Err()
}

// askRoom asks what quotas leave to a file, and takes off what was written here
// and is not committed.
func (i *inode) askRoom(ctx context.Context, s scope) (uint64, error) {
	taken, _ := i.fs.rooms.state(s)
	var ahead [levels]uint64
	for _, other := range i.fs.files.all() { // first: what is committed meanwhile counts twice, not never
		other.mu.Lock()
		for level, a := range scopeOf(&other.known.attr) {
			if other.unsaved.changed && a == s[level] {
				ahead[level] += max(other.unsaved.end, other.known.attr.Size) - other.known.attr.Size
			}
		}
		other.mu.Unlock()
	}
	r, err := i.fs.QuotaRoom(ctx, i.id)
	if err != nil {
		return 0, err
	}
	for level, left := range []*uint64{&r.Tree, &r.User, &r.Group} {
		if *left != math.MaxUint64 {
			*left -= min(*left, ahead[level])
		}
	}
	left := min(r.Tree, r.User, r.Group)
	if r.ByOwner { // The reply does not name the owner, whom any client may have changed.
		var e wire.Entry
		if err := i.fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: i.id}, &e); err != nil || scopeOf(&e.Attr) != s {
			i.fs.rooms.keep(s)
			return left, err
		}
	}
	i.fs.rooms.set(s, r, taken)
	return left, nil
}
