package file

import (
	"context"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Numbering maps the inodes of a volume to the numbers that programs see in st_ino and in the NFS fileid.
//
// An inode's own number is always above 2^52, which a 32-bit program without large file support cannot take.
// The zero Numbering shows those numbers, as all volumes do that were created before 0.8.0.
type Numbering struct {
	Root ashlar.Inode
	// Compact counts from the root, which is 1. The numbers stay unique, and may grow beyond 32 bits.
	// The files of snapshots keep their own numbers.
	Compact bool
	// Fold is Compact, but starts again at 1 after 2^32-1. Two files can then show the same number.
	Fold bool
}

// Numbering returns the default numbering of the volume. It never changes.
func (fs *FS) Numbering(ctx context.Context) (Numbering, error) {
	a, err := fs.GetAttr(ctx, ashlar.Cred{Checked: true}, fs.Root())
	return Numbering{Root: a.Inode, Compact: a.Flags&wire.CompactInodes != 0}, err
}

// Show returns the number that programs see for an inode.
func (n Numbering) Show(ino ashlar.Inode) uint64 {
	switch {
	case n.Fold:
		return uint64(ino-n.Root)%math.MaxUint32 + 1
	case n.Compact && !wire.InSnapshot(ino):
		return uint64(ino-n.Root) + 1
	}
	return uint64(ino)
}

// Inode returns the inode for which Show returns a number, unless that number was folded. It accepts an inode's
// own number too.
func (n Numbering) Inode(shown uint64) ashlar.Inode {
	if n.Compact && shown != 0 && ashlar.PartitionOf(shown) == 0 {
		return n.Root + ashlar.Inode(shown) - 1
	}
	return ashlar.Inode(shown)
}
