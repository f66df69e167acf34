package file

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits.
const (
	// PieceSize is the most data in one writeback; writebacks do not cross multiples of it.
	PieceSize = 1 << 20
	// FileDirtyMax and DirtyMax bound data not yet written, of a file and of an
	// FS, in bytes; writers wait beyond.
	FileDirtyMax = 16 << 20
	DirtyMax     = 64 << 20
	// FileWritebacksMax and FileFlightMax bound what of one file is in flight: writebacks,
	// and bytes.
	FileWritebacksMax = 96
	FileFlightMax     = 12 << 20
	// FlushAge is how long data stays dirty when nothing else flushes it.
	FlushAge = time.Second
	// ReleaseDelay and ReleaseBatch bound how long, and how many, closed files
	// wait to be released together.
	ReleaseDelay = 10 * time.Millisecond
	ReleaseBatch = 64
	// syncRunsMax is how many extents Sync writes through one by one rather
	// than write them and sync the object.
	syncRunsMax = 4
	// syncRunMax is the largest of those, in bytes.
	syncRunMax = 128 << 10
)

// Data reads and writes objects. object.Store is one.
type Data interface {
	metacache.Reader
	WriteAt(ctx context.Context, ref *Ref, p []byte, off uint64, flags uint32) error
	Sync(ctx context.Context, ref *Ref, size uint64) error
	// SyncWritten is Sync for only the writes that ref.Unsynced tracks.
	SyncWritten(ctx context.Context, ref *Ref) error
	// Zero makes [off, off+n) zeros and gives their space back.
	Zero(ctx context.Context, ref *Ref, off, n uint64) error
	// Seek finds data, or a hole, in [off, size); size if there is none.
	Seek(ctx context.Context, ref *Ref, off, size uint64, hole bool) (uint64, error)
	// Copy copies between objects; ashlar.Unsupported if the source can not be
	// had without reading it here.
	Copy(ctx context.Context, from *Ref, fromOff uint64, to *Ref, off, n uint64) error
}

// Options are what an FS is made of.
type Options struct {
	Meta   Meta
	Data   Data
	Volume wire.VolumeReply
	Clock  clock.Clock
	Logger *slog.Logger
	// Timeout bounds background writes (a soft mount); 0 waits for ever.
	Timeout time.Duration
	// ObjectLifetime is how long the location of an open file is used before the leader is
	// asked again; 0 for wire.ObjectLifetime.
	ObjectLifetime time.Duration
	// Lease tells how long the session's lease surely holds. Without it nothing
	// is answered from what is known here, and nothing can be read or written.
	Lease func() time.Duration
	// WriteBehind lets names and attributes be changed before the leader knows, and
	// new, small files be closed before they are written.
	WriteBehind bool
	// SyncNames has the leader make every change of a name nevertheless.
	SyncNames bool
	// UnsyncedMax replaces the constant of that name if it is not 0.
	UnsyncedMax int
	// Rights are those of the client's key, to which the masters hold it.
	Rights wire.Rights
	// Drop has caches above drop n bytes of data from off on, or with 0 all they
	// hold of an inode, names in it included, and returns when they have. Of inode
	// 0 it is every name, those in answers on their way to them included. It is
	// called without locks held, several times at once for one inode too.
	Drop func(ino ashlar.Inode, off, n uint64)
}

// FS is one client's view of a volume.
type FS struct {
	*metacache.Tree
	o           Options
	work        *background.Work
	term        atomic.Pointer[term] // of the present session, or the next
	expiring    sync.Mutex           // held while a session has expired, and while a suspension ends
	dirty       *semaphore.Weighted  // DirtyMax
	early       atomic.Int64         // bytes of reads made ahead
	files       files
	writeBehind writeBehind
	headrooms   headrooms
	grants      grants
	spool       *spool.Spool // nil unless UseSpool was called

	clientBuffers *fair.Pool[ashlar.SessionID] // replaces dirty for the clients of a gateway

	truncations lateTruncations

	unsynced    unsyncedFiles
	powerLosses atomic.Uint32 // see Handle.PowerLosses
	showsTimes  atomic.Bool   // see ShowTimesRemotely

	releases releases // guarded by files.mu
}

