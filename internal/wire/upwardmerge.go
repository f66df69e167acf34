package wire

import "github.com/ashlarfs/ashlar"

// These messages exist since 0.14.0.
const (
	kindFindUpwardMerge Kind = 1192
	kindUpwardMerge     Kind = 1193
)

var (
	_ = register[FindUpwardMerge]()
	_ = register[UpwardMerge]()
)

// FindUpwardMerge asks the leader whether a layer may have been merged into its child. Answer: UpwardMerge.
type FindUpwardMerge struct{ Layer, Into ashlar.LayerID }

// Kind implements Message.
func (*FindUpwardMerge) Kind() Kind { return kindFindUpwardMerge }

// Fields implements Message.
func (m *FindUpwardMerge) Fields(c *Codec) {
	U64(c, &m.Layer)
	U64(c, &m.Into)
}

// UpwardMerge says whether any replica may have made a step of that merge.
type UpwardMerge struct{ Possible bool }

// Kind implements Message.
func (*UpwardMerge) Kind() Kind { return kindUpwardMerge }

// Fields implements Message.
func (m *UpwardMerge) Fields(c *Codec) { Bool(c, &m.Possible) }
