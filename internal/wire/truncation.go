package wire

// ReadTruncation asks a replica for the last truncation of a chunk, since 0.14.0. Answer: Truncation.
//
//wire:message 1118
type ReadTruncation struct{ ReadBlocks }

// Truncation relates the content of a chunk before a truncation to the part that is kept. It does not say
// that any replica has either content, so it never becomes outdated. The catalog stores the same encoding.
//
//wire:message 1119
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
