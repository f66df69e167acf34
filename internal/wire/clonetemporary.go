package wire

import "github.com/ashlarfs/ashlar"

const kindCloneTemporary Kind = 1760

var _ = registerChange[CloneTemporary]()

// CloneTemporary makes a read-only clone without a name, and opens it. The clone is deleted when it is
// released or its session ends. It needs only the right to read Source, and its size counts towards no quota.
//
// Answer: Entry of the clone. If Source has only holes, there is no clone and the Entry is zero.
type CloneTemporary struct {
	Source ashlar.Inode
}

// Kind implements Message.
func (*CloneTemporary) Kind() Kind { return kindCloneTemporary }

// Fields implements Message.
func (m *CloneTemporary) Fields(c *Codec) { U64(c, &m.Source) }
