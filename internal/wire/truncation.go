package wire

const (
	kindReadTruncation Kind = 1118
	kindTruncation     Kind = 1119
)

var (
	_ = register[ReadTruncation]()
	_ = register[Truncation]()
)

// ReadTruncation asks a replica for the last truncation of a chunk, since 0.14.0. Answer: Truncation.
type ReadTruncation struct{ ReadBlocks }

// Kind implements Message.
func (*ReadTruncation) Kind() Kind { return kindReadTruncation }

// Truncation relates the content of a chunk before a truncation to the part that is kept. It does not say
// that any replica has either content, so it never becomes outdated. The catalog stores the same encoding.
type Truncation struct {
	// Len is the new length of the chunk. It is 0 if no truncation is recorded.
	Len uint32
	// Page is the former content digest of the page that contains Len. Prefix is the digest of that
	// page's whole blocks before Len. 0 means unknown.
	Page, Prefix uint64
	// State is the former state of the block that contains Len.
	State byte
	// Before and After are the fingerprints of that block. Each is zero unless the block has data then.
	// If its record was lost, they describe its unverified bytes.
	Before, After Fingerprint
}

// Kind implements Message.
func (*Truncation) Kind() Kind { return kindTruncation }

// Fields implements Message.
func (m *Truncation) Fields(c *Codec) {
	U32(c, &m.Len)
	U64(c, &m.Page)
	U64(c, &m.Prefix)
	U8(c, &m.State)
	U32(c, &m.Before.Sum)
	U16(c, &m.Before.Hash)
	U32(c, &m.After.Sum)
	U16(c, &m.After.Hash)
}
