package wire

import "github.com/ashlarfs/ashlar"

// CloneTemporary makes a read-only clone without a name, and opens it. The clone is deleted when it is
// released or its session ends. It needs only the right to read Source, and its size counts towards no quota.
//
// Answer: Entry of the clone. If Source has only holes, there is no clone and the Entry is zero.
//
//wire:message 1760 change
type CloneTemporary struct {
	Source ashlar.Inode
}
