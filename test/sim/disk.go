package sim

import (
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/test/sim/harddisk"
	"github.com/ashlarfs/ashlar/test/sim/survival"
)

// Times of a disk.
const (
	syncMin = 100 * time.Microsecond
	syncMax = 2 * time.Millisecond
	// stuckLook is how often what a disk does not answer looks whether it does.
	stuckLook = 50 * time.Millisecond
)

// Disk is one disk of a machine: in memory, slow to sync, and at fault when
// told to be.
type Disk struct {
	host, path string
	trace      *Trace
	survival   *survival.Tracker
	model      *harddisk.Disk // nil unless it is a hard disk
	unlisted   bool           // it was added at run time, and is not in the configuration

	mu       sync.Mutex
	rng      *rand.Rand
	mem      *vfs.Mem
	trouble  Trouble
	damaged  bool            // it has returned errors or wrong bytes, or lost data
	failedAt time.Time       // when it last lost power, its content or its catalog
	vanished map[string]bool // the files that a fault has removed
	calls    diskCalls
}

// Trouble is what is wrong with a disk. Rates are of a thousand operations.
type Trouble struct {
	ReadErr, WriteErr, SyncErr int
	Stall                      time.Duration // every sync takes so much longer
	Stuck                      bool          // nothing that is asked of it ends before this does
	Full, ReadOnly             bool
	Scarce                     bool // next to nothing is shown as free
	FewInodes                  bool // next to no inodes are shown as free
	FlipRead                   int  // a bit of what is read is wrong
}

func newDisk(host, path string, rng *rand.Rand, c *Cluster) *Disk {
	return &Disk{host: host, path: path, trace: c.trace, survival: c.survival, rng: rng, mem: vfs.NewMem(), vanished: map[string]bool{}}
}

func (d *Disk) String() string { return d.host + ":" + d.path }

func (d *Disk) Chunks() (vfs.FS, string) { return d.mem, d.path + "/chunks" }

func (d *Disk) Host() string { return d.host }

// setContents replaces the contents of the disk because of a fault, which track records.
func (d *Disk) setContents(mem *vfs.Mem, track func(survival.Disk, func() error) error) {
	d.failedAt = time.Now()
	if err := track(d, func() error { d.mem = mem; return nil }); err != nil {
		panic(err) // reads of a vfs.Mem do not fail
	}
}

// noteCrash records that the disk's process was killed.
func (d *Disk) noteCrash() {
	if err := d.survival.Crash(d); err != nil {
		panic(err) // reads of a vfs.Mem do not fail
	}
}

// FS returns the disk as a process sees it.
func (d *Disk) FS() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	var inner vfs.FS = d.mem
	if d.model != nil {
		inner = d.model.Wrap(inner)
	}
	return &shown{errfs.Wrap(inner, d.inject), d}
}

// scarceFree is what is shown as free when space is scarce, in bytes: less than
// any reserve.
const scarceFree = 1 << 20

// shown is the disk with the free space that it shows.
type shown struct {
	vfs.FS
	d *Disk
}

func (s *shown) Usage(name string) (vfs.Usage, error) {
	u, err := s.FS.Usage(name)
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	if s.d.trouble.Scarce {
		u.Free = min(u.Free, scarceFree)
	}
	if s.d.trouble.FewInodes {
		u.Inodes, u.FreeInodes = 1<<20, 16
	}
	return u, err
}

// SetTrouble changes what is wrong with the disk.
func (d *Disk) SetTrouble(t Trouble) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trouble = t
	d.damaged = d.damaged || t.ReadErr+t.WriteErr+t.SyncErr+t.FlipRead > 0
}

func (d *Disk) stuck() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.trouble.Stuck
}

// ReleaseLocks is the end of the process that had the disk.
func (d *Disk) ReleaseLocks() { d.mem.ReleaseLocks() }

// PowerLoss makes the disk forget what a power loss may. If alone is set, the machine's shared memory survives.
func (d *Disk) PowerLoss(alone bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	left := d.mem.CrashClone(d.rng)
	if alone {
		left.CopyRegions(d.mem)
	}
	d.setContents(left, d.survival.LosePower)
	if d.model != nil {
		d.model.PowerLoss()
	}
}

// Replace puts an empty disk in its place.
func (d *Disk) Replace() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.setContents(vfs.NewMem(), d.survival.Fail)
	d.trouble = Trouble{}
}

