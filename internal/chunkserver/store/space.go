package store

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"path"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	// measureInterval is the age at which the free space is measured again. Other programs can use it up.
	measureInterval = 200 * time.Millisecond
	// freeWaitMax is how long a transaction waits for freed space. Other transactions can cause endless work.
	freeWaitMax = 10 * time.Second
	// fullPause is the time between two attempts to write to a full file system.
	fullPause = time.Second
	// scarceShare selects the fraction of the reserve that only checkpoints and compactions may use.
	scarceShare = 8
)

// Claim says how much of a disk's reserve a transaction may use. Whatever its claim, it may overwrite a
// layer's own blocks, also with zeros, while a quarter of the reserve is free. Layer records and other short
// extents count as data. Deletions, merges, truncations, long discards and values need no space.
type Claim uint8

const (
	// Fresh is new data. It leaves the whole reserve.
	Fresh Claim = iota
	// Repair is a copy of existing data. It leaves half of the reserve.
	Repair
	// Ordered is a write that other replicas may have applied already. It leaves a quarter of the reserve.
	Ordered
	// Imported is data that the disk has already. It cannot be read without the transaction, which may use the whole reserve.
	Imported
)

// space estimates the free space of the file system.
type space struct {
	fs             vfs.FS
	dir            string
	clock          clock.Clock
	total, reserve uint64

	// queue is held by the transaction that waits for freed blocks.
	queue sync.Mutex

	mu       sync.Mutex
	free     uint64 // the last measurement, minus later allocations
	measured clock.Time
	reserved uint64 // for blocks that are not yet in a segment
}

// floor returns the free space that a claim must leave.
func (p *space) floor(c Claim) uint64 {
	if c >= Imported {
		return 0
	}
	return p.reserve >> c
}

// measure asks the file system. The estimate stays if that fails, because the next write reports the cause.
func (p *space) measure() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.measureLocked()
}

func (p *space) measureLocked() {
	if u, err := p.fs.Usage(p.dir); err == nil {
		p.free = u.Free
	}
	p.measured = p.clock.Now()
}

// take reserves bytes if at least floor remain free.
func (p *space) take(bytes, floor uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.free < p.reserved+bytes+floor || p.clock.Now().Sub(p.measured) > measureInterval {
		p.measureLocked()
	}
	if p.free < p.reserved+bytes+floor {
		return false
	}
	p.reserved += bytes
	return true
}

// allocated ends a reservation. The bytes count as used until the next measurement.
func (p *space) allocated(bytes uint64) {
	if bytes > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reserved, p.free = p.reserved-bytes, p.free-min(p.free, bytes)
	}
}

// available returns the free bytes that are not reserved for running writes.
func (p *space) available() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.free - min(p.free, p.reserved)
}

// scarce reports whether the file system is so full that a checkpoint could fail.
func (p *space) scarce() bool {
	p.measure()
	return p.available() < p.reserve/scarceShare
}

// spare returns how much the cleaner may write before it frees the old blocks.
func (p *space) spare() uint64 {
	available := p.available()
	return min(available-min(available, p.reserve/2), p.reserve/4)
}

// reserveSpace reserves the space for a transaction's blocks, and returns its size. If the disk is too
// full, it first waits until dead blocks are freed.
func (s *Store) reserveSpace(t *Txn) (bytes uint64, err error) {
	for i := range t.ops {
		bytes += uint64(len(t.ops[i].blocks))
	}
	floor := s.space.floor(t.Claim)
	if bytes == 0 && !t.onlyAddsRows() || s.space.take(bytes, floor) {
		return bytes, nil
	}
	if overwrites, err := s.onlyOverwrites(t, bytes > 0); err != nil {
		return 0, err
	} else if overwrites {
		floor = min(floor, s.space.floor(Ordered))
	}
	return bytes, s.takeSpace(bytes, floor)
}

// takeSpace reserves bytes if at least floor remain free, if necessary after freeing dead blocks.
func (s *Store) takeSpace(bytes, floor uint64) (err error) {
	if s.space.take(bytes, floor) {
		return nil
	}
	start := s.clock.Now()
	s.space.queue.Lock()
	defer s.space.queue.Unlock()
	for worked := true; !s.space.take(bytes, floor); {
		if !worked || s.clock.Now().Sub(start) > freeWaitMax {
			return ashlar.E("commit", ashlar.NoSpace, s.dir, nil)
		}
		if worked, err = s.cleanUnlessStalled(); err != nil {
			return err
		}
	}
	return nil
}

// Full reports whether the largest write of new data would reach into the reserve. It does not wait.
func (s *Store) Full() bool { return s.space.available() < s.space.reserve+extent.DataMax }

// MakeRoom returns NoSpace unless new data with a claim would fit. It frees dead blocks if necessary, but reserves nothing.
func (s *Store) MakeRoom(bytes uint64, claim Claim) error {
	return s.takeSpace(0, s.space.floor(claim)+bytes)
}

