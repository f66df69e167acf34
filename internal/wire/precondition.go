package wire

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
)

const kindPrecondition Kind = 1490 // not a message, see codePrecondition

// Precondition names the version of a file whose data an operation may discard, since 0.14.0.
// The zero value matches no file. If the operation UsesPosition, the fields hold a position instead.
type Precondition struct {
	Inode   ashlar.Inode
	Version uint64
}

// codePrecondition codes the optional precondition before the body of an Operation. An older leader
// takes it for an unknown body.
func codePrecondition(c *Codec, p **Precondition) {
	if c.reading {
		var next Kind
		if U16(new(*c), &next); next == kindPrecondition {
			*p = new(Precondition)
		}
	}
	if p := *p; p != nil {
		U16(c, new(kindPrecondition))
		U64(c, &p.Inode)
		U64(c, &p.Version)
	}
}

// Discards reports whether an operation sets a file's size, replaces its data, or removes its name.
// It also returns that file: either its inode, or its directory and name.
func Discards(body Message) (ino ashlar.Inode, name string, ok bool) {
	switch m := body.(type) {
	case *SetAttr:
		return m.Inode, "", m.Valid&SetSize != 0
	case *Open:
		return m.Inode, "", m.Truncate
	case *CloneInto:
		return m.Target, "", true
	case *Clone:
		return m.Parent, m.Name, m.Replace
	case *Remove:
		return m.Parent, m.Name, !m.Dir
	case *Rename:
		return m.NewParent, m.NewName, m.Flags&(RenameNoReplace|RenameExchange) == 0
	}
	return 0, "", false
}

// UsesPosition reports whether an operation discards data whose versions its client cannot know. Its
// precondition is a position in the leader's changes, since which the data must be unchanged.
func UsesPosition(body Message) bool {
	switch m := body.(type) {
	case *PutObject, *DeleteObject, *RestoreObject, *SetObject, *SetObjectACL, *CommitPart, *AbortUpload, *DeleteBucket, *EraseVolume:
		return true
	case *DeleteVolume:
		return m.Force
	}
	return false
}

// AtPosition returns the precondition for a position in a leader's term. It is opaque to clients.
func AtPosition(term, position uint64) Precondition {
	return Precondition{Inode: ashlar.Inode(term), Version: position}
}

// Position returns the arguments of AtPosition.
func (p Precondition) Position() (term, position uint64) { return uint64(p.Inode), p.Version }

// These strings are part of the protocol.
const (
	preconditionOp      = "check file version"
	preconditionSubject = "inode %d version %d"
)

// PreconditionFailed returns the error that refuses an attempt and reports the current version.
func PreconditionFailed(current Precondition) error {
	return ashlar.E(preconditionOp, ashlar.NotReady, fmt.Sprintf(preconditionSubject, current.Inode, current.Version), nil)
}

// AsPreconditionFailed returns the version in an error of PreconditionFailed, which may have come over the network.
func AsPreconditionFailed(err error) (current Precondition, ok bool) {
	e, ok := errors.AsType[*ashlar.Error](err)
	if !ok || e.Op != preconditionOp {
		return current, false
	}
	_, err = fmt.Sscanf(e.Subject, preconditionSubject, &current.Inode, &current.Version)
	return current, err == nil
}
