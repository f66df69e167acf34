package fusefs

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
)

// rename(2) from one name of a file to another does nothing and succeeds. The kernel
// ends it by itself when it finds one inode under both names (vfs_rename in
// fs/namei.c): under the old one, which it may know, and the new one, which it asks
// for then. If another mount has moved the file from the one to the other meanwhile
// both would be told that they had moved it.
//
// So a thread that renames is told of a file that the kernel may know by a name that
// it has no more under a second number, its shadow. The kernel takes the two for
// different files and asks for the rename, which finds what is so. A shadow is only
// looked at: whatever else is asked of one is refused with ESTALE, and the kernel
// walks the path once more and finds the file itself.

// shadowBit is set in the node IDs of shadows. No partition or snapshot slot is so high.
const shadowBit = 1 << 63

// isShadow tells whether a number of the kernel's is one. The library asks this mount
// itself about the highest of all.
func isShadow(node uint64) bool { return node&shadowBit != 0 && node != ^uint64(0) }

// former is which names the kernel may still use in a call that is under way, though
// they may lead elsewhere by now: what it was told not to keep, or to drop.
type former struct {
	mu     sync.Mutex
	names  map[ashlar.Inode][]place
	before map[ashlar.Inode][]place // those noted before turned
	turned time.Time
}

// place is a name in a directory.
type place struct {
	dir  ashlar.Inode
	name string
}

const (
	// formerFor is how long a name is remembered at least, if there are not too many.
	formerFor = 10 * time.Second
	// formerMax is how many inodes are remembered before the older half goes.
	formerMax = 64 << 10
	// formerNames is how many names of one.
	formerNames = 8
)

// note remembers a name that leads, or led, to an inode.
func (f *former) note(ino ashlar.Inode, at place) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.add(ino, at)
}

// noteAll remembers names of a directory that the kernel is about to drop.
func (f *former) noteAll(dir ashlar.Inode, names map[string]shownName) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, n := range names {
		f.add(n.ino, place{dir, name})
	}
}

// add is note. mu must be held.
func (f *former) add(ino ashlar.Inode, at place) {
	if ino == 0 || at.name == "" || at.name == "." { // a file without a name (O_TMPFILE), or a file handle: nobody renames that
		return
	}
	if f.names == nil || len(f.names) >= formerMax || time.Since(f.turned) > formerFor {
		f.names, f.before, f.turned = map[ashlar.Inode][]place{}, f.names, time.Now()
	}
	all := f.names[ino]
	if slices.Contains(all, at) {
		return
	}
	f.names[ino] = append(all[max(0, len(all)-formerNames+1):], at)
}

// forget forgets the names of an inode and tells whether there were any.
func (f *former) forget(ino ashlar.Inode) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	any := len(f.names[ino]) > 0 || len(f.before[ino]) > 0
	delete(f.names, ino)
	delete(f.before, ino)
	return any
}

// others returns the names of an inode but for one.
func (f *former) others(ino ashlar.Inode, but place) (out []place) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, all := range [][]place{f.names[ino], f.before[ino]} {
		for _, p := range all {
			if p != but {
				out = append(out, p)
			}
		}
	}
	return out
}

// needsShadow tells whether what a thread looked up has to be shown to it as a shadow.
func (f *filesystem) needsShadow(ctx context.Context, thread uint32, at place, a *ashlar.Attr) bool {
	others := f.former.others(a.Inode, at)
	if len(others) == 0 {
		return false
	}
	switch renames(thread) {
	case no:
		return false
	case perhaps:
		if a.Type != ashlar.TypeFile { // a shadow would be in the way of who listens at a socket, or stands in a directory
			return false
		}
	}
	return a.Type == ashlar.TypeDir || a.Nlink == 1 || slices.ContainsFunc(others, func(p place) bool {
		b, err := f.fs.Lookup(ctx, ashlar.Cred{Checked: true}, p.dir, p.name)
		return err != nil || b.Inode != a.Inode
	})
}

// onlyLooks tells whether a request changes nothing and leaves nothing open, so that
// it can be about a shadow.
func onlyLooks(opcode uint32) bool {
	switch opcode {
	case opForget, opGetAttr, opGetXAttr, opListXAttr, opAccess, opStatx:
		return true
	}
	return false
}

// walkAgain refuses a request about a shadow.
func (f *filesystem) walkAgain(node uint64) fuse.Status {
	f.former.forget(f.inode(node))
	return fuse.Status(unix.ESTALE)
}

type answer int

const (
	no answer = iota
	yes
	perhaps
)

// renameCalls is the numbers of rename(2) and its like, those of 32-bit programs included.
var renameCalls = append(map[string][]int{
	"amd64": {82, 38, 302, 353},
	"arm64": {329, 382},
}[runtime.GOARCH], unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2)

const (
	// runningPause is how long a thread may take from asking to waiting, and
	// runningTries how often it is looked whether it waits.
	runningPause = 50 * time.Microsecond
	runningTries = 200
)

// renames tells whether a thread that waits for an answer is in rename(2).
func renames(thread uint32) answer {
	for range runningTries {
		if is, running := inSystemCall(thread, renameCalls); !running {
			return is
		}
		<-time.After(runningPause) // it has asked, and does not wait yet
	}
	return perhaps
}

// inSystemCall tells whether a thread waits in one of some system calls, by /proc/PID/syscall
// (proc(5)). That is unknown for a running thread, for one of io_uring, and for one of another
// user if this process is not privileged.
func inSystemCall(thread uint32, calls []int) (is answer, running bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
	if err != nil {
		return perhaps, false
	}
	number, _, _ := bytes.Cut(bytes.TrimSpace(b), []byte{' '})
	switch n, err := strconv.Atoi(string(number)); {
	case err != nil || n < 0:
		return perhaps, string(number) == "running"
	case slices.Contains(calls, n):
		return yes, false
	}
	return no, false
}
