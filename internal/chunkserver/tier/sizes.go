package tier

import "github.com/ashlarfs/ashlar/internal/wire"

// stripeSizes has the uncompressed size of the data in some stripes, by their nonces.
//
// A replica counts only the bytes that it still references in a stripe. With compression, the size of the shards
// does not reveal how much the stripe has beyond those. The worker therefore remembers the sizes of the stripes
// that it writes, and reads the others from a shard, once.
type stripeSizes map[uint64]uint32

// unused returns the uncompressed bytes of a stripe that are no longer referenced, or 0 if its size is unknown.
func (s stripeSizes) unused(id wire.StripeID, referenced uint64) uint64 {
	size := uint64(s[id.Nonce])
	return size - min(size, referenced)
}

// measure reads the size of a stripe.
func (p *pass) measure(id wire.StripeID) error {
	size, err := p.w.cfg.Shards.DataBytes(p.g.Context(), id)
	if err == nil {
		p.noteSize(id, size)
	}
	return err
}

func (p *pass) noteSize(id wire.StripeID, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.sizes[id.Nonce] = uint32(size)
}
