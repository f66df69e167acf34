package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/journal"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// rowsPerLookup is the number of adjacent rows that cost a checkpoint as much as one lookup.
const rowsPerLookup = 8

var errCommitted = errors.New("a transaction can be committed only once")

var recordBuffers = sync.Pool{New: func() any { return new([]byte) }}

// cost estimates the work of a checkpoint for the transaction, in lookups.
func (t *Txn) cost() (cost int) {
	for i := range t.ops {
		cost += 1 + int(min(t.ops[i].extent.Size(), extent.DataMax)/extent.BlockSize)/rowsPerLookup
		if a := t.ops[i].adoption; a != nil {
			cost += adoptionCost + len(a.Extents)/rowsPerLookup
		}
	}
	return max(cost, 1)
}

// recordSize returns an upper bound for the size of the record, and the size of the blocks in it.
func (t *Txn) recordSize(inlineMax uint64) (size, inline uint64) {
	const fieldsMax = 128
	size = fieldsMax
	for i := range t.ops {
		o := &t.ops[i]
		if size += uint64(fieldsMax + len(o.extent.Sums) + len(o.extent.Stripe) + len(o.record.Attributes) + len(o.name) + len(o.value)); uint64(len(o.blocks)) <= inlineMax {
			inline += uint64(len(o.blocks))
		}
		if o.adoption != nil {
			size += o.adoption.size()
		}
	}
	return size + inline, inline
}

// Commit applies a transaction. When it returns, reads see the changes, and they survive the end of the
// process. They survive a power loss after Sync. The order of concurrent transactions is arbitrary.
//
// The error is NoSpace, Invalid or NotExist if nothing was changed, or says that the store has failed.
func (s *Store) Commit(t *Txn) error {
	size, inline := t.recordSize(s.sizes.Inline)
	if limit := min(journal.RecordMax, s.sizes.Journal/8); size > limit && t.err == nil {
		t.err = fmt.Errorf("the transaction needs %d bytes in the journal, but the limit is %d", size, limit)
	}
	if t.err != nil {
		return invalid(t.err)
	}
	t.err = errCommitted // even a failed attempt can leave addresses in it
	reserved, err := s.reserveSpace(t)
	if err != nil {
		return err
	}
	if s.manual && s.pace.due() {
		_ = s.Checkpoint() // after a failure, admit returns the error
	}
	if err = s.pace.admit(t.cost(), size); err == nil {
		err = s.commit(t)
		s.pace.leave(size)
	}
	if err == nil {
		reserved -= inline // the checkpoint allocates these
	}
	if s.space.allocated(reserved); err != nil {
		return err
	}
	return s.limitUnsynced()
}

func (s *Store) commit(t *Txn) error {
	now := uint32(s.clock.Wall() / int64(time.Second))
	for i := range t.ops {
		o := &t.ops[i]
		if o.extent.Time = cmp.Or(o.extent.Time, now); uint64(len(o.blocks)) > s.sizes.Inline {
			if err := s.writeFrame(o); err != nil {
				return err
			}
		}
	}
	buf := recordBuffers.Get().(*[]byte)
	defer recordBuffers.Put(buf)
	*buf = t.append((*buf)[:0])

	g := s.group(t.Group)
	g.commitMu.Lock()
	defer g.commitMu.Unlock()
	p, err := s.plan(g, t)
	if err != nil {
		return err
	}
	offset, end, err := s.journal.Append(*buf)
	if err != nil {
		return s.fail(err)
	}
	s.frames.add(g, t, end)
	p.apply(g, offset+journal.HeaderSize)
	s.pace.charge(p.cost)
	return nil
}

// writeFrame appends the blocks of a large write to a segment. Each layer keeps to one writer, so that
// concurrent streams interleave less.
func (s *Store) writeFrame(o *op) (err error) {
	w, e := s.writers[uint64(o.layer)*0x9e3779b97f4a7c15>>32%uint64(len(s.writers))], &o.extent
	if e.Segment, e.Offset, err = w.Allocate(e.Size()); err == nil {
		err = w.Write(e.Segment, o.blocks, e.Offset)
	}
	switch {
	case err == nil:
		return nil
	case vfs.Judge(err) == vfs.Full:
		s.space.measure()
		return ashlar.E("commit", ashlar.NoSpace, s.dir, err)
	}
	return s.fail(err)
}
