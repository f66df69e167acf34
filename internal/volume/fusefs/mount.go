package fusefs

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// fsType is the type of our mounts in the kernel's list.
const fsType = "fuse.ashlar"

// Mount is a mounted volume.
type Mount struct {
	dir    string
	server *fuse.Server
	f      *filesystem
}

// Filesystem is a volume about to be mounted: its Drop is for
// file.Options, before the file.FS that Mount needs exists.
type Filesystem struct{ f *filesystem }

// New prepares a mount.
func New(o Options) *Filesystem {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	f := &filesystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), o: o, direct: os.Geteuid() == 0, ended: make(chan struct{})}
	return &Filesystem{f}
}

// Drop makes the kernel drop what it has cached of an inode; it is for
// file.Options.
func (n *Filesystem) Drop(ino ashlar.Inode, off, length uint64) { n.f.drop(ino, off, length) }

// Mount mounts the volume and serves it in the background. Guard and Answers are to
// be called then, in this order.
func (n *Filesystem) Mount(fs *file.FS) (*Mount, error) {
	f := n.f
	f.fs = fs
	f.o.ReadOnly = f.o.ReadOnly || fs.Rights().ReadOnly
	dir, err := filepath.Abs(f.o.Dir)
	if err != nil {
		return nil, err
	}
	if err := Mountable(dir); err != nil {
		return nil, err
	}
	dir = mountPoint(dir)
	if _, err := f.freeSpace(ashlar.Cred{Checked: true}, fs.Root()); err != nil { // df may ask when no master answers
		return nil, fmt.Errorf("cannot mount %s: %w", dir, err)
	}
	ctx, cancel := f.context()
	defer cancel()
	if f.numbering, err = fs.Numbering(ctx); err != nil {
		return nil, fmt.Errorf("cannot mount %s: %w", dir, err)
	}
	f.numbering.Fold = f.o.Ino32
	var server *fuse.Server
	err = f.device.open(func() (err error) {
		server, err = fuse.NewServer(f, dir, f.mountOptions())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot mount %s: %w", dir, err)
	}
	if err := f.serve(server); err != nil {
		return nil, fmt.Errorf("cannot mount %s: %w", dir, err)
	}
	f.device.newEpoch() // to know whether the kernel can
	if m, err := findMount(dir); err == nil && m != nil {
		f.below.serve(m.device)
	}
	fs.OnMove(f.moveAhead)
	raiseReadAhead(dir, f.o.Logger)
	return &Mount{dir: dir, server: server, f: f}, nil
}

// serve answers the kernel in the background.
func (f *filesystem) serve(server *fuse.Server) error {
	d, err := newRequests(f, server, f.mountOptions())
	if err != nil {
		go server.Serve() // Unmount waits for it
		return errors.Join(err, server.Unmount())
	}
	go func() {
		if d != nil {
			d.serve()
		} else {
			f.o.Logger.Warn("cannot find the mount's FUSE device in /proc/self/fd, so the mount uses a slower fallback; check that /proc is mounted")
		}
		server.Serve() // ends at once if the mount is gone, and tidies up
	}()
	return nil
}

func (f *filesystem) mountOptions() *fuse.MountOptions {
	o := &fuse.MountOptions{
		AllowOther: !f.o.OwnerOnly, FsName: f.o.Source, Name: "ashlar",
		MaxWrite: RequestMax, MaxReadAhead: RequestMax, MaxBackground: backgroundMax,
		DisableSplice: true, ExplicitDataCacheControl: true, EnableLocks: true,
		ExtraCapabilities: fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_EXPORT_SUPPORT | fuse.CAP_ASYNC_DIO |
			fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_DIRECT_IO_ALLOW_MMAP |
			fuse.CAP_HANDLE_KILLPRIV_V2 | // without it every write asks for a file capability first
			capSyncFS |
			fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT, // lists of directories, not the umask, make modes
		EnableAcl:         true,
		DirectMountStrict: f.direct,
		PanicHandler:      f.crash,
		Logger:            slog.NewLogLogger(f.o.Logger.Handler(), slog.LevelWarn),
	}
	if !f.direct {
		o.Options = userOptions(f.o.options())
		return o
	}
	o.Options, o.DirectMountFlags = splitFlags(f.o.options())
	if o.DirectMountFlags == 0 { // which the library takes for nosuid and nodev
		o.Options = append(o.Options, "suid", "dev")
	}
	return o
}

// Answers returns when the mount answers. This process asks the mount itself: killed
// meanwhile it waits for its own answer, and does not end unless it has a guard.
func (m *Mount) Answers() error {
	if err := m.server.WaitMount(); err != nil {
		return fmt.Errorf("cannot mount %s: %w", m.dir, err)
	}
	return nil
}

// Unmount takes the mount away: at once if nobody uses it, otherwise as soon
// as its last user is gone, of which busy tells. Everything written was
// flushed at close; the caller closes the file.FS afterwards.
func (m *Mount) Unmount() (busy bool, err error) {
	if os.Geteuid() != 0 {
		return false, m.server.Unmount()
	}
	m.f.moving.awaitIdle()
	err = unix.Unmount(m.dir, 0)
	if errors.Is(err, unix.EBUSY) {
		busy = true
		err = unix.Unmount(m.dir, unix.MNT_DETACH)
	}
	if errors.Is(err, unix.EINVAL) { // unmounted by somebody else
		err = nil
	}
	return busy, err
}

// Wait returns when the volume is unmounted, by Unmount or by umount(8).
func (m *Mount) Wait() { m.server.Wait() }

// Mountable tells what is wrong with a mount point.
func Mountable(dir string) error {
	if mounted, err := isMounted(dir); err != nil {
		return err
	} else if mounted { // looked up first: stat of a dead mount fails
		return ashlar.E("mount", ashlar.Busy, dir, errors.New("an Ashlar volume is already mounted on this directory; unmount it first"))
	}
	st, err := os.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return ashlar.E("mount", ashlar.NotExist, dir, errors.New("create the mount point directory first"))
	case err != nil:
		return err
	case !st.IsDir():
		return ashlar.E("mount", ashlar.NotDir, dir, nil)
	}
	return nil
}

