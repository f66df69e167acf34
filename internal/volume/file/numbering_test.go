package file_test

import (
	"math"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheNumberOfAFileInASnapshotLeadsBackToIt(t *testing.T) {
	n := file.Numbering{Root: 1<<52 + 1<<40, Compact: true}
	past := ashlar.InPartition[ashlar.Inode](wire.FirstSnapshotSlot+wire.SnapshotSlots-1, uint64(n.Root))
	if shown := n.Show(past); n.Inode(shown) != past || shown > math.MaxInt64 { // mounts use the top bit
		t.Errorf("inode %d is shown as %d", past, shown)
	}
}

func TestInodeNumbersAreUniqueUnlessTheyAreFolded(t *testing.T) {
	const root = ashlar.Inode(1<<52 + 1<<40)
	for _, c := range []struct {
		ino             ashlar.Inode
		compact, folded uint64
	}{
		{root, 1, 1},
		{root + math.MaxUint32 - 1, math.MaxUint32, math.MaxUint32},
		{root + math.MaxUint32, 1 << 32, 1},
	} {
		own, compact, folded := file.Numbering{Root: root}, file.Numbering{Root: root, Compact: true}, file.Numbering{Root: root, Fold: true}
		if own.Show(c.ino) != uint64(c.ino) || compact.Show(c.ino) != c.compact || folded.Show(c.ino) != c.folded {
			t.Errorf("inode %d is shown as %d, %d and %d", c.ino, own.Show(c.ino), compact.Show(c.ino), folded.Show(c.ino))
		}
		if compact.Inode(c.compact) != c.ino || compact.Inode(uint64(c.ino)) != c.ino {
			t.Errorf("the number %d does not lead back to inode %d", c.compact, c.ino)
		}
	}
}
