package namespace

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layerSearchSteps is the number of inodes that one FindLayerFile reads.
const layerSearchSteps = 4096

// FindLayerFile looks for a file that uses a layer. It scans the inodes only if the layer has no
// stack and is not the first layer of its file.
func FindLayerFile(tx key.Tx, q *wire.FindLayerFile) (*wire.LayerFile, error) {
	owners, err := LayerOwners(tx, q.Layer)
	if err != nil {
		return nil, err
	}
	var file *Inode
	check := func(i *Inode) bool {
		if i.Object.Layer == q.Layer {
			file = new(*i)
		}
		return false
	}
	out := new(wire.LayerFile)
	if len(owners) > 0 {
		file, err = loadInode(tx, owners[0])
	} else {
		_, out.Cursor, _, err = ScanFiles(tx, q.Cursor, layerSearchSteps, check)
	}
	if err != nil || file == nil {
		return out, err
	}
	out.Origin, _ = Origin(tx, file.Attr.Inode)
	out.ChunkSize, out.Owner, out.Cursor = file.Object.Layout.ChunkSize, file.Attr.Inode, nil
	if s, ok := file.Object.Layout.SegmentOf(q.Chunk); ok {
		out.Width, out.Unit, out.First = uint8(len(s.Groups)), s.StripeUnit, s.First
	}
	return out, nil
}
