package wire

// ReadBeside asks the primary for the file of a chunk, to read it without asking each time: by a
// process of the same machine, as internal/sys/localread explains. Answer: FilesBeside. Nodes of
// e0b5218 do not know it.
//
//wire:message 235
type ReadBeside struct{ Address }

// FilesBeside tells which file it is, and of the page that says until when it may be read. Process
// is 0 if none can be read so, and File if this chunk can not be.
//
//wire:message 236
type FilesBeside struct {
	Process uint32 // whose descriptors they are
	Page    uint32
	Token   [16]byte // that is in the page
	File    uint32

	Device, Node uint64 // of the file that is meant
	ChunkSize    uint32
	Salt         uint32 // of its records
	Slot         uint32 // of the page
	Files        uint64 // the number that is there
	Fences       uint64 // likewise
	Until        int64  // the clock.Time when it is to be asked for again
}
