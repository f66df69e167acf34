package repository

import "fmt"

const (
	// spillSlot is the space of one block in the sparse spill file. Every block that a writer makes fits.
	spillSlot = 2 * blockTarget
	// spillSlots limits the file to about 4 GiB of data. A further block is fetched again when it is needed.
	spillSlots = 4096
)

// spill keeps blocks in a temporary file between their uses. The blocks of increments mix the
// files of many directories, so a walk of the tree returns to them many times.
type spill struct {
	file  *tempFile // nil until the first block
	slots map[blockID]int64
	free  []int64
}

// add keeps a block if there is space. A failure costs only another download.
func (s *spill) add(id blockID, data []byte) {
	if len(data) > spillSlot || len(s.slots) == spillSlots {
		return
	}
	if s.file == nil {
		f, err := newTempFile()
		if err != nil {
			return
		}
		s.file, s.slots = f, map[blockID]int64{}
	}
	if len(s.free) == 0 {
		s.free = append(s.free, int64(len(s.slots)))
	}
	last := len(s.free) - 1
	if _, err := s.file.WriteAt(data, s.free[last]*spillSlot); err == nil {
		s.slots[id], s.free = s.free[last], s.free[:last]
	}
}

func (s *spill) has(id blockID) bool {
	_, ok := s.slots[id]
	return ok
}

// read returns a part of a block. If last is set, it also drops the block.
func (s *spill) read(id blockID, offset uint32, size uint64, last bool) ([]byte, error) {
	slot, b := s.slots[id], make([]byte, size)
	if _, err := s.file.ReadAt(b, slot*spillSlot+int64(offset)); err != nil {
		return nil, fmt.Errorf("cannot read a temporary file of the restore: %w", err)
	}
	if last {
		delete(s.slots, id)
		s.free = append(s.free, slot)
	}
	return b, nil
}

func (s *spill) close() { s.file.discard() }
