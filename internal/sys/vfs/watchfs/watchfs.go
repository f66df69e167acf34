// Package watchfs wraps a vfs.FS and knows for how long its operations have
// been under way. A disk that stalls neither fails an operation nor finishes
// it, so nobody who waits for one can tell. Whoever watches may then cut the
// disk off: every operation that begins later is refused, so that once none is
// under way nothing can reach the disk through this FS any more, as after the
// end of a process.
//
// Time is counted in periods, which the watcher ends by Tick: a process that was
// paused, or a machine that slept, finds no operation grown old over night.
//
// Not watched are File.ReadNow, which never waits, Close, and stores into a
// Region. There are no locks. What survives a crash is what survives in the
// wrapped file system.
package watchfs

import (
	"errors"
	"io"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// AgeMax is the greatest age that Tick tells, in periods.
const AgeMax = 126

// ring is how many periods are told apart: those of AgeMax, the one that is
// going on, and the one that an operation began in.
const ring = AgeMax + 2

// FS is a watched FS.
type FS struct {
	// Meter counts reads, writes and syncs, if it is set before the first.
	Meter *meter.Disk

	inner vfs.FS
	now   atomic.Uint64         // the number of this period
	under [ring]atomic.Int64    // operations under way, by the period they began in
	cut   atomic.Pointer[error] // why all are refused, nil while they are not
	lost  atomic.Pointer[error] // of a sync
}

var _ vfs.FS = (*FS)(nil)

// Wrap returns inner, watched.
func Wrap(inner vfs.FS) *FS { return &FS{inner: inner} }

// Tick begins the next period. It returns for how many whole periods the oldest
// operation has been under way, AgeMax if it is more, and 0 if there is none.
// One goroutine calls it.
func (w *FS) Tick() int {
	now := w.now.Load()
	if w.under[(now+1)%ring].Load() > 0 {
		return AgeMax // the ring is full: time stands still until that one is over
	}
	w.now.Store(now + 1)
	for age := AgeMax; age > 0; age-- {
		if began := now - uint64(age); began <= now && w.under[began%ring].Load() > 0 {
			return age
		}
	}
	return 0
}

// Cut refuses, with err, every operation that begins from now on.
func (w *FS) Cut(err error) { w.cut.Store(&err) }

// Busy tells whether an operation is under way.
func (w *FS) Busy() bool {
	for i := range w.under {
		if w.under[i].Load() > 0 {
			return true
		}
	}
	return false
}

// SyncError returns the first error of a sync, nil if there was none. It is known
// as soon as the sync is not under way any more. That a directory was removed before it
// was synced is none.
func (w *FS) SyncError() error {
	if p := w.lost.Load(); p != nil {
		return *p
	}
	return nil
}

// sync does a sync.
func (w *FS) sync(f func() error) error {
	return w.do(func() error {
		began := meter.Now()
		err := f()
		w.count(meter.Sync, 0, began, err)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			w.lost.CompareAndSwap(nil, &err)
		}
		return err
	})
}

func (w *FS) count(op meter.Op, bytes int, began meter.Instant, err error) {
	if w.Meter != nil {
		w.Meter.Traffic[op].Add(bytes, meter.Since(began), err != nil && vfs.OfDisk(err) && vfs.Judge(err) == vfs.Failed)
	}
}

// begin counts an operation in; end must follow if there is no error. It is
// counted before it is asked whether the disk was cut off, so that after Cut
// whoever is not Busy stays so.
func (w *FS) begin() (period *atomic.Int64, err error) {
	period = &w.under[w.now.Load()%ring]
	period.Add(1)
	if p := w.cut.Load(); p != nil {
		period.Add(-1)
		return nil, *p
	}
	return period, nil
}

func (w *FS) do(f func() error) error {
	period, err := w.begin()
	if err != nil {
		return err
	}
	defer period.Add(-1)
	return f()
}

func (w *FS) file(open func() (vfs.File, error)) (out vfs.File, err error) {
	err = w.do(func() error {
		f, err := open()
		if err == nil {
			out = &file{f, w}
		}
		return err
	})
	return out, err
}

func (w *FS) Create(name string) (vfs.File, error) {
	return w.file(func() (vfs.File, error) { return w.inner.Create(name) })
}

