package chunkstore

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// A journal file, version 1 (docs/internals/format/disk.md). Integers are
// little-endian.
//
//	  0  file header  64 bytes, vfs/header
//	 64  nonce        u32, random
//	 68  born         u32, how many frames the file was made with
//	 72  crc          u32, CRC-32C of bytes 64-71
//	 80  stamp        36 bytes, see mirror.go
//	512  frames       each: length u32, crc u32, nonce u32, number u32,
//	                  records, zeros up to a multiple of 8
//	     zeros
//
// A record is a length u32 and a body. The crc of a frame covers length,
// nonce, number and records. Frames are numbered from 1, and one is begun only
// after the one before is durable: a bad frame was never acknowledged, unless
// a good one with a higher number follows it, or the file was made with it;
// then the file is damaged.
const (
	journalVersion = 1
	journalStart   = 512
	frameHead      = 16
	// journalPrealloc is the least size of a journal's file.
	journalPrealloc = 256 << 10
	// journalMax is the largest journal that is read, in bytes.
	journalMax = 1 << 30
	// frameMax is the largest frame, frameTarget where rewriting begins the
	// next one, bodyMax the largest body.
	frameMax    = 64 << 20
	frameTarget = 1 << 20
	bodyMax     = 64 << 10
)

// journal is an append-only log of small records with group commit. It is
// rewritten as a whole to forget what no longer matters. Its owner keeps the
// state that the records add up to.
type journal struct {
	fs     vfs.FS
	path   string
	head   header.Header
	fail   func(error) error
	mirror *mirror // nil for none
	// compact, if set, calls rewrite. It runs before an append that would extend the files.
	compact func() error
	// worstSize is marks.worstSize, or 0 for a journal without spare files. The caller of rewrite sets it.
	worstSize int64

	mu   sync.Mutex
	idle *sync.Cond // signalled when flushing ends
	f    vfs.File
	journalEnd
	pending [][]byte
	durable uint64 // ticket up to which all is durable
	ticket  uint64 // of what is pending
	busy    bool   // a flush is running
	err     error

	allocated  int64 // the size of the smaller file, or 0 if appends may extend the files
	compacting bool  // wait is calling compact
}

// journalEnd is the position at which a journal continues.
type journalEnd struct {
	off    int64
	nonce  uint32
	number uint32 // of the last frame begun
}

// journalSize returns how much is allocated for a journal that begins with b. That lasts until the next
// rewrite, so appending changes no metadata and needs no space. The unused part never makes the file too
// large to be read.
func journalSize(b []byte) int64 {
	size := max(journalPrealloc, 2*int64(len(b))+journalPrealloc/4)
	if len(b) <= journalMax {
		return min(size, journalMax)
	}
	return size
}

func newJournal(fsys vfs.FS, name string, head header.Header, fail func(error) error) *journal {
	j := &journal{fs: fsys, path: name, head: head, fail: fail, ticket: 1}
	j.idle = sync.NewCond(&j.mu)
	return j
}

// read returns the bodies in the file; damaged tells that acknowledged ones
// are missing. A file that does not exist is fs.ErrNotExist.
func (j *journal) read() (bodies [][]byte, damaged bool, err error) {
	f := j.readFile(j.path)
	if j.mirror != nil {
		f = j.mirror.choose(j.path, f, j.readFile(j.mirror.path))
		if j.f == nil && !j.mirror.ahead {
			j.journalEnd = f.end
		}
	}
	return f.bodies, f.damaged, f.err
}

func (j *journal) readFile(name string) journalFile {
	b, err := readWhole(j.fs, name, journalMax)
	if err != nil {
		return journalFile{err: err}
	}
	return decodeJournal(b, j.head, name)
}

// readWhole reads a file of at most limit bytes.
func readWhole(fsys vfs.FS, name string, limit int64) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, ashlar.E("read", ashlar.Corrupt, name, fmt.Errorf("the file is damaged: its size of %d bytes exceeds the limit of %d for this kind of file", size, limit))
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); err != nil && !(errors.Is(err, io.EOF) && n == len(b)) {
		return nil, err
	}
	return b, nil
}

