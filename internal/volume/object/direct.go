package object

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/localread"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A direct read takes blocks from the chunk file of a primary on this machine, without a request for each
// read (internal/sys/localread). If a direct read fails, the client asks the primary.
const (
	// directAfter is how often a chunk is read before its file is asked for.
	directAfter = 2
	// directFilesMax is how many files are open at most.
	directFilesMax = 1024
	// directSweep is how often files are closed that nobody reads, or that were deleted.
	directSweep = 250 * time.Millisecond
	// directIdle is how many sweeps a file stays open that is not read.
	directIdle = 40
	// directRetry is the pause before another attempt at a primary whose files cannot be read directly.
	directRetry = time.Minute
	// directSlow is how long a disk may take before the primary is asked after all: it knows
	// whether the disk hangs, and who has the data then.
	directSlow = 500 * time.Millisecond
)

// ChunkFile is the file of a chunk, which is read while its chunkserver has it, too.
type ChunkFile interface {
	// Read fills p with whole blocks that were compared with their checksums, and returns how much of
	// it: not all if others are damaged, or not in memory and wait is false. opening is
	// another whenever the file may have changed (localread.Reader.Begin).
	Read(opening uint64, p []byte, off uint32, wait bool) int
	Close() error
}

// directFiles has the chunk files that are open for direct reads.
type directFiles struct {
	mu       sync.RWMutex
	chunks   map[directKey]*directFile
	pages    map[localread.Token]*primaryPage
	far      map[string]clock.Time // by address, until when
	sweeping bool
}

type directKey struct {
	group ashlar.PGID
	layer ashlar.LayerID
	chunk uint32
}

// primaryPage is the page of a primary. directFiles.mu guards it.
type primaryPage struct {
	*localread.Reader
	users int
	slow  atomic.Int64 // the clock.Time until when only what is in memory is read

	unreported unreported
}

// directFile is the state of the direct reads of one chunk.
type directFile struct {
	reads  atomic.Uint32 // that were not answered here
	asking atomic.Bool
	idle   atomic.Uint32 // sweeps since it was read

	mu     sync.RWMutex // held while it is read
	gone   bool         // from directFiles.chunks
	later  clock.Time   // it is not asked for before
	file   ChunkFile
	page   *primaryPage
	token  localread.Token
	permit localread.Permit
	until  clock.Time
	asked  wire.Address // for which it was given
}

// readDirect fills p with whole blocks of a chunk if they are in memory, and tells whether it did.
// If not p may have been written to, and disk is how to read them if that may be tried.
func (s *Store) readDirect(ref *Ref, k *known, chunk uint32, p []byte, off uint32) (done bool, disk *diskRead) {
	if s.openFile == nil || k == nil || k.addr == "" {
		return false, nil
	}
	session, _, err := s.masters.WaitSession(over)
	if err != nil {
		return false, nil
	}
	a := address(ref, k, session, chunk)
	b := s.directFileOf(directKey{a.Group, a.Layer, a.Chunk})
	if b == nil {
		return false, nil
	}
	n, opening := b.read(&a, p, off, s.clock)
	switch {
	case n == len(p):
		return true, nil
	case opening != 0:
		return false, s.newDiskRead(b, &a, opening, off, n)
	}
	if b.reads.Add(1) > directAfter && b.asking.CompareAndSwap(false, true) {
		if !s.requestFile(b, k.addr, a) {
			b.asking.Store(false)
		}
	}
	return false, nil
}

// directFileOf returns what is known of a chunk, nil if there are too many.
func (s *Store) directFileOf(k directKey) *directFile {
	x := &s.directFiles
	x.mu.RLock()
	b, full := x.chunks[k], len(x.chunks) >= directFilesMax
	x.mu.RUnlock()
	if b != nil || full {
		return b
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if b = x.chunks[k]; b == nil {
		b = new(directFile)
		x.chunks[k] = b
		if !x.sweeping {
			x.sweeping = true
			s.clock.AfterFunc(directSweep, s.sweepDirectFiles)
		}
	}
	return b
}

// read reads what the primary would answer now, as far as it is in memory. opening is 0 if the file
// may not be read.
func (b *directFile) read(a *wire.Address, p []byte, off uint32, clk clock.Clock) (n int, opening uint64) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.file == nil || b.asked != *a {
		return 0, 0
	}
	if opening = b.page.Begin(&b.permit); opening == 0 {
		return 0, 0
	}
	began := meter.Now()
	if n = b.file.Read(opening, p, off, false); !b.holds(opening, clk) {
		return 0, 0
	}
	if n == len(p) {
		b.page.unreported.add(n, began)
	}
	b.idle.Store(0)
	return n, opening
}

// holds tells whether what was read in an opening is what the primary would answer. mu must be held.
func (b *directFile) holds(opening uint64, clk clock.Clock) bool {
	now := clk.Now()
	return now < b.until && b.page.Holds(&b.permit, opening, now)
}

// newDiskRead is the rest of a read, which waits for the disk.
type diskRead struct {
	s       *Store
	b       *directFile
	page    *primaryPage
	asked   wire.Address
	opening uint64
	off     uint32
	have    int // that was read
}

// newDiskRead returns how to read what is not in memory, nil while the disks of that primary are
// slow.
func (s *Store) newDiskRead(b *directFile, a *wire.Address, opening uint64, off uint32, have int) *diskRead {
	b.mu.RLock()
	page := b.page
	b.mu.RUnlock()
	if page == nil || int64(s.clock.Now()) < page.slow.Load() {
		return nil
	}
	return &diskRead{s: s, b: b, page: page, asked: *a, opening: opening, off: off, have: have}
}

