package wire

// contentDigestsMax bounds the pages of records in a chunk.
const contentDigestsMax = 64

// ReadContentDigests asks a replica for the content digests of a chunk, since 0.14.0. Answer: ContentDigests.
//
//wire:message 1116
type ReadContentDigests struct{ ReadBlocks }

// ContentDigests has a digest for each page of records, as the catalog stores it. 0 means unknown.
//
//wire:message 1117
type ContentDigests struct {
	Pages []uint64 `wire:"contentDigestsMax"`
}
