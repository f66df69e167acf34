package localread

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"sync"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Host tells other processes of the machine when they may read.
type Host struct {
	page  page
	file  *os.File
	token Token
	life  *life

	mu     sync.Mutex
	free   []int
	number uint64 // of openings and changes
}

// Token tells one page from another.
type Token [16]byte

// errCore is of a process that may close its files before its threads end: to dump core takes long
// (coredump_wait in fs/coredump.c).
var errCore = errors.New("direct reads of chunk files are disabled, because the process is configured to dump core on a crash (GOTRACEBACK)")

// NewHost makes a page.
func NewHost() (*Host, error) {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return nil, errCore
	}
	f, err := createPage()
	if err != nil {
		return nil, err
	}
	h := &Host{file: f}
	if err := h.make(); err != nil {
		h.file.Close()
		return nil, err
	}
	return h, nil
}

func (h *Host) make() error {
	if err := h.file.Truncate(pageSize); err != nil {
		return err
	}
	if _, err := rand.Read(h.token[:]); err != nil {
		return err
	}
	var err error
	if h.page, err = mapPage(h.file, true); err != nil {
		return err
	}
	if h.life, err = live(h.page); err != nil {
		return err
	}
	for k := SlotsMax - 1; k >= 0; k-- {
		h.free = append(h.free, k)
	}
	h.page.word(wordToken).Store(binary.NativeEndian.Uint64(h.token[:]))
	h.page.word(wordToken + 1).Store(binary.NativeEndian.Uint64(h.token[8:]))
	h.page.word(wordMagic).Store(magic)
	return nil
}

// Close ends all reading. The memory stays: somebody may be about to look at it.
func (h *Host) Close() {
	h.page.word(wordUntil).Store(0)
	h.life.end()
	h.file.Close()
}

// Page is the descriptor of the page, and how others know it.
func (h *Host) Page() (fd int, t Token) { return int(h.file.Fd()), h.token }

// Renew tells until when the host answers.
func (h *Host) Renew(until clock.Time) { h.page.word(wordUntil).Store(uint64(until)) }

// Fence has every guest ask again: some session was lost.
func (h *Host) Fence() { h.page.word(wordFences).Add(1) }

// Fences is what a guest is told to find there.
func (h *Host) Fences() uint64 { return h.page.word(wordFences).Load() }

// next returns a number that was not before. mu must be held.
func (h *Host) next() uint64 {
	h.number++
	return h.number
}

// Slot tells when the files of one placement group may be read.
type Slot struct {
	h      *Host
	k      int
	isOpen bool // of who calls Set
	ended  bool // guarded by h.mu
}

// Slot returns a slot that is closed, nil if there is none left.
func (h *Host) Slot() *Slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.free) == 0 {
		return nil
	}
	s := &Slot{h: h, k: h.free[len(h.free)-1]}
	h.free = h.free[:len(h.free)-1]
	h.page.slot(s.k, slotFiles).Store(h.next())
	return s
}

// Index is the slot's number, and Files that of the last change of its files.
func (s *Slot) Index() uint32 { return uint32(s.k) }

// Files is the number of the last change of the files that was no write of data.
func (s *Slot) Files() uint64 { return s.h.page.slot(s.k, slotFiles).Load() }

// Set opens or closes the slot, one call at a time. changed says that files may be others than
// before, or show something else than their data.
func (s *Slot) Set(open, changed bool) {
	if s == nil || open == s.isOpen && !changed {
		return
	}
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.ended {
		return
	}
	if !open || changed {
		h.page.slot(s.k, slotOpen).Store(0)
	}
	if changed {
		h.page.slot(s.k, slotFiles).Store(h.next())
	}
	if open {
		h.page.slot(s.k, slotOpen).Store(h.next())
	}
	s.isOpen = open
}

// End closes the slot for ever.
func (s *Slot) End() {
	if s == nil {
		return
	}
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.ended {
		return
	}
	s.ended = true
	h.page.slot(s.k, slotOpen).Store(0)
	h.page.slot(s.k, slotFiles).Store(0)
	h.free = append(h.free, s.k)
}
