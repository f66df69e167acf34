package fusefs

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// Options are how a volume is mounted.
type Options struct {
	// Source is what df shows.
	Source string
	// Dir is where to mount.
	Dir      string
	ReadOnly bool
	// Timeout makes the mount soft: a request that takes longer fails. 0 waits
	// for ever.
	Timeout time.Duration
	// AttrTimeout and EntryTimeout bound how long the kernel keeps attributes,
	// and names, while the leases they are known under hold.
	AttrTimeout  time.Duration
	EntryTimeout time.Duration
	// AccessTimes says which reads change access times.
	AccessTimes AccessTimes
	// Ino32 folds inode numbers into 32 bits, see file.Numbering.
	Ino32 bool
	// OwnerOnly refuses users other than the one who mounts.
	OwnerOnly bool
	// DenyLinks names a local file with one pattern of path.Match per line, or is empty. Looking up a
	// symbolic link whose name matches a pattern fails with EACCES. So does looking up a link that has the
	// name of an entry in the optional directory DenyLinks+".d".
	DenyLinks string
	// QuotaMove lets rename(2) move a directory tree between quotas, instead of failing with EXDEV.
	QuotaMove bool
	// MoveTimeout is how long another mount's rename of a directory waits for this kernel. 0 means 100 ms.
	MoveTimeout time.Duration
	// KeepStreams puts the alternate data streams of a file that Samba deletes into the trash with the file.
	KeepStreams bool
	// CloseSync has close(2) of what is open for writing do what fsync(2) does.
	CloseSync bool
	// NameSync has a change of a name or of attributes be durable when it returns. With CloseSync the
	// attributes that a thread gives a file that it has just made are so when that is closed.
	NameSync bool
	// Extra are mount options for the kernel, such as noexec. Of two that exclude each
	// other the later one holds.
	Extra  []string
	Logger *slog.Logger
}

// The defaults of Options, and limits.
const (
	DefaultTimeout = time.Minute
	// RequestMax is the largest read or write, in bytes.
	RequestMax = 1 << 20
	// readAheadKB is how far the kernel reads ahead, in KiB.
	readAheadKB = 4096
	// backgroundMax is the most requests the kernel has under way that nobody
	// waits for (read-ahead, asynchronous I/O).
	backgroundMax = 64
	// blockSize is the size of I/O that programs are advised to use, in bytes.
	blockSize = 128 << 10
)

// filesystem answers the kernel's requests.
type filesystem struct {
	fuse.RawFileSystem
	o         Options
	direct    bool // root mounts, without fusermount(1)
	fs        *file.FS
	numbering file.Numbering
	// server is where the kernel is told things, nil before and after the mount.
	server        atomic.Pointer[fuse.Server]
	files         table[*openFile]
	dirs          table[*openDir]
	inodes        openInodes
	refreshes     refreshes
	splits        splitAppends
	shown         shown
	recentReplies recentReplies
	missed        missed
	dropped       dropped
	device        device
	below         below
	gone          tombstones
	former        former
	moving        moving
	lastKnown     lastKnown
	ended         chan struct{} // closed when the kernel asks nothing any more
	again         again
	streams       removedStreams
	deleters      deleters
	makers        sync.Map // by inode, the thread that has made a file that was never closed
}

// String names the file system in the kernel's list of mounts.
func (f *filesystem) String() string { return "ashlar" }

func (f *filesystem) Init(s *fuse.Server) { f.server.Store(s) }

// OnUnmount implements fuse.RawFileSystem: there is nobody to tell any more.
func (f *filesystem) OnUnmount() {
	f.server.Store(nil)
	f.device.close()
	f.below.close()
}

// rootNode is the kernel's number of the root directory.
const rootNode = fuse.FUSE_ROOT_ID

// node returns the kernel's number of an inode: the same, but for the root,
// which changes places with inode 1.
func (f *filesystem) node(ino ashlar.Inode) uint64 {
	switch root := f.fs.Root(); ino {
	case root:
		return rootNode
	case rootNode:
		return uint64(root)
	}
	return uint64(ino)
}

// inode is the inverse of node, of a shadow's too.
func (f *filesystem) inode(node uint64) ashlar.Inode {
	return ashlar.Inode(f.node(ashlar.Inode(node &^ shadowBit))) // the exchange is its own inverse
}

// context returns the context of one request.
func (f *filesystem) context() (context.Context, context.CancelFunc) {
	if f.o.Timeout > 0 {
		return context.WithTimeout(context.Background(), f.o.Timeout)
	}
	return context.Background(), func() {}
}

// cred is on whose behalf a request is. The kernel has checked permissions.
// Masters that squash root do so again, for which they need all groups.
func (f *filesystem) cred(h *fuse.InHeader) ashlar.Cred {
	c := ashlar.Cred{UID: h.Uid, GID: h.Gid, Checked: true}
	if !f.fs.Rights().Squash {
		return c
	}
	c.Groups = groups(h)
	return c.Squashed()
}
