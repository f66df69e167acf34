package fusefs

import (
	"bufio"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// below tells whether something is mounted within this mount, as far as this
// process can see: what the kernel drops a name for good of, it unmounts from
// there, too. Or whether there may be an overlay with layers here, wherever that is
// mounted. The same list tells what options the mount has, which `mount -o remount`
// changes.
type below struct {
	mu     sync.Mutex
	device string // of the mount, major:minor; "" before that is known
	list   *os.File
	any    bool
	layers atomic.Bool // overlays have been here

	options atomic.Pointer[held] // nil before they are known
	asked   atomic.Int64         // when they were asked for, in nanoseconds since 1970
}

// optionsFor is how long options are taken to be what they were.
const optionsFor = time.Second

// serve begins it for a device.
func (b *below) serve(device string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.device = device
}

// asks is told what attribute is asked for. An overlay asks for its own (OVL_XATTR_PREFIX in
// fs/overlayfs/overlayfs.h) of whatever it finds in a layer.
func (b *below) asks(xattr string) {
	if strings.HasPrefix(xattr, "trusted.overlay.") || strings.HasPrefix(xattr, "user.overlay.") {
		b.layers.Store(true)
	}
}

// found tells whether something is.
func (b *below) found() bool {
	if b.layers.Load() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.look()
	return b.any
}

// held returns the options that the mount has, or had a moment ago; nil if they are
// not known.
func (b *below) held(now time.Time) *held {
	if last := b.asked.Load(); now.UnixNano()-last > int64(optionsFor) && b.asked.CompareAndSwap(last, now.UnixNano()) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.look()
	}
	return b.options.Load()
}

// look reads the kernel's list of mounts if it has changed. The caller has mu.
func (b *below) look() {
	if b.device == "" {
		return
	}
	if b.list == nil {
		// os.Open would have the runtime's poller look, too: a change is told once.
		fd, err := unix.Open("/proc/self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return
		}
		b.list = os.NewFile(uintptr(fd), "mountinfo")
	} else {
		p := []unix.PollFd{{Fd: int32(b.list.Fd()), Events: unix.POLLPRI}}
		if n, err := unix.Poll(p, 0); err == nil && n == 0 {
			return
		}
	}
	if _, err := b.list.Seek(0, io.SeekStart); err == nil {
		var options *held
		if b.any, options = mountedOn(b.list, b.device); options != nil {
			b.options.Store(options)
		}
	}
}

// close ends it.
func (b *below) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.device, b.any = "", false
	if b.list != nil {
		b.list.Close()
		b.list = nil
	}
}

// mountedOn tells whether a mount of a list (scanMounts) is on one of a device, and
// what options that has; nil if it is not there.
func mountedOn(r io.Reader, device string) (any bool, options *held) {
	of, parents := map[string]bool{}, []string{}
	s := bufio.NewScanner(r)
	for s.Scan() {
		f := strings.Fields(s.Text())
		if len(f) < 6 {
			continue
		}
		if parents = append(parents, f[1]); f[2] == device {
			of[f[0]] = true
			if options == nil { // of others, such as bind mounts, it takes none
				options = heldOf(f[5], f[len(f)-1])
			}
		}
	}
	for _, p := range parents {
		if of[p] {
			return true, options
		}
	}
	return false, options
}
