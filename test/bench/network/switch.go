package network

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// switchWord as the first argument makes a program act as the switch. The delay and the number
	// of ports follow. The ports are the file descriptors from firstPortFD on.
	switchWord  = "network-switch"
	firstPortFD = 3

	virtioHeader = 10 // bytes before the Ethernet header
	frameMax     = 64<<10 + 128
	queueMax     = 1024 // frames
	unicastByte  = 2    // the first byte of every port's hardware address
)

// hardwareAddress returns the address that the host on a port must have. Ports are numbered from 1.
func hardwareAddress(port int) net.HardwareAddr {
	return net.HardwareAddr{unicastByte, 0, 0, 0, 0, byte(port)}
}

// RunSwitch returns at once, unless New started this process as a switch. Then it never returns.
func RunSwitch() {
	if len(os.Args) != 4 || os.Args[1] != switchWord {
		return
	}
	delay, delayErr := time.ParseDuration(os.Args[2])
	ports, err := strconv.Atoi(os.Args[3])
	if err = errors.Join(delayErr, err); err == nil {
		err = forward(delay, ports)
	}
	fmt.Fprintln(os.Stderr, "the switch failed:", err)
	os.Exit(1)
}

// frame is an Ethernet frame with its virtio header.
type frame struct {
	due  time.Duration // since the switch started
	from int           // the index of the port
	data []byte
}

// goesTo reports whether the frame must leave through the port with an index.
func (f *frame) goesTo(index int) bool {
	to := f.data[virtioHeader:]
	return index != f.from && (to[0] != unicastByte || int(to[5]) == index+1)
}

// forward passes frames between the ports until an error occurs.
//
// The switch shares the CPUs with the systems under test, so it must be cheap. It allocates nothing
// per frame, and makes raw system calls, which do not involve the Go scheduler.
func forward(delay time.Duration, count int) error {
	runtime.LockOSThread()
	// The default timer slack would add 50 µs to each delay.
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0); err != nil {
		return err
	}
	_ = os.WriteFile("/proc/thread-self/comm", []byte("switch"), 0) // The name only helps to read profiles.
	ports := make([]unix.PollFd, count)
	for i := range ports {
		ports[i] = unix.PollFd{Fd: int32(firstPortFD + i), Events: unix.POLLIN}
		if err := unix.SetNonblock(firstPortFD+i, true); err != nil {
			return err
		}
	}
	// The buffers form a stack, because the latest buffer is most likely in the CPU's cache.
	free := make([][]byte, queueMax)
	for i := range free {
		free[i] = make([]byte, frameMax)
	}
	var queue [queueMax]frame
	var head, tail uint
	start := time.Now()
	for {
		for ; head != tail && queue[head%queueMax].due <= time.Since(start); head++ {
			f := &queue[head%queueMax]
			for i := range ports {
				if f.goesTo(i) {
					transfer(unix.SYS_WRITE, ports[i].Fd, f.data) // A port that is down drops the frame.
				}
			}
			free = append(free, f.data[:frameMax])
		}
		wait, watched := time.Hour, ports
		if head != tail {
			wait = max(0, queue[head%queueMax].due-time.Since(start))
		}
		if len(free) == 0 {
			watched = nil
		}
		if err := poll(watched, wait); err != nil {
			return err
		}
		for i, p := range watched {
			if p.Revents&^unix.POLLIN != 0 {
				return fmt.Errorf("the device of port %d was removed", i+1)
			}
			for p.Revents != 0 && len(free) > 0 {
				buf := free[len(free)-1]
				n := transfer(unix.SYS_READ, p.Fd, buf)
				if n <= 0 {
					break
				}
				free = free[:len(free)-1]
				queue[tail%queueMax] = frame{due: time.Since(start) + delay, from: i, data: buf[:n]}
				tail++
			}
		}
	}
}

// transfer reads or writes one frame. It returns the length, or -1 after an error.
func transfer(call uintptr, fd int32, buf []byte) int {
	n, _, _ := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(buf))), uintptr(len(buf)))
	return int(n)
}

// poll waits until a port has a frame, a signal arrives, or the time has passed.
func poll(ports []unix.PollFd, wait time.Duration) error {
	timeout := unix.NsecToTimespec(int64(wait))
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(unsafe.SliceData(ports))), uintptr(len(ports)),
		uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return errno
	}
	return nil
}
