package wire

import "github.com/ashlarfs/ashlar"

const kindInheritRebuild Kind = 1136

var _ = register[InheritRebuild]()

// InheritRebuild tells a syncing member that it becomes a copy of a replica with a rebuilt catalog, which may
// have lost chunks unnoticed. It exists since 0.14.0. Answer: Empty.
type InheritRebuild struct {
	Attempt
	RebuiltIn  ashlar.Epoch
	Uncompared []ashlar.DiskID // absent disks that may have those chunks
}

// Kind implements Message.
func (*InheritRebuild) Kind() Kind { return kindInheritRebuild }

// Fields implements Message.
func (m *InheritRebuild) Fields(c *Codec) {
	m.Attempt.fields(c)
	U64(c, &m.RebuiltIn)
	U32s(c, &m.Uncompared, AwaitedMax)
}
