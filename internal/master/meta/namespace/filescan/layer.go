package filescan

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layerSearchSteps is the number of inodes that one FindLayer reads.
const layerSearchSteps = 4096

// FindLayer looks for a file that uses a layer. It scans the inodes only if the layer has no
// stack and is not the first layer of its file.
func FindLayer(tx key.Tx, q *wire.FindLayerFile) (*wire.LayerFile, error) {
	owners, err := namespace.LayerOwners(tx, q.Layer)
	if err != nil {
		return nil, err
	}
	var file *namespace.Inode
	check := func(i *namespace.Inode) bool {
		if i.Object.Layer == q.Layer {
			file = new(*i)
		}
		return false
	}
	out := new(wire.LayerFile)
	if len(owners) > 0 {
		file, err = namespace.LoadInode(tx, owners[0])
	} else {
		_, out.Cursor, _, err = Scan(tx, q.Cursor, layerSearchSteps, check)
	}
	if err != nil || file == nil {
		return out, err
	}
	writer, err := oldestFile(tx, append(owners, file.Attr.Inode))
	if err != nil {
		return nil, err
	}
	out.Origin, _ = namespace.Origin(tx, writer)
	out.ChunkSize, out.Owner, out.Cursor = file.Object.Layout.ChunkSize, writer, nil
	if s, ok := file.Object.Layout.SegmentOf(q.Chunk); ok {
		out.Width, out.Unit, out.First = uint8(len(s.Groups)), s.StripeUnit, s.First
	}
	return out, nil
}

// oldestFile returns the oldest of the files that share a layer. A holder stands for the file that had its data.
// A header must not name a newer file, because a metadata restore would take the chunk for a clone's write.
func oldestFile(tx key.Tx, owners []ashlar.Inode) (oldest ashlar.Inode, _ error) {
	for _, ino := range owners {
		i, err := namespace.LoadInode(tx, ino)
		if err != nil {
			return 0, err
		}
		if i != nil && namespace.IsHolder(i) {
			ino = i.Parent
		}
		oldest = min(cmp.Or(oldest, ino), ino)
	}
	return oldest, nil
}
