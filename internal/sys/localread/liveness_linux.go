//go:build !portable

package localread

import (
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// robustHead is struct robust_list_head, with the one entry of its list behind it. The
// kernel reads it when the thread exits: it does not move.
type robustHead struct {
	list    uintptr
	offset  int64 // of a futex from its entry
	pending uintptr
	entry   uintptr // next: the head
}

// livenessThread is a thread that holds the page's robust futex.
type livenessThread struct{ over, done chan struct{} }

// startLivenessThread starts a thread that only holds the futex.
func startLivenessThread(p page) (*livenessThread, error) {
	mem, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	l, began := &livenessThread{make(chan struct{}), make(chan struct{})}, make(chan error)
	go func() {
		defer close(l.done)
		runtime.LockOSThread() // and not unlocked: the thread ends with this
		r := (*robustHead)(unsafe.Pointer(&mem[0]))
		entry := uintptr(unsafe.Pointer(&r.entry))
		*r = robustHead{list: entry, offset: int64(uintptr(unsafe.Pointer(p.holder())) - entry), entry: uintptr(unsafe.Pointer(r))}
		p.holder().Store(uint32(unix.Gettid()))
		_, _, errno := unix.RawSyscall(unix.SYS_SET_ROBUST_LIST, uintptr(unsafe.Pointer(r)), unsafe.Offsetof(r.entry), 0)
		if errno != 0 {
			p.holder().Store(0)
			began <- os.NewSyscallError("set_robust_list", errno)
			return
		}
		began <- nil
		<-l.over
		p.holder().Store(0)
	}()
	return l, <-began
}

func (l *livenessThread) end() {
	close(l.over)
	<-l.done
}
