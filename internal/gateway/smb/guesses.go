//go:build linux

package smb

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// An address may give guessesFree wrong passwords. Each further one bars it for twice as long as the one
// before, up to barMax, until it has given none for guessesFor.
const (
	guessesFree = 10
	barMin      = time.Second
	barMax      = 32 * time.Second
	guessesFor  = 10 * time.Minute
	// guessersMax is how many addresses are remembered.
	guessersMax = 4096
	// logLineMax is the longest line of smbd that is looked at, in bytes.
	logLineMax = 1 << 20
)

// guesses reads smbd's log, and slows down who gives wrong passwords. smbd reads its configuration before it
// checks a password, and with that the file in dir that has the client's address for a name. So no account
// is locked, and who is logged in stays so.
type guesses struct {
	dir  string
	out  io.Writer // of the other lines
	log  *slog.Logger
	line []byte

	mu sync.Mutex
	by map[netip.Addr]*guesser
}

type guesser struct {
	wrong int
	until time.Time   // it is barred, or has given the last
	lift  *time.Timer // at until
}

func (g *guesses) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		if g.line = append(g.line, part...); part[len(part)-1] == '\n' || len(g.line) > logLineMax {
			g.read(g.line)
			g.line = g.line[:0]
		}
	}
	return len(p), nil
}

// read takes in a line. Those of the class auth_json_audit tell of logins.
func (g *guesses) read(line []byte) {
	var event struct {
		Authentication struct{ Status, RemoteAddress, ClientAccount string }
	}
	login := &event.Authentication
	if json.Unmarshal(line, &event) != nil || login.Status == "" {
		_, _ = g.out.Write(line) // there is nobody to tell
		return
	}
	// A name that is not known is a guest's.
	if peer, ok := parsePeer(login.RemoteAddress); ok && login.Status == "NT_STATUS_WRONG_PASSWORD" {
		g.log.Warn("SMB login failed: wrong password", "from", peer.Addr(), "user", login.ClientAccount, "barred", g.count(peer.Addr()))
	}
}

// count notes a wrong password, and returns for how long its address is barred.
func (g *guesses) count(addr netip.Addr) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	o, now := g.by[addr], time.Now()
	if o == nil || now.Sub(o.until) > guessesFor {
		g.evict()
		o = new(guesser)
		g.by[addr] = o
	}
	if o.wrong++; o.wrong <= guessesFree {
		o.until = now
		return 0
	}
	// Those that came at once, by many connections, add up.
	bar := min(guessesFor, max(0, o.until.Sub(now))+min(barMax, barMin<<min(o.wrong-guessesFree-1, 16)))
	o.until = now.Add(bar)
	if o.lift != nil && o.lift.Reset(bar) {
		return bar
	}
	file := filepath.Join(g.dir, addr.String())
	if err := os.WriteFile(file, []byte("ntlm auth = disabled\n"), 0o644); err != nil {
		g.log.Warn("cannot rate-limit failed SMB logins from an address", "err", err)
	}
	if o.lift == nil {
		o.lift = time.AfterFunc(bar, func() { _ = os.Remove(file) }) // or the next instance has removed it
	}
	return bar
}

// evict forgets the address that has been idle longest, if there are too many. mu must be held.
func (g *guesses) evict() {
	if len(g.by) < guessersMax {
		return
	}
	var oldest netip.Addr
	for addr, o := range g.by {
		if !oldest.IsValid() || o.until.Before(g.by[oldest].until) {
			oldest = addr
		}
	}
	delete(g.by, oldest)
}