func decodeJournal(b []byte, want header.Header, name string) (f journalFile) {
	if _, err := header.Decode(b, want, name); err != nil {
		return journalFile{err: err}
	}
	if len(b) < journalStart || checksum.Of(b[64:72]) != binary.LittleEndian.Uint32(b[72:]) {
		return journalFile{err: ashlar.E("read", ashlar.Corrupt, name, errors.New("the disk's journal file has a truncated or damaged header"))}
	}
	var ok bool
	if f.stamp, ok = decodeStamp(b); !ok {
		return journalFile{err: ashlar.E("read", ashlar.Corrupt, name, errors.New("the disk's journal file has a checksum mismatch in its header"))}
	}
	nonce, born := binary.LittleEndian.Uint32(b[64:]), binary.LittleEndian.Uint32(b[68:])
	last, at := uint32(0), journalStart
	for {
		records, number, n := decodeFrame(b[at:], nonce)
		if n == 0 || number != last+1 {
			break
		}
		var err error
		if f.bodies, err = splitRecords(f.bodies, records); err != nil {
			return journalFile{err: ashlar.E("read", ashlar.Corrupt, name, err)}
		}
		last, at = number, at+n
	}
	f.damaged = last < born
	for rest := b[at:]; len(rest) >= frameHead && !f.damaged; rest = rest[8:] {
		_, number, n := decodeFrame(rest, nonce)
		f.damaged = n > 0 && number > last
	}
	if !f.damaged {
		f.end = journalEnd{int64(at+7) &^ 7, nonce, last}
	}
	return f
}

// decodeFrame returns the frame that b begins with and its length, 0 if there
// is none.
func decodeFrame(b []byte, nonce uint32) (records []byte, number uint32, n int) {
	le := binary.LittleEndian
	if len(b) < frameHead || le.Uint32(b[8:]) != nonce {
		return nil, 0, 0
	}
	size := le.Uint32(b)
	if size == 0 || size > frameMax || frameHead+int(size) > len(b) {
		return nil, 0, 0
	}
	end := frameHead + int(size)
	if checksum.Update(checksum.Of(b[:4]), b[8:end]) != le.Uint32(b[4:]) {
		return nil, 0, 0
	}
	return b[frameHead:end], le.Uint32(b[12:]), min((end+7)&^7, len(b))
}

func splitRecords(bodies [][]byte, b []byte) ([][]byte, error) {
	for len(b) > 0 {
		if len(b) < 4 {
			return bodies, errors.New("a record in the disk's journal file is truncated")
		}
		n := binary.LittleEndian.Uint32(b)
		if n > bodyMax || int(n) > len(b)-4 {
			return bodies, fmt.Errorf("a record in the disk's journal file has an invalid length of %d bytes, with %d bytes remaining", n, len(b)-4)
		}
		bodies, b = append(bodies, b[4:4+n]), b[4+n:]
	}
	return bodies, nil
}

// appendFrame appends one frame of as many bodies as fit a frame of limit
// bytes, at least one, and returns the others.
func appendFrame(b []byte, bodies [][]byte, nonce, number uint32, limit int) ([]byte, [][]byte) {
	le := binary.LittleEndian
	at := len(b)
	b = append(b, make([]byte, frameHead)...)
	for first := true; len(bodies) > 0 && (first || len(b)-at+len(bodies[0]) < limit); first = false {
		b = le.AppendUint32(b, uint32(len(bodies[0])))
		b = append(b, bodies[0]...)
		bodies = bodies[1:]
	}
	le.PutUint32(b[at:], uint32(len(b)-at-frameHead))
	le.PutUint32(b[at+8:], nonce)
	le.PutUint32(b[at+12:], number)
	le.PutUint32(b[at+4:], checksum.Update(checksum.Of(b[at:at+4]), b[at+8:]))
	for len(b)%8 != 0 {
		b = append(b, 0)
	}
	return b, bodies
}

// add queues bodies for the same frame, and returns the ticket to wait for.
func (j *journal) add(bodies ...[]byte) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.pending = append(j.pending, bodies...)
	return j.ticket
}

// waitAll returns when everything added so far is durable.
func (j *journal) waitAll() error {
	j.mu.Lock()
	ticket := j.ticket
	if len(j.pending) == 0 {
		ticket--
	}
	j.mu.Unlock()
	return j.wait(ticket)
}

// wait returns when everything up to the ticket is durable. Whoever finds
// nobody writing writes for all.
func (j *journal) wait(ticket uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.durable < ticket && j.err == nil {
		switch {
		case j.busy || j.compacting:
			j.idle.Wait()
		case j.compact != nil && j.overflows():
			j.allocated, j.compacting = 0, true
			j.mu.Unlock()
			_ = j.compact() // if there is no space, the append is still tried
			j.mu.Lock()
			j.compacting = false
			j.idle.Broadcast()
		default:
			j.flush()
		}
	}
	return j.err
}

// overflows reports whether the pending records exceed the allocation. j.mu must be held.
func (j *journal) overflows() bool {
	end := j.off + frameHead
	for _, b := range j.pending {
		end += 4 + int64(len(b))
	}
	return j.allocated != 0 && (end+7)&^7 > j.allocated
}

