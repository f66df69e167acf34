package segment

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const (
	sumsCopies = 2
	// SumsLimit is the length of the checksums at which their segment must be closed. The rest of the room
	// suffices for all its blocks.
	SumsLimit = sumsRoom / 2
)

// AppendSums adds lists of checksums to those that end at an offset, and returns the new end. They get
// their own pages, so that an interrupted write cannot damage earlier ones.
func (s *Files) AppendSums(number, offset uint64, sums []byte) (end uint64, err error) {
	if end = offset + extent.RoundUp(uint64(len(sums))); end > sumsRoom {
		return 0, fmt.Errorf("the checksum area of segment %x is full", number)
	}
	sums = append(sums, make([]byte, int(end-offset)-len(sums))...)
	return end, s.use(number, true, func(f *file) error {
		for i := range uint64(sumsCopies) {
			if _, err := f.WriteAt(sums, int64(i*sumsRoom+offset)); err != nil {
				return err
			}
		}
		return nil
	})
}

// sumsKey names a cached list of checksums.
type sumsKey struct{ segment, hash uint64 }

// Sums returns the checksums of an extent, or nil if all copies are damaged.
func (s *Files) Sums(e *extent.Extent) extent.Sums {
	if e.Ref.Blocks == 0 {
		return e.Sums
	}
	key := sumsKey{e.Segment, e.Ref.Hash}
	sums, ok := s.sums.Get(key)
	if !ok {
		if sums = s.readSums(e.Segment, e.Ref); sums == nil {
			return nil
		}
		s.sums.Put(key, sums, len(sums)+128)
	}
	return sums.Slice(int(e.Ref.Skip), e.Blocks())
}

func (s *Files) readSums(number uint64, ref extent.Ref) extent.Sums {
	f, err := s.acquire(number)
	if err != nil {
		return nil
	}
	defer s.release(f, false)
	if number >= FirstAdopted {
		return f.readRecords(ref)
	}
	sums := make(extent.Sums, int(ref.Blocks)*extent.SumSize)
	for i := range int64(sumsCopies) {
		if _, err := f.ReadAt(sums, i*sumsRoom+int64(ref.Offset)); err == nil && sums.Hash() == ref.Hash {
			return sums
		}
	}
	return nil
}