// start begins to fill p. then is told whether it is filled; p is not touched after that.
func (r *diskRead) start(p []byte, then func(done bool)) {
	var told atomic.Bool
	late := r.s.clock.AfterFunc(directSlow, func() {
		if told.CompareAndSwap(false, true) {
			r.page.slow.Store(int64(r.s.clock.Now().Add(directRetry)))
			then(false)
		}
	})
	go func() {
		buf := rpc.GetBuffer(len(p) - r.have)
		defer rpc.PutBuffer(buf)
		began := meter.Now()
		ok := r.read(buf)
		if !told.CompareAndSwap(false, true) {
			return
		}
		late()
		if ok {
			copy(p[r.have:], buf)
			r.page.unreported.add(len(p), began)
		}
		then(ok)
	}()
}

// read is directFile.read that waits. It holds up nobody meanwhile.
func (r *diskRead) read(p []byte) bool {
	b := r.b
	b.mu.RLock()
	file, same := b.file, b.asked == r.asked
	b.mu.RUnlock()
	if file == nil || !same || file.Read(r.opening, p, r.off+uint32(r.have), true) < len(p) {
		return false
	}
	b.mu.RLock()
	defer b.mu.RUnlock()
	b.idle.Store(0)
	return b.file == file && b.holds(r.opening, r.s.clock)
}

// fill is start that waits; with no disk to read it does nothing.
func (r *diskRead) fill(p []byte) bool {
	if r == nil {
		return false
	}
	done := make(chan bool, 1)
	r.start(p, func(ok bool) { done <- ok })
	return <-done
}

// requestFile asks for a chunk's file in the background, unless that is known to be in vain.
func (s *Store) requestFile(b *directFile, addr string, a wire.Address) (asked bool) {
	b.mu.RLock()
	now := s.clock.Now()
	good := b.file != nil && b.asked == a && now < b.until && !b.page.Void(&b.permit)
	good = good || now < b.later
	b.mu.RUnlock()
	if good { // it is being written, or not in memory, or has no file of its own
		return false
	}
	x := &s.directFiles
	x.mu.RLock()
	far := x.far[addr]
	x.mu.RUnlock()
	if now < far {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.tasks.Go(func() {
		defer b.asking.Store(false)
		ctx, cancel := context.WithTimeout(s.ctx, fetchTimeout)
		defer cancel()
		r := new(wire.DirectFiles)
		err := s.rpc.Call(ctx, addr, &wire.ReadDirect{Address: a}, r)
		if err != nil && ashlar.KindOf(err).Retryable() {
			b.reads.Store(0)
			return
		}
		if err != nil || r.Process == 0 || !s.openDirect(b, addr, a, r) {
			x.mu.Lock()
			x.far[addr] = s.clock.Now().Add(directRetry)
			x.mu.Unlock()
		}
	})
	return true
}

// openDirect opens the file that a primary told of; false if it is of another machine.
func (s *Store) openDirect(b *directFile, addr string, a wire.Address, r *wire.DirectFiles) bool {
	x := &s.directFiles
	page := x.visit(addr, r)
	if page == nil {
		return false
	}
	var file ChunkFile
	if r.File != 0 {
		if f, err := s.openFile(localread.Name(r.Process, r.File), r); err == nil {
			file = f
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.close(x)
	b.reads.Store(0)
	if file == nil || b.gone {
		if file != nil {
			_ = file.Close() // it was only read
		}
		b.later = s.clock.Now().Add(directRetry)
		x.leave(r.Token, page)
		return true
	}
	b.file, b.page, b.token, b.asked, b.until = file, page, r.Token, a, clock.Time(r.Until)
	b.permit = localread.Permit{Slot: r.Slot, Files: r.Files, Fences: r.Fences}
	return true
}

// close closes the file. mu must be held.
func (b *directFile) close(x *directFiles) {
	if b.file != nil {
		_ = b.file.Close() // it was only read
		x.leave(b.token, b.page)
		b.file, b.page = nil, nil
	}
}

// visit returns the page of a primary, nil if it can not be had.
func (x *directFiles) visit(addr string, r *wire.DirectFiles) *primaryPage {
	if r.Slot >= localread.SlotsMax {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.pages[r.Token]
	if p == nil {
		g, err := localread.OpenReader(r.Process, r.Page, r.Token)
		if err != nil {
			return nil
		}
		p = &primaryPage{Reader: g, unreported: unreported{addr: addr}}
		x.pages[r.Token] = p
	}
	p.users++
	return p
}

func (x *directFiles) leave(t localread.Token, p *primaryPage) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p.users--; p.users == 0 {
		delete(x.pages, t)
		p.Leave()
	}
}

// sweepDirectFiles closes files that are not read any more. What was deleted takes space until nobody
// has it open.
func (s *Store) sweepDirectFiles() {
	s.reportDirectReads()
	over := s.ctx.Err() != nil
	if s.directFiles.sweep(over) {
		s.clock.AfterFunc(directSweep, s.sweepDirectFiles)
	}
}

// sweep forgets chunks, and tells whether any are left.
func (x *directFiles) sweep(all bool) (left bool) {
	x.mu.RLock()
	chunks := maps.Clone(x.chunks)
	x.mu.RUnlock()
	for k, b := range chunks {
		b.mu.Lock()
		if all || b.idle.Add(1) > directIdle || b.file != nil && b.page.Void(&b.permit) {
			b.gone = true
			b.close(x)
			x.mu.Lock()
			delete(x.chunks, k)
			x.mu.Unlock()
		}
		b.mu.Unlock()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sweeping = len(x.chunks) > 0
	return x.sweeping
}
