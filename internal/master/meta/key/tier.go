package key

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kinds of cold tiers in partition 0, since 0.15.0.
const (
	KindTier     Kind = 0xe8 // pool -> the settings of its cold tier
	KindShardSet Kind = 0xe9
)

// Tier has the settings of a pool's cold tier.
func Tier(pool uint32) []byte { return u32key(KindTier, pool) }

// ShardSet is a shard set's record.
func ShardSet(id wire.ShardSetID) []byte {
	return binary.BigEndian.AppendUint64(make0(KindShardSet, 8), uint64(id))
}
