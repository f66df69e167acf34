package chunkstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Key names a chunk on a disk.
type Key struct {
	Group ashlar.PGID
	Layer ashlar.LayerID
	Index uint32
}

// String names the chunk in messages.
func (k Key) String() string {
	return fmt.Sprintf("pg %d layer %x chunk %d", k.Group, uint64(k.Layer), k.Index)
}

// Region is a byte range of a chunk.
type Region struct{ Off, Len uint32 }

// Limits of what a Disk keeps in memory and leaves unsynced.
const (
	// HandlesDefault is how many chunks are kept open if Config does not say.
	HandlesDefault = 1024
	// leaveShare: that part of them is closed together if they were written to, but at most leaveMax.
	leaveShare = 16
	leaveMax   = 64
	// metaPagesMax is how many 4 KiB pages of region records are cached.
	metaPagesMax = 16384
	// unsyncedMax is how many chunks may be unsynced before they are synced in
	// the background.
	unsyncedMax = 65536
	// syncParallel is how many files one call syncs at a time.
	syncParallel = 8
)

// Config says which disk to open and how.
type Config struct {
	FS      vfs.FS
	Dir     string
	Cluster ashlar.ClusterID
	// History of the cluster, 0 if not known yet; a lower one than the disk
	// has seen is refused.
	History ashlar.History
	// BootID changes when the machine loses its memory: the contents of
	// /proc/sys/kernel/random/boot_id. Empty: assume that what was not synced is lost.
	BootID string
	// Reserve is how many free bytes new data leaves alone; 0 means the larger
	// of 1 GiB and 2 %.
	Reserve uint64
	// Descriptors limits the open chunks. If it is nil, the disk keeps HandlesDefault open.
	Descriptors *DescriptorPool
	// Engine stores the tables of the catalog. If it is nil, the whole catalog stays in memory.
	Engine sorted.Engine
	// CatalogDir is an existing directory on a faster disk for those tables, or "". Disks may share it.
	CatalogDir string
	// Checkpoint is the number of changes in memory at which they are moved to those tables, or 0 for
	// the default. A disk with fewer chunks has no tables.
	Checkpoint int
	Clock      clock.Clock  // nil for the machine's
	Logger     *slog.Logger // nil for none
	Labels     []string
	// Stripes reads cold blocks. If it is nil, their reads fail.
	Stripes StripeReader
	// OnFail is called once, in a goroutine of its own, when the disk is lost.
	OnFail func(error)
}

// Disk is an open disk. Its methods may be called concurrently, except that
// writes, imports, truncations and reads of overlapping ranges of one chunk are
// ordered by the caller, as are deletes with everything else on the same
// layer.
type Disk struct {
	fs            vfs.FS
	dir           string
	chunksDir     string
	id            identity
	labels        []string
	engine        sorted.Engine
	catalogDir    string
	checkpointMin int
	lock          io.Closer
	log           *slog.Logger
	clk           clock.Clock
	stripes       StripeReader
	onFail        func(error)
	failure       atomic.Pointer[error]

	bootChanged bool
	rebooted    bool // the machine is known to have restarted since the last opening
	marks       *marks
	groups      *groups
	table       *table
	catalog     *catalog
	inflight    *Inflight
	unsynced    unsynced
	dirs        dirs
	handles     handles
	descriptors *DescriptorPool
	unexplained sync.Map // by Key: see Unexplained
	unclean     sync.Map // by Key: suspect chunks for which clean may have work
	unborn      sync.Map // by Key: chunks that have a file, and no header in it
	unreadable  sync.Map // by Key, the moveDelay of a merge
	deleting    sync.Map // by ashlar.PGID: groups that DeleteGroup is removing
	space       space
	audit       audit

	damaged    atomic.Uint64
	inherited  atomic.Uint64 // of those
	healed     atomic.Uint64
	rot        rot
	unresolved Unresolved
	modified   atomic.Bool // since TakeWritten

	idMu  sync.Mutex // writes of the identity
	kicks chan struct{}
	stop  chan struct{}
	done  chan struct{}
}

