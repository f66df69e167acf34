package fusefs

import (
	"cmp"
	"encoding/binary"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// getcwd(2) asks no file system: the kernel tells where it has the directory that
// somebody stands in. When another mount renames that, or one above it, the kernel has
// to have moved it by the time the other is told that it did.
//
// It moves a directory that it finds under another name (d_splice_alias in fs/dcache.c).
// So this process looks the new name up, before the lease on the directory is given back
// and the rename can take place, and answers itself that it leads there. Nobody else is
// told so, and the kernel keeps neither name.

// moving is which names lead to directories for those threads of this process that look
// them up ahead.
type moving struct {
	looks sync.RWMutex // shared by the goroutines that keep a file of the mount open after their request

	mu sync.Mutex
	m  map[uint32]movingTo
}

type movingTo struct {
	at  place
	dir ashlar.Inode
}

const (
	// movingTimeout is how long the kernel may take for that. Somebody may have the
	// directory locked who waits for the one that renames.
	movingTimeout = 100 * time.Millisecond
	// movingPause is the pause before it is asked again if a lock was taken just then.
	movingPause = time.Millisecond
)

// awaitIdle waits until this process has nothing open in the mount, which would be busy.
func (m *moving) awaitIdle() {
	for end := time.Now().Add(2 * movingTimeout); time.Now().Before(end); <-time.After(movingPause) {
		if m.looks.TryLock() {
			m.looks.Unlock()
			return
		}
	}
}

func (m *moving) begin(thread uint32, to movingTo) (end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.m == nil {
		m.m = map[uint32]movingTo{}
	}
	m.m[thread] = to
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.m, thread)
	}
}

// leads returns the directory that a name leads to for a thread.
func (m *moving) leads(thread uint32, at place) (ashlar.Inode, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	to, ok := m.m[thread]
	return to.dir, ok && to.at == at
}

// moveAhead has the kernel move a directory that another mount is about to rename; it is
// for file.FS.OnMove.
func (f *filesystem) moveAhead(d wire.Moving) {
	if f.dropAttr(d.Inode) == fuse.ENOENT { // nobody stands in it
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := f.lookAhead(movingTo{place{d.Parent, d.Name}, d.Inode}); err != nil {
			f.o.Logger.Debug("cannot notify the kernel that a directory was moved; processes inside it may see its old path", "inode", d.Inode, "err", err)
		}
	}()
	timeout := time.NewTimer(cmp.Or(f.o.MoveTimeout, movingTimeout))
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	}
}

// lookAhead looks a name up that is about to lead to a directory.
func (f *filesystem) lookAhead(to movingTo) error {
	f.moving.looks.RLock()
	defer f.moving.looks.RUnlock()
	parent, err := f.openNode(to.at.dir)
	if err != nil {
		return err
	}
	defer unix.Close(parent)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer f.moving.begin(uint32(unix.Gettid()), to)()
	for end := time.Now().Add(cmp.Or(f.o.MoveTimeout, movingTimeout)); ; <-time.After(movingPause) {
		var st unix.Stat_t
		err := unix.Fstatat(parent, to.at.name, &st, unix.AT_SYMLINK_NOFOLLOW)
		switch {
		case err == nil && st.Ino != f.numbering.Show(to.dir): // what is to be replaced: the kernel is yet to drop the name
			f.device.expire(f.node(to.at.dir), to.at.name)
		case !errors.Is(err, unix.ESTALE):
			return err
		}
		if time.Now().After(end) {
			return err
		}
	}
}

// openNode opens a directory.
func (f *filesystem) openNode(dir ashlar.Inode) (int, error) {
	ctx, cancel := f.context()
	defer cancel()
	a, err := f.fs.GetAttr(ctx, ashlar.Cred{Checked: true}, dir)
	if err != nil {
		return -1, err
	}
	return f.openInode(&a)
}

// openInode opens something by the kernel's number (O_PATH), wherever it is.
func (f *filesystem) openInode(a *ashlar.Attr) (int, error) {
	root, err := unix.Open(f.o.Dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil || a.Inode == f.fs.Root() {
		return root, err
	}
	defer unix.Close(root)
	// FILEID_INO64_GEN of fuse_fh_to_dentry in fs/fuse/inode.c.
	const inoAndGeneration = 0x81
	node := f.node(a.Inode)
	h := binary.NativeEndian.AppendUint32(nil, uint32(node>>32))
	h = binary.NativeEndian.AppendUint32(h, uint32(node))
	h = binary.NativeEndian.AppendUint32(h, a.Gen)
	return unix.OpenByHandleAt(root, unix.NewFileHandle(inoAndGeneration, h), unix.O_PATH|unix.O_CLOEXEC)
}