func (w *FS) Open(name string) (vfs.File, error) {
	return w.file(func() (vfs.File, error) { return w.inner.Open(name) })
}

func (w *FS) OpenOrCreate(name string) (f vfs.File, created bool, err error) {
	f, err = w.file(func() (f vfs.File, err error) {
		f, created, err = w.inner.OpenOrCreate(name)
		return f, err
	})
	return f, created, err
}

func (w *FS) Remove(name string) error { return w.do(func() error { return w.inner.Remove(name) }) }

func (w *FS) RemoveAll(name string) error {
	return w.do(func() error { return w.inner.RemoveAll(name) })
}

func (w *FS) Rename(oldname, newname string) error {
	return w.do(func() error { return w.inner.Rename(oldname, newname) })
}

func (w *FS) MkdirAll(name string) error { return w.do(func() error { return w.inner.MkdirAll(name) }) }

func (w *FS) List(name string) (names []string, err error) {
	err = w.do(func() (err error) { names, err = w.inner.List(name); return err })
	return names, err
}

func (w *FS) Stat(name string) (info fs.FileInfo, err error) {
	err = w.do(func() (err error) { info, err = w.inner.Stat(name); return err })
	return info, err
}

func (w *FS) SyncDir(name string) error { return w.sync(func() error { return w.inner.SyncDir(name) }) }

func (w *FS) SetModTime(name string, t time.Time) error {
	return w.do(func() error { return w.inner.SetModTime(name, t) })
}

func (w *FS) Lock(name string) (c io.Closer, err error) {
	err = w.do(func() (err error) { c, err = w.inner.Lock(name); return err })
	return c, err
}

func (w *FS) Region(name string, size int) (out vfs.Region, err error) {
	err = w.do(func() (err error) { out, err = w.inner.Region(name, size); return err })
	return out, err
}

func (w *FS) Life(name string) (life string, err error) {
	err = w.do(func() (err error) { life, err = w.inner.Life(name); return err })
	return life, err
}

// SyncAll implements vfs.FS. Its error may be of what somebody else wrote: it is no
// SyncError.
func (w *FS) SyncAll(name string) error { return w.do(func() error { return w.inner.SyncAll(name) }) }

func (w *FS) Usage(name string) (u vfs.Usage, err error) {
	err = w.do(func() (err error) { u, err = w.inner.Usage(name); return err })
	return u, err
}

type file struct {
	vfs.File
	w *FS
}

// ReadAt is written out, as WriteAt is, because they are most of what is done.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	period, err := f.w.begin()
	if err != nil {
		return 0, err
	}
	defer period.Add(-1)
	began := meter.Now()
	n, err := f.File.ReadAt(p, off)
	f.w.count(meter.Read, n, began, err)
	return n, err
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	period, err := f.w.begin()
	if err != nil {
		return 0, err
	}
	defer period.Add(-1)
	began := meter.Now()
	n, err := f.File.WriteAt(p, off)
	f.w.count(meter.Write, n, began, err)
	return n, err
}

func (f *file) Descriptor() (int, bool) { return vfs.Descriptor(f.File) }

func (f *file) Sync() error { return f.w.sync(f.File.Sync) }

func (f *file) Flush() error { return f.w.sync(f.File.Flush) }

func (f *file) Writeback(off, n int64) error {
	return f.w.do(func() error { return f.File.Writeback(off, n) })
}

func (f *file) Preallocate(size int64) error {
	return f.w.do(func() error { return f.File.Preallocate(size) })
}

func (f *file) PunchHole(off, n int64) error {
	return f.w.do(func() error { return f.File.PunchHole(off, n) })
}

func (f *file) Truncate(size int64) error {
	return f.w.do(func() error { return f.File.Truncate(size) })
}

func (f *file) Size() (n int64, err error) {
	err = f.w.do(func() (err error) { n, err = f.File.Size(); return err })
	return n, err
}

func (f *file) HoleEnd(off int64) (n int64, err error) {
	err = f.w.do(func() (err error) { n, err = f.File.HoleEnd(off); return err })
	return n, err
}

func (f *file) DataEnd(off int64) (n int64, err error) {
	err = f.w.do(func() (err error) { n, err = f.File.DataEnd(off); return err })
	return n, err
}
