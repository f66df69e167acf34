package groupsim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// A file has two short chunks. Writes and truncations start and end between cells.
const (
	cellSize    = 1024
	blockCells  = extent.BlockSize / cellSize
	chunkBlocks = 18
	chunkCells  = chunkBlocks * blockCells
	fileCells   = 2 * chunkCells
)

func position(cell int) uint64 {
	return extent.Position(uint32(cell/chunkCells), uint32(cell%chunkCells*cellSize))
}

func cellAt(position uint64) int {
	return int(extent.Chunk(position))*chunkCells + int(position%ashlar.ChunkSizeMax)/cellSize
}

// session is a client.
type session struct {
	id      ashlar.SessionID
	last    uint64
	waiting []uint64
	writes  []*clientWrite
}

// clientWrite is a write of a session to the cells [first, end) of a file.
type clientWrite struct {
	write
	file       *file
	first, end int
	address    replica.Address
	// old says that the old release has begun the write. A power loss makes it forget that.
	old bool
}

func (w *clientWrite) cells() []cell { return w.file.cells[w.first:w.end] }

// tick returns a new instant.
func (s *sim) tick() int {
	s.instant++
	return s.instant
}

// background runs a client's request. The run ends only after it.
func (s *sim) background(f func()) {
	s.running++
	s.counts.Operations++
	s.clients.Go(func() {
		f()
		s.running--
	})
}

// request sends attempts to the primary until one gets a final answer, or until some have failed.
func (s *sim) request(attempts int, attempt func(p *process, epoch ashlar.Epoch, retry bool) error) (err error) {
	for i, pause := 0, 5*time.Millisecond; i < attempts; i, pause = i+1, min(2*pause, time.Second) {
		group := s.masters.group
		if i == 0 && attempts > 1 && s.masters.former.Epoch != 0 && s.rng.IntN(1000) < 5*s.knobs.stale {
			group = s.masters.former
		}
		err = s.call(context.Background(), nil, s.nodes[group.Members[group.Primary()].Disk-1], func(p *process) error { return attempt(p, group.Epoch, i > 0) })
		if !again(err) {
			break
		}
		s.sleep(pause + s.upTo(pause))
	}
	return err
}

func again(err error) bool {
	kind := ashlar.KindOf(err)
	return err != nil && (kind.Retryable() || kind == ashlar.Busy || kind == ashlar.IO)
}

// answered notes that a primary has answered a request. It reports whether the answer is final.
func (s *sim) answered(p *process, err error) bool {
	if again(err) {
		return false
	}
	switch loss := p.replica.State().Loss; {
	case loss < s.loss:
		s.fail("disk %d has forgotten the loss in epoch %d", p.node.id, s.loss)
	case loss > s.loss:
		s.logf("a loss is reported in epoch %d", loss)
		s.loss = loss
		s.counts.Losses++
		s.eachCell(func(c *cell) { c.lose(false) })
	}
	return true
}

// accepted notes that an administrator has accepted a loss. Any file can have any content then.
func (s *sim) accepted() {
	s.counts.Accepted++
	s.loss = 0
	clear(s.versions) // the receipts may be lost too
	w := &write{value: anything, invoked: s.tick(), replied: true}
	s.eachCell(func(c *cell) {
		c.lose(true)
		c.invoke(w)
		c.finish(w, s.instant)
	})
	for _, f := range s.files {
		f.unsure = true
	}
}

func (s *sim) eachCell(f func(*cell)) {
	for _, file := range s.files {
		for i := range file.cells {
			f(&file.cells[i])
		}
	}
}

func (s *sim) newSession() *session {
	s.lastSession++
	return &session{id: s.lastSession}
}

// endSessions ends all requests, as a restore of the masters does. The files whose layers were changing are given up.
func (s *sim) endSessions() {
	s.clients.kill()
	s.clients, s.running, s.masters.former = &owner{k: s.kernel}, 0, ashlar.Group{}
	s.files = slices.DeleteFunc(s.files, func(f *file) bool { return f.busy })
	for i := range s.sessions {
		s.sessions[i] = s.newSession()
	}
}

// fill writes the content of a cell.
func fill(b []byte, value, position uint64) {
	clear(b[:cellSize])
	for i := 0; i < cellSize && value != 0; i += 256 {
		binary.LittleEndian.PutUint64(b[i:], value)
		binary.LittleEndian.PutUint64(b[i+248:], position+uint64(i))
	}
}

