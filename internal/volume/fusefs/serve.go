package fusefs

import (
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/transport/rpc"
)

// requests reads what the kernel asks and answers it. The library mounts, and
// knows what requests mean; how they are read and answered is here, because it
// starts a goroutine, and so wakes a thread, for each, and blocks a thread in the
// kernel for the next.
//
// One goroutine reads at a time. What it can not answer or begin to answer without
// blocking it hands to others: every request is read whatever became of those
// before, as the kernel may ask something for an answer to be possible.
type requests struct {
	f       *filesystem
	file    *os.File // does not block
	raw     syscall.RawConn
	library *fuse.ProtocolServer

	turn  turn          // to read
	work  chan *request // to goroutines that wait
	idle  atomic.Int32  // how many of them there are
	under sync.WaitGroup
	waits sync.Map // by number, requests that an interrupt ends
}

// Sizes, in bytes, and how many goroutines wait for the next request.
const (
	smallIn     = 4096        // of a request that is copied out of the reader's buffer
	smallOut    = 4096 + 1024 // of an answer without a payload of the size asked for: a path is the longest
	largeIn     = RequestMax + smallIn
	outHeader   = int(unsafe.Sizeof(fuse.OutHeader{}))
	idleWorkers = 16
)

// soonFor is how long, in milliseconds, the next request is waited for by the thread
// that has just answered one: whoever got the answer is likely to ask at once. To have
// the scheduler wait costs more, as it also looks for other work, and wakes threads for
// that.
const soonFor = 2

// Operations that are told apart here (FUSE_LOOKUP …).
const (
	opLookup      = 1
	opForget      = 2
	opGetAttr     = 3
	opSetAttr     = 4
	opMkdir       = 9
	opUnlink      = 10
	opRmdir       = 11
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opRelease     = 18
	opSetXAttr    = 21
	opGetXAttr    = 22
	opListXAttr   = 23
	opFlush       = 25
	opOpenDir     = 27
	opReadDir     = 28
	opReleaseDir  = 29
	opGetLk       = 31
	opSetLk       = 32
	opSetLkw      = 33
	opAccess      = 34
	opCreate      = 35
	opInterrupt   = 36
	opBatchForget = 42
	opReadDirPlus = 44
	opSyncFS      = 50
	opStatx       = 52
)

// request is one request of the kernel and its answer.
type request struct {
	in    []byte // as it was read
	large []byte // what in is a part of, if that is the reader's buffer
	small [smallIn]byte
	out   [smallOut]byte
	data  []byte // the part of the answer that has the size asked for
}

var (
	requestPool = sync.Pool{New: func() any { return new(request) }}
	largePool   = sync.Pool{New: func() any { return new([largeIn]byte) }}
)

func (r *request) header() *fuse.InHeader { return (*fuse.InHeader)(unsafe.Pointer(&r.in[0])) }

// free gives a request back that was answered.
func (r *request) free() {
	if r.large != nil {
		largePool.Put((*[largeIn]byte)(r.large))
	}
	rpc.PutBuffer(r.data)
	r.in, r.large, r.data = nil, nil, nil
	requestPool.Put(r)
}

// newRequests returns a reader of the device's copy, nil if there is none.
func newRequests(f *filesystem, s *fuse.Server, o *fuse.MountOptions) (*requests, error) {
	fd, err := f.device.copy()
	if fd < 0 || err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	d := &requests{f: f, file: os.NewFile(uintptr(fd), "/dev/fuse"), library: fuse.NewProtocolServer(f, o), work: make(chan *request), turn: turn{wake: make(chan struct{}, 1)}}
	if d.raw, err = d.file.SyscallConn(); err != nil {
		return nil, errors.Join(err, d.file.Close())
	}
	// The library has agreed with the kernel on what both know. This half of it is
	// told the same.
	var out [smallOut]byte
	init := s.KernelSettings()
	in := unsafe.Slice((*byte)(unsafe.Pointer(init)), unsafe.Sizeof(*init))
	if _, status := d.library.HandleRequest([][]byte{in}, [][]byte{out[:]}); !status.Ok() {
		return nil, errors.Join(syscall.Errno(status), d.file.Close())
	}
	return d, nil
}

// serve answers until the mount is gone.
func (d *requests) serve() {
	go d.turn.watch(d.f.ended, func() { go d.readAll() })
	d.readAll()
	<-d.f.ended
	d.under.Wait()
	_ = d.file.Close() // nothing was buffered
}

// readAll reads requests until there are none any more, or somebody else does.
func (d *requests) readAll() {
	buf := largePool.Get().(*[largeIn]byte)
	defer func() { largePool.Put(buf) }()
	several := runtime.GOMAXPROCS(0) > 1 // otherwise others would wait, too
	for soon := false; ; {
		n, err := d.read(buf[:], soon)
		soon = false
		if errors.Is(err, syscall.ENOENT) { // it was interrupted before
			continue
		}
		if err != nil {
			if !errors.Is(err, syscall.ENODEV) {
				d.f.o.Logger.Error("cannot read FUSE requests from the kernel", "err", err)
			}
			break
		}
		r := requestPool.Get().(*request)
		if n <= smallIn {
			r.in = r.small[:copy(r.small[:], buf[:n])]
		} else {
			r.in, r.large = buf[:n], buf[:]
			buf = largePool.Get().(*[largeIn]byte)
		}
		switch h := r.header(); h.Opcode {
		case opSetLkw:
			d.waits.Store(h.Unique, nil)
		case opInterrupt:
			// Of what it does not know the library says to try again, and the kernel
			// would ask for nothing else meanwhile.
			if _, ok := d.waits.Load((*fuse.InterruptIn)(unsafe.Pointer(h)).Unique); !ok {
				r.free()
				continue
			}
		}
		d.under.Add(1)
		switch {
		case r.header().Opcode == opRead && d.startRead(r):
		case d.known(r):
			n := d.turn.begin()
			d.answer(r)
			if !d.turn.end(n) {
				return
			}
			soon = several
		default:
			d.run(r)
		}
	}
	close(d.f.ended)
}