// flush writes what is pending. j.mu must be held and is given up meanwhile.
func (j *journal) flush() {
	ticket := j.ticket
	j.number++
	b, rest := appendFrame(nil, j.pending, j.nonce, j.number, frameMax)
	j.pending, j.busy = rest, true
	if len(rest) == 0 {
		j.ticket++
	} else {
		ticket-- // some of it waits for the next frame
	}
	f, off := j.f, j.off
	j.mu.Unlock()
	err := j.writeFrame(f, b, off)
	if err != nil {
		err = j.fail(err)
	}
	j.mu.Lock()
	j.off += int64(len(b))
	j.busy, j.err = false, err
	if err == nil {
		j.durable = ticket
	}
	j.idle.Broadcast()
}

// writeFrame makes a frame durable. If the files cannot grow, it gives up the mirror and uses its space.
func (j *journal) writeFrame(f vfs.File, b []byte, off int64) error {
	_, err := f.WriteAt(b, off)
	if isNoSpace(err) && j.mirror != nil {
		if size, sizeErr := f.Size(); sizeErr != nil || size >= off+int64(len(b)) {
			return errors.Join(err, sizeErr)
		}
		if err = j.mirror.remove(j.fs); err == nil {
			_, err = f.WriteAt(b, off)
		}
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return err
	}
	if err = j.mirror.append(b, off); isNoSpace(err) {
		return j.mirror.remove(j.fs)
	}
	return err
}

// size returns how long the log is.
func (j *journal) size() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.off
}

// rewrite replaces the log by one of the given bodies, which stand for all
// that was added before; the caller keeps others from adding meanwhile. If
// there is no room (NoSpace) the log stays as it was.
func (j *journal) rewrite(bodies [][]byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.busy {
		j.idle.Wait()
	}
	if j.err != nil {
		return j.err
	}
	var nonce [4]byte
	_, _ = rand.Read(nonce[:])
	b := make([]byte, journalStart, journalStart+64*len(bodies))
	copy(b, j.head.Encode())
	number := uint32(0)
	for len(bodies) > 0 {
		number++
		b, bodies = appendFrame(b, bodies, binary.LittleEndian.Uint32(nonce[:]), number, frameTarget)
	}
	sealJournal(b, binary.LittleEndian.Uint32(nonce[:]), number)
	if m := j.mirror; m != nil {
		m.stamp.rewrite++
		m.stamp.encode(b)
	}
	if intact, err := j.replaceFiles(b); intact {
		return ashlar.E("rewrite journal", ashlar.NoSpace, j.path, err)
	} else if err != nil {
		j.err = j.fail(err)
		return j.err
	}
	j.journalEnd = journalEnd{int64(len(b)), binary.LittleEndian.Uint32(nonce[:]), number}
	j.pending, j.durable, j.ticket = nil, j.ticket, j.ticket+1
	j.idle.Broadcast()
	return nil
}

// replaceFiles gives the journal and its mirror new content. intact says that there was no space, and that
// the journal is unchanged. j.mu must be held.
func (j *journal) replaceFiles(b []byte) (intact bool, err error) {
	size, err := j.allocation(b)
	if err != nil {
		return false, err
	}
	f, err := vfs.Replace(j.fs, j.path, b, size)
	if isNoSpace(err) && j.mirror != nil {
		if fits, err := canOverwrite(j.fs, len(b), j.path, j.mirror.path); err != nil {
			return false, err
		} else if fits {
			return j.overwriteFiles(b)
		}
	}
	if err != nil {
		return isNoSpace(err), err
	}
	j.use(f)
	j.allocated, err = j.mirror.replace(j.fs, b, size)
	return false, err
}

// use makes f the file that frames are appended to.
func (j *journal) use(f vfs.File) {
	if j.f != nil {
		_ = j.f.Close() // its content was replaced
	}
	j.f = f
}

// sealJournal fills in what stands between the header and the frames.
func sealJournal(b []byte, nonce, born uint32) {
	binary.LittleEndian.PutUint32(b[64:], nonce)
	binary.LittleEndian.PutUint32(b[68:], born)
	binary.LittleEndian.PutUint32(b[72:], checksum.Of(b[64:72]))
}

func (j *journal) close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.busy {
		j.idle.Wait()
	}
	if j.f == nil {
		return nil
	}
	err := errors.Join(j.f.Close(), j.mirror.close())
	j.f = nil
	if j.err == nil {
		j.err = fs.ErrClosed
	}
	return err
}