// cleanUnlessStalled is like clean, but returns false instead of waiting for space that only others can free.
func (s *Store) cleanUnlessStalled() (worked bool, err error) {
	type result struct {
		worked bool
		err    error
	}
	stalled, done := s.stall.signal(), make(chan result, 1)
	select {
	case <-stalled:
		return false, nil
	default:
	}
	go func() {
		worked, err := s.clean()
		done <- result{worked, err}
	}()
	select {
	case <-stalled:
		return false, nil
	case r := <-done:
		return r.worked, r.err
	}
}

// stall says whether the background work waits for space.
type stall struct {
	mu      sync.Mutex
	on      bool
	started chan struct{}
}

// signal returns a channel that is closed during a stall.
func (t *stall) signal() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.started
}

// set starts or ends a stall, and reports whether that is a change.
func (t *stall) set(on bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.on == on:
		return false
	case on:
		close(t.started)
	default:
		t.started = make(chan struct{})
	}
	t.on = on
	return true
}

// onlyAddsRows reports whether a transaction without blocks sets layers or adds extents, and has no
// deletion, merge or long range of zeros.
func (t *Txn) onlyAddsRows() (adds bool) {
	for i := range t.ops {
		switch o := &t.ops[i]; {
		case o.kind == opDeleteLayer, o.kind == opMerge, o.extent.Kind == extent.Zero && o.extent.Size() > extent.DataMax:
			return false
		case o.kind == opSetLayer, o.kind == opExtent && o.extent.Kind != extent.Erased:
			adds = true
		}
	}
	return adds
}

// onlyOverwrites reports whether all blocks of a transaction replace blocks of the same layer on this disk.
// A transaction without blocks must do that with all its extents, and set no layer.
func (s *Store) onlyOverwrites(t *Txn, hasBlocks bool) (bool, error) {
	for i := range t.ops {
		o := &t.ops[i]
		if !hasBlocks && o.kind == opSetLayer {
			return false, nil
		}
		if o.kind != opExtent || hasBlocks && len(o.blocks) == 0 {
			continue
		}
		old, err := s.resolve(nil, s.group(t.Group), o.layer, o.extent.Start, o.extent.End, 1)
		bytes := uint64(0)
		for i := range old {
			if old[i].Local() {
				bytes += old[i].Size()
			}
		}
		if err != nil || bytes < o.extent.Size() {
			return false, err
		}
	}
	return true, nil
}

// retryWithoutBallast repeats a write that has failed for lack of space, if it can remove the ballast.
func (s *Store) retryWithoutBallast(write func() error) error {
	err := write()
	if vfs.Judge(err) == vfs.Full && s.fs.Remove(path.Join(s.dir, ballastName)) == nil {
		return write()
	}
	return err
}

// retryWhileFull repeats a write of the background work while the file system is full, which another
// program can cause. Meanwhile, transactions fail instead of waiting.
func (s *Store) retryWhileFull(ctx context.Context, write func() error) error {
	defer func() {
		if s.stall.set(false) {
			s.pace.refuse(nil)
		}
	}()
	for {
		err := s.retryWithoutBallast(write)
		if vfs.Judge(err) != vfs.Full {
			return err
		}
		if s.stall.set(true) {
			s.log.Warn("the file system is full, so the store cannot change; remove other files from it, or enlarge it", "error", err)
			s.pace.refuse(ashlar.E("commit", ashlar.NoSpace, s.dir, err))
		}
		if !clock.Sleep(ctx, s.clock, fullPause) {
			return err
		}
	}
}

// makeBallast creates the file whose space lets a checkpoint finish on a full file system, if there is room.
func (s *Store) makeBallast() {
	name := path.Join(s.dir, ballastName)
	if info, err := s.fs.Stat(name); (err != nil || uint64(info.Size()) < s.sizes.Ballast) && s.space.take(s.sizes.Ballast, s.space.reserve/2) {
		defer s.space.allocated(s.sizes.Ballast)
		if err := s.writeBallast(name); err != nil {
			s.log.Warn("cannot create the ballast file", "error", err)
		}
	}
}

// writeBallast writes random bytes, because a file system may compress or deduplicate zeros.
func (s *Store) writeBallast(name string) error {
	f, err := s.fs.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyN(io.NewOffsetWriter(f, 0), rand.NewChaCha8([32]byte{}), int64(s.sizes.Ballast))
	return errors.Join(err, f.Sync())
}

// Usage is the capacity of a disk, in bytes.
type Usage struct {
	Total, Reserve uint64
	// Free includes the dead blocks, and excludes the reserve.
	Free uint64
}

// Usage returns the capacity of the disk.
func (s *Store) Usage() Usage {
	s.space.measure()
	free := s.space.available() + s.index.Root().DeadBytes
	return Usage{Total: s.space.total, Reserve: s.space.reserve, Free: extent.RoundDown(free - min(free, s.space.reserve))}
}
