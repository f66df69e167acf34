package localread

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"sync"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Server tells the other processes of the machine when they may read.
type Server struct {
	page     page
	file     *os.File
	token    Token
	liveness *livenessThread

	mu     sync.Mutex
	free   []int
	number uint64 // of openings and changes
}

// Token tells one page from another.
type Token [16]byte

// errCore is of a process that may close its files before its threads end: to dump core takes long
// (coredump_wait in fs/coredump.c).
var errCore = errors.New("direct reads of chunk files are disabled, because the process is configured to dump core on a crash (GOTRACEBACK)")

// NewServer creates a page.
func NewServer() (*Server, error) {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return nil, errCore
	}
	f, err := createPage()
	if err != nil {
		return nil, err
	}
	h := &Server{file: f}
	if err := h.make(); err != nil {
		h.file.Close()
		return nil, err
	}
	return h, nil
}

func (srv *Server) make() error {
	if err := srv.file.Truncate(pageSize); err != nil {
		return err
	}
	if _, err := rand.Read(srv.token[:]); err != nil {
		return err
	}
	var err error
	if srv.page, err = mapPage(srv.file, true); err != nil {
		return err
	}
	if srv.liveness, err = startLivenessThread(srv.page); err != nil {
		return err
	}
	for k := SlotsMax - 1; k >= 0; k-- {
		srv.free = append(srv.free, k)
	}
	srv.page.word(wordToken).Store(binary.NativeEndian.Uint64(srv.token[:]))
	srv.page.word(wordToken + 1).Store(binary.NativeEndian.Uint64(srv.token[8:]))
	srv.page.word(wordMagic).Store(magic)
	return nil
}

// Close ends all reading. The memory stays: somebody may be about to look at it.
func (srv *Server) Close() {
	srv.page.word(wordUntil).Store(0)
	srv.liveness.end()
	srv.file.Close()
}

// Page is the descriptor of the page, and how others know it.
func (srv *Server) Page() (fd int, t Token) { return int(srv.file.Fd()), srv.token }

// Renew publishes the end of the server's lease.
func (srv *Server) Renew(until clock.Time) { srv.page.word(wordUntil).Store(uint64(until)) }

// Fence makes every reader ask for a new permit, because a session has expired.
func (srv *Server) Fence() { srv.page.word(wordFences).Add(1) }

// Fences returns the count of fences, which a permit must match.
func (srv *Server) Fences() uint64 { return srv.page.word(wordFences).Load() }

// next returns a number that was not before. mu must be held.
func (srv *Server) next() uint64 {
	srv.number++
	return srv.number
}

// Slot tells when the files of one placement group may be read.
type Slot struct {
	server *Server
	k      int
	isOpen bool // of who calls Set
	ended  bool // guarded by h.mu
}

// Slot returns a slot that is closed, nil if there is none left.
func (srv *Server) Slot() *Slot {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if len(srv.free) == 0 {
		return nil
	}
	s := &Slot{server: srv, k: srv.free[len(srv.free)-1]}
	srv.free = srv.free[:len(srv.free)-1]
	srv.page.slot(s.k, slotFiles).Store(srv.next())
	return s
}

// Index is the slot's number, and Files that of the last change of its files.
func (s *Slot) Index() uint32 { return uint32(s.k) }

// Files is the number of the last change of the files that was no write of data.
func (s *Slot) Files() uint64 { return s.server.page.slot(s.k, slotFiles).Load() }

// Set opens or closes the slot, one call at a time. changed says that files may be others than
// before, or show something else than their data.
func (s *Slot) Set(open, changed bool) {
	if s == nil || open == s.isOpen && !changed {
		return
	}
	h := s.server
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
	h := s.server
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