// read waits for one request, that is likely to come soon or not.
func (d *requests) read(p []byte, soon bool) (n int, err error) {
	werr := d.raw.Read(func(fd uintptr) bool {
		for {
			// It does not block: the scheduler need not be told.
			k, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
			switch errno {
			case syscall.EINTR:
				continue
			case syscall.EAGAIN:
				if soon {
					soon = false
					if k, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, soonFor); k > 0 {
						continue
					}
				}
				return false
			case 0:
				n = int(k)
			default:
				err = errno
			}
			return true
		}
	})
	if werr != nil {
		return 0, werr
	}
	if err == nil && n < int(unsafe.Sizeof(fuse.InHeader{})) {
		err = syscall.EINVAL
	}
	return n, err
}

// run answers a request in a goroutine that waits for one, or in a new one.
func (d *requests) run(r *request) {
	select {
	case d.work <- r:
	default:
		go d.worker(r)
	}
}

func (d *requests) worker(r *request) {
	for {
		d.answer(r)
		if d.idle.Add(1) > idleWorkers {
			d.idle.Add(-1)
			return
		}
		select {
		case r = <-d.work:
			d.idle.Add(-1)
		case <-d.f.ended:
			return
		}
	}
}

// answer does what is asked and tells the kernel.
func (d *requests) answer(r *request) {
	defer d.under.Done()
	defer r.free()
	h := r.header()
	if isShadow(h.NodeId) && !onlyLooks(h.Opcode) {
		d.reply(r, 0, d.f.walkAgain(h.NodeId))
		return
	}
	out := [][]byte{r.out[:], nil}
	var size uint32
	switch h.Opcode {
	case opRead:
		in := (*fuse.ReadIn)(unsafe.Pointer(h))
		n, status := d.f.read(in, r.payload(in.Size))
		d.reply(r, n, status)
		return
	case opSyncFS: // the library has no handler for it
		d.reply(r, 0, d.f.syncFS())
		return
	case opReadDir, opReadDirPlus:
		size = (*fuse.ReadIn)(unsafe.Pointer(h)).Size
	case opGetXAttr, opListXAttr:
		size = (*fuse.GetXAttrIn)(unsafe.Pointer(h)).Size
	}
	if size > 0 {
		out[0], out[1] = r.out[:outHeader], r.payload(size)
	}
	if h.Opcode == opSetLkw {
		defer d.waits.Delete(h.Unique)
	} else if w := d.f.again.walkOf(h.Pid); w != nil {
		w.requests.Add(1)
		w.pending.Add(1)
		defer w.pending.Add(-1)
	}
	n, status := d.library.HandleRequest([][]byte{r.in}, out)
	if !status.Ok() { // it was not understood
		d.reply(r, 0, status)
		return
	}
	if n > 0 {
		k := min(n, len(out[0]))
		d.write(h, out[0][:k], out[1][:n-k])
	}
}

// crash ends the process with a panic of whoever answers a request. The library would
// answer EIO and go on: with locks that nobody releases, and with half a change in what
// is buffered, which is written later. Users are told ENOTCONN, and what was synced is
// there.
func (f *filesystem) crash(reason any) fuse.Status {
	f.o.Logger.Error("the mount process is exiting because of an internal error; please report this as a bug", "panic", reason, "stack", string(debug.Stack()))
	panic(reason)
}

// payload returns space for the part of an answer that has the size asked for: the same
// again for a read that could not be begun.
func (r *request) payload(n uint32) []byte {
	if r.data == nil {
		r.data = rpc.GetBuffer(int(min(n, RequestMax)))
	}
	return r.data
}

// startRead begins to answer a read, if nothing is waited for, and tells whether it
// did.
func (d *requests) startRead(r *request) bool {
	in := (*fuse.ReadIn)(unsafe.Pointer(r.header()))
	h, ok := d.f.files.get(in.Fh)
	if !ok {
		return false
	}
	return h.StartRead(r.payload(in.Size), in.Offset, func(n int, ok bool) {
		if !ok || d.f.mayZeroFill(h, in, n) {
			d.run(r)
			return
		}
		d.f.wasRead(h, in)
		d.reply(r, n, fuse.OK)
		r.free()
		d.under.Done()
	})
}

// reply answers with an error, or n bytes of the payload.
func (d *requests) reply(r *request, n int, status fuse.Status) {
	h := r.header()
	out := (*fuse.OutHeader)(unsafe.Pointer(&r.out[0]))
	*out = fuse.OutHeader{Length: uint32(outHeader), Status: -int32(status), Unique: h.Unique}
	if status.Ok() {
		out.Length += uint32(n)
	} else {
		n = 0
	}
	d.write(h, r.out[:outHeader], r.data[:n])
}

// write tells the kernel. What it does not know any more was interrupted, or its
// mount is gone.
func (d *requests) write(h *fuse.InHeader, head, data []byte) {
	iov := [2]syscall.Iovec{{Base: &head[0]}}
	iov[0].SetLen(len(head))
	k := uintptr(1)
	if len(data) > 0 {
		iov[1].Base = &data[0]
		iov[1].SetLen(len(data))
		k = 2
	}
	_ = d.raw.Control(func(fd uintptr) {
		_, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&iov)), k)
		if errno != 0 && errno != syscall.ENOENT && errno != syscall.ENODEV {
			d.f.o.Logger.Error("the kernel rejected a FUSE reply", "operation", h.Opcode, "err", errno)
		}
	})
}
