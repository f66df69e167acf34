package chunkstore

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The default reserve, and the parts of it that each claim must leave.
const (
	reserveBytes   = 1 << 30
	reserveInodes  = 1 << 16
	reservePercent = 2
	repairShare    = 4 // repairs leave a quarter of the reserve
	orderedShare   = 8 // ordered writes leave an eighth
)

// The free space is measured again after spaceEvery, or after spaceBytes were written. Writers wait
// for a measurement for at most spacePatience, and then continue with the estimate.
const (
	spaceEvery    = 200 * time.Millisecond
	spaceBytes    = 64 << 20
	spacePatience = 500 * time.Millisecond
)

// Claim says how much of a disk's reserve a write may use.
type Claim uint8

const (
	// Fresh is new data. It does not use the reserve.
	Fresh Claim = iota
	// Repair is a copy of existing data.
	Repair
	// Ordered is a write that other replicas may have applied already, or that has a space
	// reservation. Repairs leave some of the reserve for it.
	Ordered
	// Forced is an Ordered write that also succeeds if it changes a part of a damaged block. That block is lost.
	Forced
)

// amount is a quantity of both resources of a file system.
type amount struct{ bytes, inodes uint64 }

func (a amount) plus(b amount) amount { return amount{a.bytes + b.bytes, a.inodes + b.inodes} }

func (a amount) minus(b amount) amount {
	return amount{a.bytes - min(a.bytes, b.bytes), a.inodes - min(a.inodes, b.inodes)}
}

func (a amount) covers(b amount) bool { return a.bytes >= b.bytes && a.inodes >= b.inodes }

// space decides whether new data still fits.
type space struct {
	d            *Disk
	reserveBytes uint64

	mu        sync.Mutex // never held while the disk is waited for
	reserve   amount
	free      amount // at the last measurement, less what was taken since
	taken     amount // since the last measurement began
	at        clock.Time
	valid     bool
	measuring *measurement // nil if none is in progress
}

// measurement is a call of statfs. It has its own goroutine, because it may hang.
type measurement struct {
	done, late chan struct{}
	err        error // valid after done is closed
}

func (s *space) init(d *Disk, reserve uint64) error {
	s.d, s.reserveBytes = d, reserve
	u, err := d.fs.Usage(d.dir)
	if err != nil {
		return err
	}
	if reserve == 0 {
		s.reserveBytes = max(reserveBytes, u.Total/100*reservePercent)
	}
	s.free, s.reserve = s.amounts(u)
	return nil
}

// amounts returns the free space and the reserve of a file system. The reserve of inodes is
// calculated each time, because their total varies on XFS and ZFS. Both derive their free inodes from
// their free blocks, so a reserve of more inodes than blocks would end before the bytes do.
func (s *space) amounts(u vfs.Usage) (free, reserve amount) {
	if u.Inodes == 0 {
		return amount{u.Free, math.MaxUint64}, amount{bytes: s.reserveBytes}
	}
	inodes := max(min(reserveInodes, u.Inodes/4), u.Inodes/100*reservePercent)
	return amount{u.Free, u.FreeInodes}, amount{s.reserveBytes, min(inodes, s.reserveBytes/block)}
}

// refresh measures the free space again if n may not fit, or if the estimate is old. s.mu must be
// held, and is released while it waits.
func (s *space) refresh(n amount) error {
	if s.surelyFits(n) {
		return nil
	}
	m := s.measuring
	if m == nil {
		m = &measurement{done: make(chan struct{}), late: make(chan struct{})}
		s.measuring = m
		go s.measure(m, s.taken)
	}
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-m.done:
		if m.err != nil {
			return s.d.lose(m.err)
		}
	case <-m.late:
	}
	return nil
}

// measure replaces the estimate. before is the value of s.taken when the measurement began.
func (s *space) measure(m *measurement, before amount) {
	defer close(m.done)
	stop := s.d.clk.AfterFunc(spacePatience, func() { close(m.late) })
	u, err := s.d.fs.Usage(s.d.dir)
	stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.measuring, m.err = nil, err; err != nil {
		return
	}
	s.free, s.reserve = s.amounts(u)
	s.taken = s.taken.minus(before)
	s.free, s.at, s.valid = s.free.minus(s.taken), s.d.clk.Now(), true
}