// write writes some cells of one chunk. A client with few attempts abandons its write.
func (s *sim) write(f *file, first, n int, zeros bool, attempts int) {
	c := s.sessions[s.rng.IntN(len(s.sessions))]
	w := &clientWrite{write: write{invoked: s.tick()}, file: f, first: first, end: min(first+n, (first/chunkCells+1)*chunkCells), address: s.address(f)}
	c.last++
	c.waiting, c.writes = append(c.waiting, c.last), append(c.writes, w)
	request := replica.Write{Address: w.address, Start: position(first), End: position(w.end-1) + cellSize}
	request.Session, request.Seq = c.id, c.last
	if !zeros {
		w.value, request.Data = uint64(w.invoked), make([]byte, request.End-request.Start)
		for i := first; i < w.end; i++ {
			fill(request.Data[(i-first)*cellSize:], w.value, position(i))
		}
	}
	for i := range w.cells() {
		w.cells()[i].invoke(&w.write)
	}
	f.writes = append(f.writes, w)
	stale := w.address != f.address
	if w.old = s.past.runs(); w.old {
		s.unsyncedOld = append(s.unsyncedOld, w)
		if s.past.write(&request) {
			s.written(w, nil, false, nil)
			c.waiting, w.replied = c.waiting[:len(c.waiting)-1], true
			return
		}
	}
	s.used[w.address.Layer]++
	s.background(func() {
		defer func() { s.used[w.address.Layer]-- }()
		// The writes that the session has abandoned by now must not follow this one (I-7).
		request.Lowest = c.waiting[0]
		earlier := c.writes[:request.Lowest-1]
		err := s.request(attempts, func(p *process, epoch ashlar.Epoch, retry bool) error {
			attempt := request
			attempt.Epoch, attempt.Retry = epoch, retry || w.old
			err := p.replica.Write(attempt)
			if s.logf("write %d (%d/%d) to cells %d-%d of %v on disk %d: %v", w.value, c.id, request.Seq, first, w.end, attempt.Address, p.node.id, err); s.answered(p, err) {
				s.written(w, earlier, stale, err)
			}
			return err
		})
		c.waiting = slices.DeleteFunc(c.waiting, func(seq uint64) bool { return seq == request.Seq })
		if w.replied = err == nil; w.replied {
			s.counts.Writes++
		} else if errors.Is(err, ashlar.OutcomeUnknown) {
			s.counts.Unknown++
		}
	})
}

// written checks the result of an attempt.
func (s *sim) written(w *clientWrite, earlier []*clientWrite, stale bool, err error) {
	switch now, kind := s.tick(), ashlar.KindOf(err); {
	case w.file.deleted, w.file.unsure && (w.address != w.file.address || kind == ashlar.Corrupt || kind == ashlar.WrongGeneration):
	case err == nil && stale:
		s.fail("a write to the old address %v has succeeded", w.address)
	case err == nil:
		for i := w.first; i < w.end; i++ {
			w.file.cells[i].acknowledge(&w.write, now)
			w.file.cells[i].kill(now, func(c candidate) bool {
				return slices.ContainsFunc(earlier, func(e *clientWrite) bool { return &e.write == c.write })
			})
		}
	case kind == ashlar.WrongGeneration && (w.address != w.file.address || w.file.busy):
		for _, c := range w.cells() {
			c.kill(now, func(c candidate) bool { return c.write == &w.write && (!w.old || s.loss == 0) })
		}
	case kind == ashlar.Corrupt && s.counts.damaged, kind == ashlar.NoSpace && s.counts.filled, kind == ashlar.OutcomeUnknown, kind == ashlar.NoSession:
	default:
		s.fail("write %d has failed: %v", w.value, err)
	}
}

// read reads some blocks of one chunk.
func (s *sim) read(f *file, block, n int) {
	first, address := block*blockCells, s.address(f)
	end, stale := min(first+n*blockCells, (first/chunkCells+1)*chunkCells), address != f.address
	s.used[address.Layer]++
	s.background(func() {
		defer func() { s.used[address.Layer]-- }()
		err := s.request(never, func(p *process, epoch ashlar.Epoch, _ bool) error {
			a, data, start, disturbed := address, make([]byte, (end-first)*cellSize), s.tick(), s.disturbed
			a.Epoch = epoch
			crcs, err := p.replica.Read(a, position(first), data)
			if s.logf("read of cells %d-%d of %v on disk %d: %v", first, end, a, p.node.id, err); !s.answered(p, err) || f.deleted {
				return err
			}
			switch damage, _ := errors.AsType[*store.Damage](err); {
			case f.unsure && (address != f.address || err != nil && damage == nil):
			case errors.Is(err, ashlar.WrongGeneration) && (address != f.address || f.busy):
			case damage != nil:
				s.unreadable(p, f, damage.Positions, disturbed == s.disturbed)
			case err != nil || stale:
				s.fail("the read of %v, whose current address is %v, returns %v", a, f.address, err)
			default:
				s.checkRead(f, first, data, crcs, start)
			}
			return err
		})
		if err == nil {
			s.counts.Reads++
		}
	})
}

