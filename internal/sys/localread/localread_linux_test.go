//go:build !portable

package localread

import (
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const servers = "ASHLAR_LOCALREAD_HOST"

// TestMain also acts as a server, for the test that kills one.
func TestMain(m *testing.M) {
	if os.Getenv(servers) == "" {
		os.Exit(m.Run())
	}
	h, err := NewServer()
	if err != nil {
		panic(err)
	}
	h.Renew(clock.Real.Now().Add(time.Hour))
	s := h.Slot()
	s.Set(true, false)
	fd, t := h.Page()
	fmt.Println(fd, hex.EncodeToString(t[:]), s.Index(), s.Files())
	defer runtime.KeepAlive(h) // a finalizer would close its page
	// An empty select would end the process as a deadlock. The test keeps the input open.
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func visit(t *testing.T, h *Server) *Reader {
	t.Helper()
	fd, token := h.Page()
	g, err := OpenReader(uint32(os.Getpid()), uint32(fd), token)
	ok(t, err)
	t.Cleanup(g.Leave)
	return g
}

func TestWhatIsReadCountsIfNothingChangedMeanwhile(t *testing.T) {
	h, err := NewServer()
	ok(t, err)
	defer h.Close()
	g := visit(t, h)
	now := clock.Real.Now()
	h.Renew(now.Add(time.Second))
	s := h.Slot()
	p := &Permit{Slot: s.Index(), Files: s.Files(), Fences: h.Fences()}
	if g.Begin(p) != 0 {
		t.Fatal("a new slot is open")
	}
	s.Set(true, false)
	reads := func(during func()) bool {
		n := g.Begin(p)
		during()
		return g.Holds(p, n, now)
	}
	if !reads(func() {}) {
		t.Fatal("nothing changed, and it does not count")
	}
	for _, c := range []struct {
		what   string
		during func()
		after  bool // what is read next counts
	}{
		{"a write began", func() { s.Set(false, false) }, false},
		{"the write ended", func() { s.Set(true, false) }, true},
		{"there was a whole write", func() { s.Set(false, false); s.Set(true, false) }, true},
		{"the lease ended", func() { h.Renew(now) }, false},
		{"it was renewed", func() { h.Renew(now.Add(time.Second)) }, true},
		{"a file changed", func() { s.Set(true, true) }, false},
		{"somebody asked again", func() { p.Files = s.Files() }, true},
		{"a session was lost", h.Fence, false},
		{"somebody asked again then", func() { p.Fences = h.Fences() }, true},
		{"the slot ended", s.End, false},
		{"another has it", func() { s = h.Slot(); s.Set(true, false) }, false},
	} {
		if reads(c.during) && !c.after {
			t.Errorf("what was read counts although %s", c.what)
		}
		if reads(func() {}) != c.after {
			t.Errorf("after %s what is read counts: %v", c.what, !c.after)
		}
	}
}

// Others learn that a process is dead by its connections. What it had lent must be void by then.
func TestAKilledServerIsReadNoMoreOnceItsFilesAreClosed(t *testing.T) {
	for range 20 {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), servers+"=1")
		_, err := cmd.StdinPipe()
		ok(t, err)
		out, err := cmd.StdoutPipe()
		ok(t, err)
		ok(t, cmd.Start())
		var fd uint32
		var token string
		p := new(Permit)
		_, err = fmt.Fscan(out, &fd, &token, &p.Slot, &p.Files)
		ok(t, err)
		b, err := hex.DecodeString(token)
		ok(t, err)
		g, err := OpenReader(uint32(cmd.Process.Pid), fd, Token(b))
		ok(t, err)
		n := g.Begin(p)
		if !g.Holds(p, n, clock.Real.Now()) {
			t.Fatal("a running server is not read")
		}
		ok(t, cmd.Process.Kill())
		_, err = io.Copy(io.Discard, out) // until its end is closed
		ok(t, err)
		if g.Holds(p, n, clock.Real.Now()) {
			t.Error("a server was read after its files were closed")
		}
		g.Leave()
		_ = cmd.Wait() // it was killed
	}
}

func TestOnlyThePageThatIsMeantIsVisited(t *testing.T) {
	h, err := NewServer()
	ok(t, err)
	defer h.Close()
	fd, token := h.Page()
	token[0]++
	if _, err := OpenReader(uint32(os.Getpid()), uint32(fd), token); err == nil {
		t.Error("visited a page with another token")
	}
	if _, err := OpenReader(uint32(os.Getpid()), 0, token); err == nil {
		t.Error("visited a file that is no page")
	}
}

func TestSlotsAreUsedAgain(t *testing.T) {
	h, err := NewServer()
	ok(t, err)
	defer h.Close()
	for range 2 {
		var all []*Slot
		for s := h.Slot(); s != nil; s = h.Slot() {
			all = append(all, s)
		}
		if len(all) != SlotsMax {
			t.Fatalf("%d slots, want %d", len(all), SlotsMax)
		}
		for _, s := range all {
			s.End()
		}
	}
}