func isMounted(dir string) (bool, error) {
	m, err := findMount(mountPoint(dir))
	return m != nil && m.fsType == fsType, err
}

// linksMax is how many symbolic links the kernel follows, one after the other.
const linksMax = 40

// mountPoint is what the kernel's list calls a directory, which itself is not looked
// at: it may be the root of a mount that answers nothing.
func mountPoint(dir string) string {
	for range linksMax {
		above, err := filepath.EvalSymlinks(filepath.Dir(dir))
		if err != nil {
			return dir
		}
		dir = filepath.Join(above, filepath.Base(dir))
		to, err := os.Readlink(dir) // of a directory the kernel refuses it without asking
		if err != nil {
			return dir
		}
		if dir = to; !filepath.IsAbs(to) {
			dir = filepath.Join(above, to)
		}
	}
	return dir
}

// mountInfo is a line of /proc/self/mountinfo.
type mountInfo struct {
	device  string // major:minor
	fsType  string
	options []string // of the mount point
}

// findMount returns the topmost mount at a path, nil if there is none.
func findMount(dir string) (*mountInfo, error) {
	r, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return scanMounts(r, dir)
}

// scanMounts reads lines of "id parent major:minor root point options tags… -
// type source options" (proc(5)).
func scanMounts(r io.Reader, dir string) (m *mountInfo, err error) {
	s := bufio.NewScanner(r)
	for s.Scan() {
		left, right, ok := strings.Cut(s.Text(), " - ")
		l, rt := strings.Fields(left), strings.Fields(right)
		if !ok || len(l) < 6 || len(rt) < 1 || unescape(l[4]) != dir {
			continue
		}
		m = &mountInfo{device: l[2], fsType: rt[0], options: strings.Split(l[5], ",")}
	}
	return m, s.Err()
}

// unescape undoes the octal escapes of mountinfo.
func unescape(s string) string {
	var b strings.Builder
	for len(s) > 0 {
		if s[0] == '\\' && len(s) >= 4 {
			if n, err := strconv.ParseUint(s[1:4], 8, 8); err == nil {
				b.WriteByte(byte(n))
				s = s[4:]
				continue
			}
		}
		b.WriteByte(s[0])
		s = s[1:]
	}
	return b.String()
}

// raiseReadAhead lets the kernel read ahead further than FUSE may ask for.
func raiseReadAhead(dir string, log *slog.Logger) {
	m, err := findMount(dir)
	if err != nil || m == nil {
		return
	}
	path := "/sys/class/bdi/" + m.device + "/read_ahead_kb"
	err = os.WriteFile(path, []byte(strconv.Itoa(readAheadKB)), 0)
	if err != nil && !errors.Is(err, syscall.EACCES) && !errors.Is(err, os.ErrNotExist) {
		log.Warn("cannot increase the read-ahead size of the mount; using the kernel's default", "err", err)
	}
}