func (s *sim) checkRead(f *file, first int, data []byte, crcs []uint32, start int) {
	now, want := s.tick(), make([]byte, cellSize)
	for i := range len(data) / cellSize {
		got := data[i*cellSize:][:cellSize]
		value := binary.LittleEndian.Uint64(got)
		if fill(want, value, position(first+i)); string(got) != string(want) {
			value = garbled
		}
		if reverted, err := f.cells[first+i].read(value, start, now); err != nil {
			s.fail("cell %d of layer %d is wrong: %v", first+i, f.address.Layer, err)
		} else if reverted {
			s.counts.Reverted++
		}
		if i%blockCells == 0 && crcs[i/blockCells] != checksum.Of(data[i*cellSize:][:extent.BlockSize]) {
			s.fail("cell %d of layer %d has a wrong CRC", first+i, f.address.Layer)
		}
	}
}

func (s *sim) sync() {
	s.background(func() {
		_ = s.request(never, func(p *process, epoch ashlar.Epoch, _ bool) error {
			start := s.tick()
			loss, err := p.replica.Sync(epoch)
			if s.logf("sync on disk %d: %v", p.node.id, err); !s.answered(p, err) {
				return err
			}
			if err != nil || loss != s.loss {
				s.fail("a sync returns the loss %d instead of %d: %v", loss, s.loss, err)
			}
			s.eachCell(func(c *cell) { c.sync(start) })
			return nil
		})
	})
}

// fence ends a session. Its writes must not take effect later.
func (s *sim) fence(i int) {
	c := s.sessions[i]
	s.fenced[c.id], s.sessions[i] = true, s.newSession()
	s.background(func() {
		for _, n := range s.nodes {
			for n.proc != nil && s.call(context.Background(), nil, n, func(p *process) error { p.replica.Drain(); return nil }) != nil {
				s.sleep(10 * time.Millisecond)
			}
		}
		now := s.tick()
		for _, w := range c.writes {
			for _, cell := range w.cells() {
				cell.finish(&w.write, now)
			}
		}
	})
}

// salvage accepts what the primary keeps of an unreadable block.
func (s *sim) salvage(f *file, block int) {
	w, span := &write{value: anything}, extent.Span{Layer: f.address.Layer, Start: position(block * blockCells)}
	for i := range blockCells {
		f.cells[block*blockCells+i].invoke(w)
	}
	span.End = span.Start + extent.BlockSize
	s.counts.Salvaged++
	s.background(func() {
		_ = s.request(never, func(p *process, epoch ashlar.Epoch, _ bool) error {
			_, err := p.replica.Salvage(epoch, span)
			return err
		})
	})
}

// job is work that can take longer than a call. It has the result of each process.
type job map[*process]error

var errRunning = fmt.Errorf("%w: the job still runs", ashlar.Busy)

// poll returns nil if a process has done the work. Otherwise it starts that, unless it is running.
func (j job) poll(p *process, work func() error) error {
	if err, started := j[p]; started && (err == nil || errors.Is(err, errRunning)) {
		return err
	}
	j[p] = errRunning
	p.Go(func() { j[p] = work() })
	return errRunning
}

func (s *sim) scrub() {
	scrub := job{}
	s.background(func() {
		_ = s.request(never, func(p *process, epoch ashlar.Epoch, _ bool) error {
			return scrub.poll(p, func() error { return p.replica.Scrub(epoch, s.scrubFound) })
		})
	})
}

func (s *sim) scrubFound(_ uint64, findings []replica.Finding) error {
	for _, f := range findings {
		if s.logf("scrub: %+v", f); !f.Lost && !s.counts.diverged && !s.counts.recordsLost {
			s.fail("a scrub has found a difference: %+v", f)
		} else if !f.Lost {
			s.counts.Differences++
		}
	}
	return nil
}
