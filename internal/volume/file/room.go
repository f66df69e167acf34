package file

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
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

// rooms is what quotas leave, by project. mu guards it, and is a leaf.
type rooms struct {
	mu      sync.Mutex
	m       map[uint32]*room
	removed time.Time // when a file lost its last name here
}

// room is what the quotas around a project leave.
type room struct {
	left  uint64 // less what was written since it was asked for
	taken uint64 // what was written, so far
	asked time.Time
	busy  bool // it is being asked for
}

// roomsMax bounds how many are known at a time.
const roomsMax = 1024

// take takes n bytes of a project's room, if there are as many. renew says that
// it should be asked for again meanwhile, which is then for the caller to do.
func (r *rooms) take(project uint32, n uint64) (ok, renew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.m[project]
	if x == nil || x.left < n {
		return false, false
	}
	if x.left != math.MaxUint64 {
		x.left -= n
		x.taken += n
	}
	renew = !x.busy && time.Since(x.asked) > roomAge
	x.busy = x.busy || renew
	return true, renew
}

// takenOf returns how much of a project's room was taken so far.
func (r *rooms) takenOf(project uint32) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.m[project]; x != nil {
		return x.taken
	}
	return 0
}

// ample tells whether a project has so much room that closes need not wait.
func (r *rooms) ample(project uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.m[project]
	return x == nil || x.left >= ampleRoom
}

// set takes an answer in that was asked for when that much was taken.
func (r *rooms) set(project uint32, left, taken uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil || len(r.m) >= roomsMax && r.m[project] == nil {
		r.m = map[uint32]*room{}
	}
	if x := r.m[project]; x != nil && left != math.MaxUint64 {
		left -= min(left, x.taken-min(x.taken, taken))
		taken = x.taken
	}
	r.m[project] = &room{left: left, taken: taken, asked: time.Now()}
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
func (r *rooms) keep(project uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.m[project]; x != nil {
		x.busy = false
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
	project, grow := i.growth(off, n)
	if grow == 0 || i.takeRoom(project, grow) {
		return n, nil
	}
	if _, err := i.askRoom(ctx, project); err != nil { // perhaps for the first time
		return 0, err
	}
	if i.takeRoom(project, grow) {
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
func (i *inode) growth(off, n uint64) (project uint32, grow uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if off == atEnd || n == 0 { // nothing is no hole, either
		return i.known.attr.Project, n
	}
	size := i.size()
	return i.known.attr.Project, max(off+n, size) - size
}

// takeRoom is take, and has what is old renewed.
func (i *inode) takeRoom(project uint32, n uint64) bool {
	ok, renew := i.fs.rooms.take(project, n)
	if renew {
		i.renewRoom(project)
	}
	return ok
}

// lastRoom is Room when there is not enough as far as is known, which may be old:
// what was written here is committed first.
func (i *inode) lastRoom(ctx context.Context, off, n uint64) (uint64, error) {
	project, _ := i.growth(off, n)
	if err := i.fs.commitProject(ctx, project); err != nil {
		return 0, err
	}
	if err := i.refresh(ctx); err != nil {
		return 0, err
	}
	left, err := i.askRoom(ctx, project)
	if err != nil {
		return 0, err
	}
	_, grow := i.growth(off, n)
	fits := min(grow, left)
	if grow-fits >= n && n > 0 {
		return 0, noRoom()
	}
	i.takeRoom(project, fits)
	return n - (grow - fits), nil
}

// renewRoom asks again, while what is known stands.
func (i *inode) renewRoom(project uint32) {
	i.fs.work.Go(func() {
		ctx, cancel := i.fs.work.Context()
		defer cancel()
		if _, err := i.askRoom(ctx, project); err != nil {
			i.fs.rooms.keep(project)
		}
	})
}

// commitProject commits what was written here of a project's files. Errors are
// told to who wrote it.
func (fs *FS) commitProject(ctx context.Context, project uint32) error {
	for _, i := range fs.files.all() {
		i.mu.Lock()
		same := i.unsaved.changed && i.known.attr.Project == project
		i.mu.Unlock()
		if same && i.flush(ctx, false) == nil {
			_ = i.commit(ctx)
		}
	}
	return ctx.Err()
}

// askRoom asks what quotas leave to a file, and takes off what was written here
// and is not committed.
func (i *inode) askRoom(ctx context.Context, project uint32) (uint64, error) {
	taken, ahead := i.fs.rooms.takenOf(project), uint64(0)
	for _, other := range i.fs.files.all() { // first: what is committed meanwhile counts twice, not never
		other.mu.Lock()
		if other.unsaved.changed && other.known.attr.Project == project {
			ahead += max(other.unsaved.end, other.known.attr.Size) - other.known.attr.Size
		}
		other.mu.Unlock()
	}
	s, err := i.fs.StatFS(ctx, ashlar.Cred{Checked: true}, i.id)
	if err != nil {
		return 0, err
	}
	left := s.Left
	if left != math.MaxUint64 {
		left -= min(left, ahead)
	}
	i.fs.rooms.set(project, left, taken)
	return left, nil
}
