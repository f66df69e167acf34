package chunkstoretest

import (
	"bytes"
	"maps"
	"math/bits"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Stripes is a chunkstore.StripeReader that keeps whole blocks in memory. The zero value is empty.
type Stripes struct {
	mu          sync.Mutex
	blocks      map[wire.StripeID]map[int][]byte
	made        uint64
	reads       int
	unreachable bool
}

// Encode stores a chunk's data as a new stripe, and returns the argument of chunkstore.Release.
func (s *Stripes) Encode(d *chunkstore.Disk, k chunkstore.Key) (*wire.ColdBlocks, error) {
	source, err := chunkstore.OpenStripeSource(d, k)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	blocks := map[int][]byte{}
	cold, err := source.Read(func(region int, mask uint16, data []byte) {
		for ; mask != 0; mask, data = mask&(mask-1), data[ashlar.BlockSize:] {
			blocks[region*ashlar.RegionSize/ashlar.BlockSize+bits.TrailingZeros16(mask)] = bytes.Clone(data[:ashlar.BlockSize])
		}
	})
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.made++; s.blocks == nil {
		s.blocks = map[wire.StripeID]map[int][]byte{}
	}
	cold.Ref.ID = wire.StripeID{Set: 1, Group: k.Group, Epoch: 1, Nonce: s.made, Code: wire.Code{Data: 2, Parity: 1}, ShardSize: ashlar.BlockSize}
	s.blocks[cold.Ref.ID], cold.Verified = blocks, true
	return cold, nil
}

func (s *Stripes) ReadStripe(ref wire.StripeRef, off uint32, dst []byte) (missing []int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reads++; s.unreachable {
		return nil, ashlar.NotReady
	}
	for i := range len(dst) / ashlar.BlockSize {
		if copy(dst[i*ashlar.BlockSize:], s.blocks[ref.ID][int(off/ashlar.BlockSize)+i]) == 0 {
			missing = append(missing, i)
		}
	}
	return missing, nil
}

// Reads returns the number of calls of ReadStripe.
func (s *Stripes) Reads() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reads
}

// SetReachable says whether reads succeed.
func (s *Stripes) SetReachable(reachable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable = !reachable
}

// IDs returns all stripes, in no order.
func (s *Stripes) IDs() (ids []wire.StripeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.blocks {
		ids = append(ids, id)
	}
	return ids
}

// Without returns a copy that lacks some stripes.
func (s *Stripes) Without(ids ...wire.StripeID) *Stripes {
	s.mu.Lock()
	out := &Stripes{made: s.made, blocks: maps.Clone(s.blocks)}
	s.mu.Unlock()
	out.Remove(ids...)
	return out
}

// Remove deletes stripes.
func (s *Stripes) Remove(ids ...wire.StripeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		delete(s.blocks, id)
	}
}
