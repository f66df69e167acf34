package wire

import "github.com/ashlarfs/ashlar"

// These messages make unreadable blocks readable with the bytes that are left. They exist since 0.12.0.
// Each request is safe to repeat.
const (
	kindSalvageFiles  Kind = 1107
	kindSalvageLayers Kind = 1108
	kindSalvaged      Kind = 1109
)

var (
	_ = register[SalvageFiles]()
	_ = register[SalvageLayers]()
	_ = register[Salvaged]()
)

// SalvageFiles is an administrator's acceptance of the loss of the unreadable blocks in some files.
// Answer: Salvaged.
type SalvageFiles struct{ Inodes []ashlar.Inode }

// Kind implements Message.
func (*SalvageFiles) Kind() Kind { return kindSalvageFiles }

// Fields implements Message.
func (m *SalvageFiles) Fields(c *Codec) { U64s(c, &m.Inodes, DamagedFilesMax) }

// SalvageLayers passes that acceptance to a chunkserver, for the groups that it leads. Answer: Salvaged.
type SalvageLayers struct {
	Layers []ashlar.LayerID
	// Disks are all disks in service. Any of them may have kept a replaced replica.
	Disks []DiskAddr
}

// Kind implements Message.
func (*SalvageLayers) Kind() Kind { return kindSalvageLayers }

// Fields implements Message.
func (m *SalvageLayers) Fields(c *Codec) {
	U64s(c, &m.Layers, HealthEntriesMax)
	List(c, &m.Disks, lossDisksMax, codeDiskAddr)
}

// Salvaged is the result of a few seconds of work.
type Salvaged struct {
	Blocks uint64 // that have become readable
	More   bool   // the request must be repeated
	// Cause says why some blocks are still unreadable, or is empty.
	Cause string
}

// Kind implements Message.
func (*Salvaged) Kind() Kind { return kindSalvaged }

// Fields implements Message.
func (m *Salvaged) Fields(c *Codec) {
	U64(c, &m.Blocks)
	Bool(c, &m.More)
	Text(c, &m.Cause, StallCauseMax)
}
