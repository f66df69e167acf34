package wire

const kindCloneTogether Kind = 945

var _ = registerChange[CloneTogether]()

// CloneTogetherMax is the maximum number of files in a CloneTogether.
const CloneTogetherMax = 64

// CloneTogether clones the files of several images at one instant, all or none. It exists since 0.10.0.
// No clone may have Replace. Answer: Empty.
type CloneTogether struct {
	List []Clone
}

// Kind implements Message.
func (*CloneTogether) Kind() Kind { return kindCloneTogether }

// Fields implements Message.
func (m *CloneTogether) Fields(c *Codec) {
	List(c, &m.List, CloneTogetherMax, func(c *Codec, x *Clone) { x.Fields(c) })
}
