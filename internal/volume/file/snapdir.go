package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Unlisted reports whether a listing for a program must omit an entry of a directory. That is only
// a hidden /.snapshots, in the live volume and in its snapshots. Readdir itself returns all entries.
func (fs *FS) Unlisted(ctx context.Context, dir ashlar.Inode, e *wire.DirEntry) (bool, error) {
	root := fs.Root()
	if e.Name != wire.SnapshotsDir || e.Type != ashlar.TypeDir || ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(root), uint64(dir)) != root {
		return false, nil
	}
	a, err := fs.GetAttr(ctx, ashlar.Cred{Checked: true}, root)
	return a.Flags&wire.HidesSnapshots != 0, err
}
