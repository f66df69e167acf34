package wire

const (
	kindReadBeside  Kind = 235
	kindFilesBeside Kind = 236
)

var (
	_ = register[ReadBeside]()
	_ = register[FilesBeside]()
)

// ReadBeside asks the primary for the file of a chunk, to read it without asking each time: by a
// process of the same machine, as internal/sys/localread explains. Answer: FilesBeside. Nodes of
// e0b5218 do not know it.
type ReadBeside struct{ Address }

// Kind implements Message.
func (*ReadBeside) Kind() Kind { return kindReadBeside }

// Fields implements Message.
func (m *ReadBeside) Fields(c *Codec) { m.Address.fields(c) }

// FilesBeside tells which file it is, and of the page that says until when it may be read. Process
// is 0 if none can be read so, and File if this chunk can not be.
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

// Kind implements Message.
func (*FilesBeside) Kind() Kind { return kindFilesBeside }

// Fields implements Message.
func (m *FilesBeside) Fields(c *Codec) {
	U32(c, &m.Process)
	U32(c, &m.Page)
	Fixed(c, m.Token[:])
	U32(c, &m.File)
	U64(c, &m.Device)
	U64(c, &m.Node)
	U32(c, &m.ChunkSize)
	U32(c, &m.Salt)
	U32(c, &m.Slot)
	U64(c, &m.Files)
	U64(c, &m.Fences)
	I64(c, &m.Until)
}
