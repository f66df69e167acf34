package chunkstore

import (
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The default reserve, and what is left of it by those who may use it.
const (
	reserveBytes   = 1 << 30
	reservePercent = 2
	repairShare    = 4 // repairs leave a quarter of the reserve
	orderedShare   = 8 // what was ordered leaves an eighth
	// Free space is asked for again after so long or so many bytes.
	spaceEvery = 200 * time.Millisecond
	spaceBytes = 64 << 20
)

// Claim is what a write has to the reserve of a disk.
type Claim uint8

const (
	// Fresh leaves the reserve alone.
	Fresh Claim = iota
	// Repair is a copy of what another disk has.
	Repair
	// Ordered is what others may have written already, or what room was set aside for:
	// repairs leave it some.
	Ordered
)

// space decides whether new data still fits.
type space struct {
	d       *Disk
	reserve uint64

	mu    sync.Mutex
	free  uint64 // at the last asking, less what was written since
	since uint64 // bytes written since
	at    clock.Time
	valid bool
}

func (s *space) init(d *Disk, reserve uint64) error {
	s.d, s.reserve = d, reserve
	u, err := d.fs.Usage(d.dir)
	if err != nil {
		return err
	}
	if reserve == 0 {
		s.reserve = max(reserveBytes, u.Total/100*reservePercent)
	}
	return nil
}

// look asks for the free space again if n bytes may not fit, or the last answer is
// old. mu must be held.
func (s *space) look(n uint64) error {
	now := s.d.clk.Now()
	if s.knows(n, now) {
		return nil
	}
	u, err := s.d.fs.Usage(s.d.dir)
	if err != nil {
		return s.d.lose(err)
	}
	s.free, s.since, s.at, s.valid = u.Free, 0, now, true
	return nil
}

// knows tells whether n bytes fit without asking. mu must be held.
func (s *space) knows(n uint64, now clock.Time) bool {
	return s.valid && s.since <= spaceBytes && now.Sub(s.at) <= spaceEvery && s.free >= s.reserve+n
}

// left is how much of the reserve a claim leaves.
func (s *space) left(c Claim) uint64 {
	switch c {
	case Repair:
		return s.reserve / repairShare
	case Ordered:
		return s.reserve / orderedShare
	}
	return s.reserve
}

// take asks for room for n new bytes.
func (s *space) take(n uint64, c Claim) error {
	if n == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.look(n); err != nil {
		return err
	}
	if left := s.left(c); s.free < left+n {
		return ashlar.E("write", ashlar.NoSpace, s.d.dir, fmt.Errorf("the disk is full: it has %d bytes free, and %d bytes must stay in reserve", s.free, left))
	}
	s.free -= n
	s.since += n
	return nil
}

// Fits tells whether there is room for n bytes of new data now.
func (d *Disk) Fits(n uint64) bool {
	s := &d.space
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.look(n) != nil || s.free >= s.reserve+n // a disk that is lost tells whoever writes
}

// FitsNow is Fits that waits for nobody: false also if it would have to ask.
func (d *Disk) FitsNow(n uint64) bool {
	s := &d.space
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	return s.knows(n, d.clk.Now())
}

// Kept is how much of the reserve is left to what was ordered, whatever repairs use.
func (d *Disk) Kept() uint64 { return d.space.left(Repair) - d.space.left(Ordered) }

// exhausted makes the next take ask anew.
func (s *space) exhausted() {
	s.mu.Lock()
	s.valid = false
	s.mu.Unlock()
}

// Usage returns the size of the disk and how many bytes are free for new
// data, the reserve taken off.
func (d *Disk) Usage() (total, free uint64) {
	u, err := d.fs.Usage(d.dir)
	if err != nil {
		return 0, 0
	}
	return u.Total, u.Free - min(u.Free, d.space.reserve)
}

func isNoSpace(err error) bool { return vfs.Judge(err) == vfs.Full }
