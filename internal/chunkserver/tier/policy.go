package tier

import (
	"crypto/rand"
	"encoding/binary"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// action is what a chunk needs.
type action uint8

const (
	keep    action = iota
	encode         // write a new stripe
	spread         // give all replicas the primary's reference
	recall         // return the data to the replicas, and end the reference
	measure        // read the uncompressed size of the stripe
)

const (
	// A stripe is rewritten if that saves this share of its size without compression. A flush accepts a smaller gain.
	rewriteShare      = 8
	flushRewriteShare = 64
	// minimumIdle is the age at which a chunk is encoded when space is short. A younger one is probably still being written.
	minimumIdle = time.Second
)

// policy decides about the chunks of one group at one time.
type policy struct {
	wire.TierPolicy
	replicas int
	minBytes uint64
	sizes    stripeSizes
	// A chunk is idle if it was not written after idleSince.
	idleSince time.Time
}

func coldBytes(u *chunkstore.ChunkUsage) uint64 {
	return min(uint64(u.ColdBlocks)*ashlar.BlockSize, u.Bytes)
}

// decide returns what a chunk needs.
func (p *policy) decide(u *chunkstore.ChunkUsage) action {
	hasStripe, idle := !u.Stripe.IsZero(), !u.Modified.After(p.idleSince)
	switch {
	case p.Mode == wire.TierRecall && (hasStripe || u.ColdBlocks > 0):
		return recall
	case idle && p.gains(u):
		return encode
	case hasStripe && u.ColdBlocks == 0, hasStripe && idle && p.Mode == wire.TierEncode && !p.largeEnough(u) && p.wastes(u):
		return recall
	case u.Unfinished, !hasStripe && u.ColdBlocks > 0:
		return spread
	}
	if _, known := p.sizes[u.Stripe.Nonce]; idle && !known && p.needsSize(u) {
		return measure
	}
	return keep
}

// largeEnough reports whether the tier takes a chunk of this size.
func (p *policy) largeEnough(u *chunkstore.ChunkUsage) bool {
	return p.Mode == wire.TierEncode && u.Bytes >= p.minBytes
}

// gains reports whether a new stripe is worth its cost, regardless of the chunk's age.
func (p *policy) gains(u *chunkstore.ChunkUsage) bool {
	return p.largeEnough(u) && (u.Stripe.IsZero() || u.Stripe.Code != p.Code || p.wastes(u))
}

// grows reports whether the conversion of a chunk to the tier's code needs more space than it frees.
func (p *policy) grows(u *chunkstore.ChunkUsage) bool {
	if u.Stripe.IsZero() || u.Stripe.Code == p.Code {
		return false
	}
	hot, data := u.Bytes-coldBytes(u), u.Bytes
	if p.Compress {
		data = min(data, hot+uint64(u.Stripe.ShardSize)*uint64(u.Stripe.Code.Data))
	}
	return data*uint64(p.Code.Shards())/uint64(p.Code.Data) > u.Stripe.StoredBytes()+hot*uint64(p.replicas)
}

// wastes reports whether a chunk has outgrown its stripe: by data on the replicas, and by parts of the stripe that are no longer used.
func (p *policy) wastes(u *chunkstore.ChunkUsage) bool {
	return p.wastesWith(u, p.sizes.unused(u.Stripe, coldBytes(u)))
}

// needsSize reports whether the result of wastes can depend on the uncompressed size of a chunk's stripe.
func (p *policy) needsSize(u *chunkstore.ChunkUsage) bool {
	return p.Compress && p.Mode == wire.TierEncode && !u.Stripe.IsZero() && p.wastesWith(u, ashlar.ChunkSizeMax)
}

// wastesWith is wastes for a stripe of which some uncompressed bytes are unused.
func (p *policy) wastesWith(u *chunkstore.ChunkUsage, unused uint64) bool {
	code := u.Stripe.Code
	coded := func(n uint64) uint64 { return n * uint64(code.Shards()) / uint64(max(1, code.Data)) }
	hot, stored := u.Bytes-coldBytes(u), u.Stripe.StoredBytes()
	needed := coded(coldBytes(u))
	if p.Compress {
		// The unused blocks may be the incompressible ones. A shard is at least as long as one compressed region.
		needed = min(needed, stored-min(stored, coded(unused)))
		needed = max(needed, uint64(code.Shards())*ashlar.RegionSize)
	}
	waste := hot*uint64(p.replicas) + stored - min(stored, needed)
	share := uint64(rewriteShare)
	if p.Flush {
		share = flushRewriteShare
	}
	// A new stripe has padding too, and its chunk may keep one block.
	unavoidable := uint64(code.Shards()+p.replicas) * ashlar.BlockSize
	return waste > unavoidable+coded(u.Bytes)/share
}

// policyOf returns a pool's policy. A pool without one gets TierRecall once its lack is certain, because any replica that was
// restored from a snapshot may still have references. ok is false if there is nothing to do.
func policyOf(m *wire.TierMap, pool uint32) (p wire.TierPolicy, ok bool) {
	if i := slices.IndexFunc(m.Policies, func(p wire.TierPolicy) bool { return p.Pool == pool }); i >= 0 {
		return m.Policies[i], true
	}
	return wire.TierPolicy{Pool: pool, Mode: wire.TierRecall}, m.Settled && m.StripesEnabled
}

// chooseSet returns an open shard set at random, by weight, or nil.
func chooseSet(m *wire.TierMap, p *wire.TierPolicy) (chosen *wire.ShardSet) {
	weight := func(s *wire.ShardSet) uint64 {
		if s.Pool != p.Pool || s.Code != p.Code {
			return 0
		}
		return uint64(s.Weight)
	}
	var total uint64
	for i := range m.Sets {
		total += weight(&m.Sets[i])
	}
	if total == 0 {
		return nil
	}
	for i, left := 0, random()%total; chosen == nil; i++ {
		if w := weight(&m.Sets[i]); left < w {
			chosen = &m.Sets[i]
		} else {
			left -= w
		}
	}
	return chosen
}

// findSet returns a shard set, or nil.
func findSet(m *wire.TierMap, id wire.ShardSetID) *wire.ShardSet {
	if i := slices.IndexFunc(m.Sets, func(s wire.ShardSet) bool { return s.ID == id }); i >= 0 {
		return &m.Sets[i]
	}
	return nil
}

// setChanges returns a number that changes with the epochs of a pool's sets, and when a holder leaves or enters service.
func setChanges(m *wire.TierMap, pool uint32) (sum uint64) {
	for i := range m.Sets {
		if m.Sets[i].Pool == pool {
			sum += uint64(m.Sets[i].Epoch)
		}
	}
	return sum<<16 + uint64(len(m.Disks))
}

// IsRebuilding reports whether a stripe's set still lacks members, or shards that its members know of.
// It is false if too few members are complete to rebuild the others, because the stripe may then be lost.
func IsRebuilding(m *wire.TierMap, id wire.StripeID) bool {
	set := findSet(m, id.Set)
	if set == nil {
		return !m.Settled
	}
	complete := 0
	for _, h := range set.Holders {
		if h.Role == wire.HolderComplete {
			complete++
		}
	}
	return complete < id.Code.Shards() && complete >= int(id.Code.Data)
}

func random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.LittleEndian.Uint64(b[:])
}