// New returns a view of a volume.
func New(o Options) *FS {
	if o.Clock == nil {
		o.Clock = clock.Real
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ObjectLifetime == 0 {
		o.ObjectLifetime = wire.ObjectLifetime
	}
	o.WriteBehind = o.WriteBehind && !o.Rights.Squash && !o.Rights.ReadOnly // it would be refused afterwards
	o.UnsyncedMax = cmp.Or(o.UnsyncedMax, UnsyncedMax)
	fs := &FS{o: o, work: background.New(o.Clock, o.Timeout), dirty: semaphore.NewWeighted(DirtyMax), clientBuffers: newClientBuffers()}
	fs.files = files{fs: fs, m: map[ashlar.Inode]*inode{}, unreported: map[ashlar.Inode]error{}}
	fs.releases = releases{fs: fs, telling: map[ashlar.Inode]chan struct{}{}}
	fs.writeBehind.fs, fs.grants.fs, fs.truncations.fs = fs, fs, fs
	fs.unsynced = unsyncedFiles{fs: fs, m: map[ashlar.Inode]*unsyncedFile{}, lost: map[ashlar.Inode]error{}}
	fs.nextTerm()
	t := metacache.Options{
		Meta: o.Meta, Data: o.Data, Files: &fs.files, Work: fs.work, Volume: o.Volume, Clock: o.Clock, Logger: o.Logger,
		Lease: o.Lease, WriteBehind: o.WriteBehind, SyncNames: o.SyncNames,
	}
	if o.Drop != nil {
		t.Drop = fs.dropCached
	}
	fs.Tree = metacache.New(t)
	fs.o.Meta = fs.Ordered()
	return fs
}

// Opens returns the inodes open here, for the session's hello to a new leader.
func (fs *FS) Opens() []ashlar.Inode {
	fs.files.mu.Lock()
	defer fs.files.mu.Unlock()
	out := make([]ashlar.Inode, 0, len(fs.files.m))
	for ino, i := range fs.files.m {
		i.opens.registered = true
		out = append(out, ino)
	}
	return out
}

// IsOpen tells whether an inode is open here.
func (fs *FS) IsOpen(ino ashlar.Inode) bool { return fs.files.state(ino) != nil }

// FlushAll has the leader know every change of a name, and writes out and commits
// all dirty data of every open file.
func (fs *FS) FlushAll(ctx context.Context) error {
	first := fs.SyncNames(ctx)
	for _, i := range fs.files.all() {
		err := i.patched(ctx)
		if err == nil {
			err = i.flush(ctx, false)
		}
		if err == nil {
			err = i.commit(ctx)
		}
		if err != nil && first == nil {
			first = err
		}
	}
	return first
}

// Close syncs everything, releases the open files and ends background work.
// When ctx ends first, what is left is dropped.
func (fs *FS) Close(ctx context.Context) error {
	err := fs.Sync(ctx)
	fs.grants.giveBackAll(ctx, fs.grants.granted())
	fs.files.mu.Lock()
	for ino := range fs.files.m {
		fs.releases.list = append(fs.releases.list, ino)
		delete(fs.files.m, ino)
	}
	fs.files.mu.Unlock()
	fs.releases.send(ctx)
	fs.ReportAccessTimes(ctx)
	fs.work.End()
	return err
}

// Closed reports whether Close has ended.
func (fs *FS) Closed() bool { return fs.work.Base.Err() != nil }

// Pending tells whether something was written to a file here that the leader
// does not know of.
func (fs *FS) Pending(ino ashlar.Inode) bool {
	i := fs.files.state(ino)
	return i != nil && i.pending()
}
