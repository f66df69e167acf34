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

// The leader enforces quotas when a size is committed, which is after the write has returned. So the client
// caches each quota's headroom, subtracts its own writes, and fails a write that does not fit.
// Concurrent writes of several clients may still be refused at close or fsync.

// headroomAge is the age at which a write renews the cached headroom. The write waits only if little is left.
const headroomAge = 2 * time.Second

// ampleHeadroom is the least headroom for write-behind, in bytes. Other clients write less than
// this before the cached headroom is renewed.
const ampleHeadroom = 256 << 20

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

// headrooms is the space that remains under quotas, by account. mu guards it, and is a leaf.
type headrooms struct {
	mu      sync.Mutex
	m       map[account]*headroom
	removed time.Time // when a file lost its last name here

	byOwner bool      // the volume has user or group quotas
	checked time.Time // when the leader last reported byOwner
}

// headroom is the space that remains under the quotas of an account.
type headroom struct {
	left  uint64 // less what was written since it was asked for
	taken uint64 // what was written, so far
	asked time.Time
	busy  bool // it is being asked for
}

// spacesMax bounds how many are known at a time.
const headroomsMax = 1024

// of returns the headrooms of a scope, with nil for an unknown one. Only the first n apply. mu must be held.
func (r *headrooms) of(s scope) (list [levels]*headroom, n int) {
	if n = 1; r.byOwner {
		n = levels
	}
	for level := range n {
		list[level] = r.m[s[level]]
	}
	return list, n
}

// take takes bytes from all headrooms of a scope, if each has as many. If renew is set, the caller must
// ask the leader again.
func (r *headrooms) take(s scope, bytes uint64) (ok, renew bool) {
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
		if !x.busy && time.Since(x.asked) > headroomAge {
			x.busy, renew = true, true
		}
	}
	return true, renew
}

// state returns how much of each headroom of a scope was taken so far, and which headrooms may have a limit.
func (r *headrooms) state(s scope) (taken [levels]uint64, limited [levels]bool) {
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

// ample tells whether a scope has so much space that closes need not wait.
func (r *headrooms) ample(s scope) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	list, _ := r.of(s)
	for _, x := range list {
		if x != nil && x.left < ampleHeadroom {
			return false
		}
	}
	return true
}

// set stores the leader's reply to a request that was sent when the given amounts were taken.
func (r *headrooms) set(s scope, reply wire.FreeSpace, taken [levels]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byOwner, r.checked = reply.ByOwner, time.Now()
	list, n := r.of(s)
	if r.m == nil || len(r.m) >= headroomsMax && slices.Contains(list[:n], nil) {
		r.m = map[account]*headroom{}
	}
	remaining := [levels]uint64{reply.Tree, reply.User, reply.Group}
	for level, x := range list[:n] {
		fresh := &headroom{left: remaining[level], taken: taken[level], asked: r.checked}
		if x != nil && fresh.left != math.MaxUint64 {
			fresh.left -= min(fresh.left, x.taken-min(x.taken, fresh.taken))
			fresh.taken = x.taken
		}
		r.m[s[level]] = fresh
	}
}

// countsOwners reports whether the volume has user or group quotas, and whether the leader has said so recently.
func (r *headrooms) countsOwners() (byOwner, recent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byOwner, time.Since(r.checked) <= headroomAge
}

func (r *headrooms) setByOwner(byOwner bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byOwner, r.checked = byOwner, time.Now()
}

// gone notes that a file has lost its last name.
func (r *headrooms) gone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removed = time.Now()
}

// retryAfterRemoval calls fn, again if there was no space and a file was removed just before.
func (fs *FS) retryAfterRemoval(ctx context.Context, fn func() error) error {
	fs.headrooms.mu.Lock()
	end := fs.headrooms.removed.Add(removalAge)
	fs.headrooms.mu.Unlock()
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
func (r *headrooms) keep(s scope) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range s {
		if x := r.m[a]; x != nil {
			x.busy = false
		}
	}
}

// FitQuota tells how many of n bytes at off quotas allow to be written; the file may
// have to grow for them. It is all of them, or less, or an error if it is none.
func (h *Handle) FitQuota(ctx context.Context, off, n uint64) (fit uint64, err error) {
	if h.flags&Append != 0 {
		off = atEnd
	}
	return h.i.fitQuota(ctx, off, n)
}

// enough is FitQuota for what is done whole or not at all.
func (h *Handle) enough(ctx context.Context, off, n uint64) error {
	fit, err := h.i.fitQuota(ctx, off, n)
	if err == nil && fit < n {
		err = quotaExceeded()
	}
	return err
}

func quotaExceeded() error { return ashlar.E("write", ashlar.Quota, "", nil) }

// atEnd stands for the offset of what is appended.
const atEnd = math.MaxUint64

func (i *inode) fitQuota(ctx context.Context, off, n uint64) (fit uint64, err error) {
	s, grow := i.growth(off, n)
	if grow == 0 || i.takeHeadroom(s, grow) {
		return n, nil
	}
	if _, err := i.askHeadroom(ctx, s); err != nil { // perhaps for the first time
		return 0, err
	}
	if i.takeHeadroom(s, grow) {
		return n, nil
	}
	err = i.fs.retryAfterRemoval(ctx, func() error {
		fit, err = i.fitAfterCommit(ctx, off, n)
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

// takeHeadroom is take, and has what is old renewed.
func (i *inode) takeHeadroom(s scope, n uint64) bool {
	ok, renew := i.fs.headrooms.take(s, n)
	if renew {
		i.renewHeadroom(s)
	}
	return ok
}

// fitAfterCommit is FitQuota when there is not enough as far as is known, which may be old:
// what was written here is committed first.
func (i *inode) fitAfterCommit(ctx context.Context, off, n uint64) (uint64, error) {
	s, _ := i.growth(off, n)
	if err := i.fs.commitScope(ctx, s); err != nil {
		return 0, err
	}
	if err := i.refresh(ctx); err != nil {
		return 0, err
	}
	s, _ = i.growth(off, n) // the owner may have changed
	left, err := i.askHeadroom(ctx, s)
	if err != nil {
		return 0, err
	}
	_, grow := i.growth(off, n)
	fits := min(grow, left)
	if grow-fits >= n && n > 0 {
		return 0, quotaExceeded()
	}
	i.takeHeadroom(s, fits)
	return n - (grow - fits), nil
}

// renewHeadroom asks again, while what is known stands.
func (i *inode) renewHeadroom(s scope) {
	i.fs.work.Go(func() {
		ctx, cancel := i.fs.work.Context()
		defer cancel()
		if _, err := i.askHeadroom(ctx, s); err != nil {
			i.fs.headrooms.keep(s)
		}
	})
}

// commitScope commits this client's writes to the files that share a limit with a scope. Errors
// are reported to the writers.
func (fs *FS) commitScope(ctx context.Context, s scope) error {
	_, limited := fs.headrooms.state(s)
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

// askHeadroom asks what quotas leave to a file, and takes off what was written here
// and is not committed.
func (i *inode) askHeadroom(ctx context.Context, s scope) (uint64, error) {
	taken, _ := i.fs.headrooms.state(s)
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
	r, err := i.fs.QuotaHeadroom(ctx, i.id)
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
			i.fs.headrooms.keep(s)
			return left, err
		}
	}
	i.fs.headrooms.set(s, r, taken)
	return left, nil
}