// Open opens a formatted disk. It refuses a directory without identity
// (NotExist), a disk of another cluster or of a later history (WrongCluster),
// one that is open already (Busy), and damaged or newer formats.
func Open(c Config) (*Disk, error) {
	if c.Clock == nil {
		c.Clock = clock.Real
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Descriptors == nil {
		c.Descriptors = NewDescriptorPool(HandlesDefault)
	}
	id, lock, err := claim(&c)
	if err != nil {
		return nil, err
	}
	d := &Disk{
		fs: c.FS, dir: c.Dir, chunksDir: path.Join(c.Dir, chunksName), id: id, labels: c.Labels, lock: lock,
		log: c.Logger.With("disk", c.Dir), clk: c.Clock, onFail: c.OnFail, engine: c.Engine, catalogDir: c.CatalogDir,
		checkpointMin: cmp.Or(c.Checkpoint, checkpointDefault), descriptors: c.Descriptors, stripes: c.Stripes,
		kicks: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	d.unsynced.init()
	d.dirs.m = map[slotKey]*nameDir{}
	d.handles.init(d.lose)
	d.handles.closed = func(c *chunk) {
		d.catalog.updateDigests(c)
		d.catalog.unpin(c.entry)
	}
	d.descriptors.setOpen(d, true)
	if err := d.start(&c); err != nil {
		_ = d.release(false) // why it did not start is the error that matters
		if ashlar.KindOf(err) != ashlar.Other {
			return nil, fmt.Errorf("cannot open disk %s: %w", c.Dir, err)
		}
		return nil, ashlar.E("open disk", ashlar.IO, c.Dir, err)
	}
	go d.background()
	return d, nil
}

func (d *Disk) start(c *Config) error {
	err := d.fs.MkdirAll(d.chunksDir)
	if err == nil {
		err = d.fs.SyncDir(d.dir)
	}
	if err == nil {
		err = d.space.init(d, c.Reserve)
	}
	if err == nil {
		err = d.openGroups()
	}
	if err == nil {
		err = d.unresolved.load(d)
	}
	if err == nil {
		err = d.openTable()
	}
	var loaded *loadedMarks
	if err == nil {
		loaded, err = d.loadMarks()
	}
	if err == nil {
		err = d.allowForRemount(c.BootID, loaded)
	}
	var opening *catalogOpening
	if err == nil {
		opening, err = d.openCatalog(loaded)
	}
	if err == nil {
		err = d.startMarks(c.BootID, loaded, opening)
	}
	if err == nil {
		err = d.startCatalog(opening)
	}
	return err
}

// UUID identifies the disk for life.
func (d *Disk) UUID() wire.UUID { return d.id.uuid }

// Owner is how often the disk was opened, this time included.
func (d *Disk) Owner() uint64 { return d.id.owner }

// Cluster is whose disk it is.
func (d *Disk) Cluster() ashlar.ClusterID { return d.id.cluster }

// Dir is where the disk is.
func (d *Disk) Dir() string { return d.dir }

// Labels are what Config said.
func (d *Disk) Labels() []string { return d.labels }

// BootChanged tells that between the last opening of the disk and this one the machine
// lost its memory, or the disk was mounted again, or may have been.
func (d *Disk) BootChanged() bool { return d.bootChanged }

// Damaged counts the blocks found with a wrong checksum or unreadable, and the
// headers of chunks, each once until it is good again.
func (d *Disk) Damaged() uint64 { return d.damaged.Load() }

// Healed returns how many of those are good again, whoever overwrote them, or
// gone with their chunk.
func (d *Disk) Healed() uint64 { return d.healed.Load() }

// Inherited returns how many blocks in Damaged prove no fault of this disk. They came damaged from
// another disk, or AddMissing has added their chunk.
func (d *Disk) Inherited() uint64 { return d.inherited.Load() }

// TakeWritten reports whether a chunk was written since the last call.
func (d *Disk) TakeWritten() bool { return d.modified.Swap(false) }

// SetHistory durably records a history of the cluster, refusing a lower one
// than is recorded with WrongCluster.
func (d *Disk) SetHistory(h ashlar.History) error {
	if old := d.History(); old != 0 && h > old {
		if err := cmp.Or(d.suspectUnfinished(), d.marks.forgetUpToDate()); err != nil {
			return err
		}
	}
	d.idMu.Lock()
	defer d.idMu.Unlock()
	if h == d.id.history {
		return nil
	}
	if h < d.id.history {
		return ashlar.E("set history", ashlar.WrongCluster, d.dir, fmt.Errorf("cannot lower the disk's cluster history number, which counts restores and forced"+
			" recoveries, to %d from %d", h, d.id.history))
	}
	next := d.id
	next.history = h
	return d.identify(&next)
}

// Life is the registration that the disk is in, or is to have.
func (d *Disk) Life() wire.Life {
	d.idMu.Lock()
	defer d.idMu.Unlock()
	return d.id.life
}

// BeginLife durably numbers the next registration of the disk. One that the masters have
// not answered keeps its number: perhaps they know it.
func (d *Disk) BeginLife() error {
	d.idMu.Lock()
	defer d.idMu.Unlock()
	if d.id.life.N != 0 && !d.id.known {
		return nil
	}
	var b [4]byte
	if _, err := rand.Read(b[:]); err != nil {
		return err
	}
	next := d.id
	next.life = wire.Life{N: next.life.N + 1, Nonce: binary.LittleEndian.Uint32(b[:])}
	next.known = false
	return d.identify(&next)
}

// LifeKnown durably notes that the masters have answered the registration.
func (d *Disk) LifeKnown() error {
	d.idMu.Lock()
	defer d.idMu.Unlock()
	if d.id.known {
		return nil
	}
	next := d.id
	next.known = true
	return d.identify(&next)
}

// Disown durably has what the disk holds count for nothing: it was put back to what it had
// been. Of an epoch in which it was in-sync it may lack writes, and nobody would send them.
// It goes on from a registration that the masters know.
func (d *Disk) Disown(last wire.Life) error {
	for _, r := range d.Groups() {
		r.LastInSync = 0
		if err := d.SetGroup(r); err != nil {
			return err
		}
	}
	d.idMu.Lock()
	defer d.idMu.Unlock()
	next := d.id
	next.life, next.known = last, true
	return d.identify(&next)
}

// identify durably changes what may change of the identity. d.idMu must be held.
func (d *Disk) identify(next *identity) error {
	if err := d.Failed(); err != nil {
		return err
	}
	err := next.write(d.fs, d.dir)
	if isNoSpace(err) && next.history == d.id.history {
		return err // the last number does, too
	}
	if err != nil {
		return d.lose(err)
	}
	d.id.history, d.id.life, d.id.known = next.history, next.life, next.known
	d.id.surveyedBelow, d.id.surveyRetry = next.surveyedBelow, next.surveyRetry
	return nil
}

// Failed returns why the disk is lost, nil while it is not.
func (d *Disk) Failed() error {
	if p := d.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// Stalled is in the error of a disk that was given up because it does not answer: it
// had left an operation unfinished for so long.
type Stalled time.Duration

func (s Stalled) Error() string {
	return fmt.Sprintf("%san I/O operation did not complete within %v", wire.StalledPrefix, time.Duration(s))
}

// IsStalled tells whether an error is of such a disk.
func IsStalled(err error) bool {
	var s Stalled
	return errors.As(err, &s)
}

// GiveUp has the disk be lost. What is under way goes on for as long as it takes.
func (d *Disk) GiveUp(cause error) { _ = d.lose(cause) }

// Retire makes all further requests fail. Unlike GiveUp, it reports no failure. Abandon must follow.
func (d *Disk) Retire() {
	closed := error(ashlar.E("disk", ashlar.IO, d.dir, context.Canceled))
	d.failure.CompareAndSwap(nil, &closed)
}

// lose gives the disk up after an error of a write or sync: what is on it can
// not be known any more (I-8). It returns the error to report, which is the first;
// but whoever only stalled has failed when an error comes in the end.
func (d *Disk) lose(cause error) error {
	err := error(ashlar.E("disk", ashlar.IO, d.dir, cause))
	for {
		before := d.failure.Load()
		if before != nil && (!IsStalled(*before) || IsStalled(cause) || d.closed()) {
			return *before
		}
		// The kernel may have given up writing what it had taken, and not say so again.
		if !IsStalled(cause) && d.table != nil {
			d.table.forget()
		}
		if !d.failure.CompareAndSwap(before, &err) {
			continue
		}
		d.log.Error("disk failed and is taken out of service", "err", cause)
		if before == nil && d.onFail != nil {
			go d.onFail(err)
		}
		return err
	}
}

// closed tells whether the disk was let go: errors say nothing of it any more.
func (d *Disk) closed() bool {
	select {
	case <-d.stop:
		return true
	default:
		return false
	}
}

// kick wakes the background work.
func (d *Disk) kick() {
	select {
	case d.kicks <- struct{}{}:
	default:
	}
}

// maintain bounds what is unsynced in number and, at a tick, in age, and
// maintains the log of marks.
func (d *Disk) maintain(tick bool) {
	if d.Failed() != nil {
		return
	}
	d.handles.trim()
	_ = d.marks.j.waitAll() // an error has lost the disk
	var age uint64 = 1
	if tick {
		d.unsynced.advance()
		age = syncTicks
	}
	if tick || d.unsynced.count() > unsyncedMax {
		_ = d.syncLayers(d.unsynced.older(age, d.unsynced.count() > unsyncedMax))
	}
	if tick {
		_ = d.marks.expire()
		_ = d.restoreMirrors()
		d.marks.restoreSpares()
	}
	_ = d.marks.compact()
}

// Close syncs everything, marks the disk clean and lets go of it.
func (d *Disk) Close() error {
	if d.closed() {
		return ashlar.E("close disk", ashlar.Invalid, d.dir, errors.New("the disk is already closed"))
	}
	close(d.stop)
	<-d.done
	err := d.Failed()
	if err == nil {
		err = d.syncLayers(d.unsynced.layers(nil))
	}
	if err == nil {
		err = d.marks.expireAll()
	}
	if err == nil {
		err = d.catalog.finish()
	}
	if err == nil {
		if err = d.marks.rewrite(); ashlar.KindOf(err) == ashlar.NoSpace {
			err = d.marks.noteCatalog(true)
		}
	}
	saved := false
	if err == nil {
		d.inflight.close()
		err = d.table.save(d.fs, d.dir, d.id.owner)
		saved = err == nil
		if isNoSpace(err) {
			err = nil // it stays in memory
		} else if err != nil {
			err = d.lose(err)
		}
	}
	return errors.Join(err, d.release(saved))
}

// Abandon lets go of the disk as a killed process does: nothing is synced.
func (d *Disk) Abandon() error {
	close(d.stop)
	<-d.done
	return d.release(false)
}

// release lets go of everything; saved tells that the table of writes in flight is in its file.
func (d *Disk) release(saved bool) error {
	d.Retire()
	var errs []error
	if d.marks != nil {
		errs = append(errs, d.marks.j.close())
	}
	if d.groups != nil {
		errs = append(errs, d.groups.j.close())
	}
	if d.catalog != nil {
		errs = append(errs, d.catalog.close())
	}
	if d.inflight != nil {
		d.inflight.close()
	}
	if d.table != nil {
		errs = append(errs, d.table.close(saved))
	}
	d.handles.closeAll()
	d.descriptors.setOpen(d, false)
	return errors.Join(append(errs, d.lock.Close())...)
}