// inject is asked before every operation (errfs.Injector).
func (d *Disk) inject(op errfs.Op) error {
	for d.stuck() {
		if op.Now {
			return syscall.EAGAIN
		}
		time.Sleep(stuckLook)
	}
	if op.Kind&(errfs.Sync|errfs.SyncDir) != 0 {
		d.mu.Lock()
		wait := syncMin + time.Duration(d.rng.Int64N(int64(syncMax-syncMin))) + d.trouble.Stall
		d.mu.Unlock()
		time.Sleep(wait)
	}
	if op.Kind&errfs.Mutation != 0 {
		d.trace.addDiskChange(d.host, op)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls.add(op)
	if op.Kind&errfs.Write != 0 && d.vanished[op.Path] {
		if _, err := d.mem.Stat(op.Path); err != nil {
			d.survival.LoseWrite(op.Path)
		}
	}
	t := &d.trouble
	once := func(rate int) bool { return rate > 0 && d.rng.IntN(1000) < rate }
	switch {
	case t.ReadOnly && op.Kind&(errfs.Mutation&^errfs.Map) != 0:
		return syscall.EROFS
	case t.Full && op.Kind&(errfs.Create|errfs.Write|errfs.Preallocate|errfs.Mkdir) != 0:
		return syscall.ENOSPC
	case op.Kind&errfs.Sync != 0 && once(t.SyncErr):
		d.mem.FailWriteback()                 // a repeated sync must not save the data
		d.setContents(d.mem, d.survival.Fail) // the unsynced writes are lost, as after a power loss
		return syscall.EIO
	case op.Kind&errfs.Write != 0 && once(t.WriteErr), op.Kind&errfs.Read != 0 && once(t.ReadErr):
		return syscall.EIO
	case op.Kind&errfs.Read != 0 && once(t.FlipRead):
		return errfs.Flip
	}
	return nil
}

// machineFS is all disks of a machine, each under its path.
type machineFS struct{ mounts *[]*mounted }

type mounted struct {
	path string
	fs   vfs.FS
	link vfs.Linker
	disk *Disk
}

func mount(disks []*Disk) machineFS {
	out := machineFS{new([]*mounted)}
	for _, d := range disks {
		out.add(d)
	}
	return out
}

// add mounts a disk in the place of any other at its path, also while a process uses m.
func (m machineFS) add(d *Disk) {
	others := slices.DeleteFunc(slices.Clone(*m.mounts), func(o *mounted) bool { return o.path == d.path })
	*m.mounts = append(others, &mounted{d.path, d.FS(), d.mem, d})
}

func (m machineFS) of(name string) *mounted {
	for _, d := range *m.mounts {
		if name == d.path || strings.HasPrefix(name, d.path+"/") {
			return d
		}
	}
	empty := vfs.NewMem() // pebble asks for names without a directory
	return &mounted{"", empty, empty, nil}
}

func (m machineFS) Create(name string) (vfs.File, error) { return m.of(name).fs.Create(name) }
func (m machineFS) Open(name string) (vfs.File, error)   { return m.of(name).fs.Open(name) }
func (m machineFS) OpenOrCreate(name string) (vfs.File, bool, error) {
	return m.of(name).fs.OpenOrCreate(name)
}
func (m machineFS) Remove(name string) error    { return m.of(name).fs.Remove(name) }
func (m machineFS) RemoveAll(name string) error { return m.of(name).fs.RemoveAll(name) }
func (m machineFS) Rename(oldname, newname string) error {
	return m.of(oldname).fs.Rename(oldname, newname)
}
func (m machineFS) MkdirAll(name string) error            { return m.of(name).fs.MkdirAll(name) }
func (m machineFS) List(name string) ([]string, error)    { return m.of(name).fs.List(name) }
func (m machineFS) Stat(name string) (fs.FileInfo, error) { return m.of(name).fs.Stat(name) }

// SyncDir implements vfs.FS; the mount points themselves are always there.
func (m machineFS) SetModTime(name string, t time.Time) error {
	return m.of(name).fs.SetModTime(name, t)
}

func (m machineFS) SyncDir(name string) error {
	if name == "/" {
		return nil
	}
	return m.of(name).fs.SyncDir(name)
}

func (m machineFS) Lock(name string) (io.Closer, error)        { return m.of(name).fs.Lock(name) }
func (m machineFS) Usage(name string) (vfs.Usage, error)       { return m.of(name).fs.Usage(name) }
func (m machineFS) Life(name string) (string, error)           { return m.of(name).fs.Life(name) }
func (m machineFS) SyncAll(name string) error                  { return m.of(name).fs.SyncAll(name) }
func (m machineFS) Region(n string, s int) (vfs.Region, error) { return m.of(n).fs.Region(n, s) }

func (m machineFS) Finished(name string) func() uint64 {
	d, n := m.of(name).disk, uint64(0)
	return func() uint64 {
		if d == nil || !d.stuck() { // a node may remember a disk that its machine no longer has
			n++
		}
		return n
	}
}

// Link implements vfs.Linker, by which checkpoints are made.
func (m machineFS) Link(oldname, newname string) error {
	return m.of(oldname).link.Link(oldname, newname)
}
