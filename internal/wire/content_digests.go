package wire

const (
	kindReadContentDigests Kind = 1116
	kindContentDigests     Kind = 1117
)

var (
	_ = register[ReadContentDigests]()
	_ = register[ContentDigests]()
)

// contentDigestsMax bounds the pages of records in a chunk.
const contentDigestsMax = 64

// ReadContentDigests asks a replica for the content digests of a chunk, since 0.14.0. Answer: ContentDigests.
type ReadContentDigests struct{ ReadBlocks }

// Kind implements Message.
func (*ReadContentDigests) Kind() Kind { return kindReadContentDigests }

// ContentDigests has a digest for each page of records, as the catalog stores it. 0 means unknown.
type ContentDigests struct{ Pages []uint64 }

// Kind implements Message.
func (*ContentDigests) Kind() Kind { return kindContentDigests }

// Fields implements Message.
func (m *ContentDigests) Fields(c *Codec) { U64s(c, &m.Pages, contentDigestsMax) }