// surelyFits reports whether a recent estimate has space for n outside the reserve. New
// directories use inodes that the estimate does not count. s.mu must be held.
func (s *space) surelyFits(n amount) bool {
	recent := s.valid && s.d.clk.Now().Sub(s.at) <= spaceEvery && s.taken.bytes <= spaceBytes
	return recent && s.free.covers(s.reserve.plus(n).plus(amount{inodes: 2 * s.taken.inodes}))
}

// left returns the part of the reserve that a claim must leave. s.mu must be held.
func (s *space) left(c Claim) amount {
	share := uint64(1)
	switch c {
	case Repair:
		share = repairShare
	case Ordered, Forced:
		share = orderedShare
	}
	return amount{s.reserve.bytes / share, s.reserve.inodes / share}
}

// take accounts for new data, or fails with NoSpace.
func (s *space) take(n amount, c Claim) error {
	if n == (amount{}) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.refresh(n); err != nil {
		return err
	}
	switch left := s.left(c); {
	case n.bytes > 0 && s.free.bytes < left.bytes+n.bytes:
		return ashlar.E("write", ashlar.NoSpace, s.d.dir, fmt.Errorf("the disk is full: it has %d bytes free, and %d bytes must stay in reserve", s.free.bytes, left.bytes))
	case n.inodes > 0 && s.free.inodes < left.inodes+n.inodes:
		return ashlar.E("write", ashlar.NoSpace, s.d.dir, fmt.Errorf("the disk is out of inodes: it has %d free, and %d must stay in reserve", s.free.inodes, left.inodes))
	}
	s.free, s.taken = s.free.minus(n), s.taken.plus(n)
	return nil
}

// exhausted makes the next writer measure the free space.
func (s *space) exhausted() {
	s.mu.Lock()
	s.valid = false
	s.mu.Unlock()
}

// needs returns the space that an edit takes if it writes data to all its blocks.
func (e *edit) needs() amount {
	n := amount{bytes: e.missing() * block}
	if e.c.f == nil {
		n.inodes = 1
	}
	return n
}

// ReserveSpace accounts for a new file beside the chunks, or fails with NoSpace.
func ReserveSpace(d *Disk, bytes uint64, c Claim) error { return d.space.take(amount{bytes, 1}, c) }

// Fits reports whether the disk has space for n bytes of new data and for a new chunk file.
func (d *Disk) Fits(n uint64) bool { return d.space.fits(amount{n, 1}, Fresh) }

func (s *space) fits(need amount, c Claim) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refresh(need) != nil {
		return true // the write reports the failed disk
	}
	return s.free.covers(need.plus(s.left(c)))
}

// FitsNow is Fits that never waits for the disk. It is also false if the estimate is old.
func (d *Disk) FitsNow(n uint64) bool {
	s := &d.space
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.surelyFits(amount{n, 1})
}

// Kept returns the part of the reserve that repairs leave for ordered writes, in bytes. Inodes
// count as the smallest files that could use them up.
func (d *Disk) Kept() uint64 {
	s := &d.space
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.left(Repair).minus(s.left(Ordered))
	if s.reserve.inodes == 0 {
		return kept.bytes
	}
	return min(kept.bytes, kept.inodes*wire.SmallFileSpace)
}

// Usage is the capacity of a disk. The free amounts exclude the reserves.
type Usage struct {
	Total, Free, Reserve uint64 // bytes
	// Inodes excludes the reserve too. It is 0 if the file system has no limit.
	Inodes, FreeInodes uint64
}

// Usage measures the disk. The result is zero if that fails.
func (d *Disk) Usage() Usage {
	u, err := d.fs.Usage(d.dir)
	if err != nil {
		return Usage{}
	}
	free, reserve := d.space.amounts(u)
	free = free.minus(reserve)
	out := Usage{Total: u.Total, Free: free.bytes, Reserve: reserve.bytes}
	if u.Inodes > 0 {
		out.Inodes, out.FreeInodes = u.Inodes-reserve.inodes, free.inodes
	}
	return out
}

func isNoSpace(err error) bool { return vfs.Judge(err) == vfs.Full }
