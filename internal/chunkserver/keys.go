package chunkserver

import (
	"math"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// lastChunk sorts after every chunk.
var lastChunk = wire.ChunkKey{Layer: math.MaxUint64, Index: math.MaxUint32}

func keyLess(a, b wire.ChunkKey) bool { return a.Compare(b) < 0 }

func sortKeys(keys []wire.ChunkKey) { slices.SortFunc(keys, wire.ChunkKey.Compare) }

func keyAfter(k wire.ChunkKey) wire.ChunkKey {
	return wire.ChunkKey{Layer: k.Layer, Index: k.Index + 1}
}

// upTo returns the part of a sorted list that ends with last.
func upTo(keys []wire.ChunkKey, last wire.ChunkKey) []wire.ChunkKey {
	if i := slices.IndexFunc(keys, func(k wire.ChunkKey) bool { return keyLess(last, k) }); i >= 0 {
		return keys[:i]
	}
	return keys
}

func setOf(keys []wire.ChunkKey) map[wire.ChunkKey]bool {
	set := make(map[wire.ChunkKey]bool, len(keys))
	for _, k := range keys {
		set[k] = true
	}
	return set
}
