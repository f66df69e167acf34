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

// Reader validates direct reads against the page of a Server.
type Reader struct{ page page }

// errOther reports a wrong page. Its server runs on another machine, or in a namespace whose descriptors are not
// visible.
var errOther = errors.New("cannot read chunk files directly: the shared memory page belongs to a different chunkserver process")

// Name is what a process opens a descriptor of another by (proc(5)).
func Name(process, fd uint32) string { return fmt.Sprintf("/proc/%d/fd/%d", process, fd) }

// OpenReader opens the page of a Server, which is a descriptor of a process on this machine.
func OpenReader(process, fd uint32, t Token) (*Reader, error) {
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
	return &Reader{p}, nil
}

// Leave forgets the page, which nobody may be looking at.
func (r *Reader) Leave() { _ = r.page.unmap() }

// Permit is a server's permission to read files. It is valid while the page shows these numbers.
type Permit struct {
	Slot   uint32
	Files  uint64
	Fences uint64
}

// Void tells whether a permit is good for nothing any more.
func (r *Reader) Void(p *Permit) bool {
	return r.dead() || r.page.slot(int(p.Slot), slotFiles).Load() != p.Files || r.page.word(wordFences).Load() != p.Fences
}

func (r *Reader) dead() bool {
	h := r.page.holder().Load()
	return h == 0 || h&ownerDied != 0
}

// Begin returns the number of the opening under which is read, 0 if there is none now.
func (r *Reader) Begin(p *Permit) uint64 { return r.page.slot(int(p.Slot), slotOpen).Load() }

// Holds reports whether the data read since Begin returned opening is the data that the server would return.
func (r *Reader) Holds(p *Permit, opening uint64, now clock.Time) bool {
	var order atomic.Uint32
	order.Add(0) // what was read before it was read before what follows, on arm64 too
	return opening != 0 && uint64(now) < r.page.word(wordUntil).Load() && !r.Void(p) && r.Begin(p) == opening
}
