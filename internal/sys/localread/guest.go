package localread

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Guest reads beside a host.
type Guest struct{ page page }

// errOther is of a page that is not the one that was meant: its host runs on another machine, or
// where its descriptors are not seen.
var errOther = errors.New("cannot read chunk files directly: the shared memory page belongs to a different chunkserver process")

// Name is what a process opens a descriptor of another by (proc(5)).
func Name(process, fd uint32) string { return fmt.Sprintf("/proc/%d/fd/%d", process, fd) }

// Visit opens the page of a host, which is a descriptor of a process of this machine.
func Visit(process, fd uint32, t Token) (*Guest, error) {
	name := Name(process, fd)
	// Another process may have that number here, and to open a file can do something.
	if to, err := os.Readlink(name); err != nil || !strings.HasPrefix(to, "/memfd:"+pageName) {
		return nil, errors.Join(err, errOther)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if st, err := f.Stat(); err != nil || st.Size() != pageSize {
		return nil, errors.Join(err, errOther)
	}
	p, err := mapPage(f, false)
	if err != nil {
		return nil, err
	}
	if p.word(wordMagic).Load() != magic || p.word(wordToken).Load() != binary.NativeEndian.Uint64(t[:]) ||
		p.word(wordToken+1).Load() != binary.NativeEndian.Uint64(t[8:]) {
		return nil, errors.Join(errOther, p.unmap())
	}
	return &Guest{p}, nil
}

// Leave forgets the page, which nobody may be looking at.
func (g *Guest) Leave() { _ = g.page.unmap() }

// Permit is what a host has told a guest about files: they are those that it means as long as
// the page shows these numbers.
type Permit struct {
	Slot   uint32
	Files  uint64
	Fences uint64
}

// Void tells whether a permit is good for nothing any more.
func (g *Guest) Void(p *Permit) bool {
	return g.dead() || g.page.slot(int(p.Slot), slotFiles).Load() != p.Files || g.page.word(wordFences).Load() != p.Fences
}

func (g *Guest) dead() bool {
	h := g.page.holder().Load()
	return h == 0 || h&ownerDied != 0
}

// Begin returns the number of the opening under which is read, 0 if there is none now.
func (g *Guest) Begin(p *Permit) uint64 { return g.page.slot(int(p.Slot), slotOpen).Load() }

// Holds tells whether what was read since Begin returned that number is what the host would
// answer.
func (g *Guest) Holds(p *Permit, opening uint64, now clock.Time) bool {
	var order atomic.Uint32
	order.Add(0) // what was read before it was read before what follows, on arm64 too
	return opening != 0 && uint64(now) < g.page.word(wordUntil).Load() && !g.Void(p) && g.Begin(p) == opening
}
