package dataloss

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// ColdFiles has the files with chunks in unavailable shard sets, and the groups of these chunks. The zero value
// has none.
type ColdFiles struct {
	byLayer map[ashlar.LayerID][]ashlar.PGID
	byInode map[ashlar.Inode][]ashlar.PGID // the files whose layers lie on top of such a layer
}

// Add adds the affected layers of a group.
func (c *ColdFiles) Add(tx key.Tx, group ashlar.PGID, layers []ashlar.LayerID) error {
	if c.byLayer == nil {
		c.byLayer, c.byInode = map[ashlar.LayerID][]ashlar.PGID{}, map[ashlar.Inode][]ashlar.PGID{}
	}
	for _, id := range layers {
		c.byLayer[id] = append(c.byLayer[id], group)
		if _, stacked := tx.Get(key.Layer(id)); !stacked {
			continue
		}
		owners, err := namespace.LayerOwners(tx, id)
		if err != nil {
			return err
		}
		for _, ino := range owners {
			c.byInode[ino] = append(c.byInode[ino], group)
		}
	}
	return nil
}

// groups returns the groups in which a file is affected. c may be nil.
func (c *ColdFiles) groups(i *namespace.Inode) []ashlar.PGID {
	if c == nil {
		return nil
	}
	return slices.Concat(c.byLayer[i.Object.Layer], c.byInode[i.Attr.Inode])
}
