package trash

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// batchBytesMax bounds the bytes that the trash adds to one commit.
	batchBytesMax = 384 << 10
	// entryBytes is an upper estimate of the records for one small file in a commit.
	entryBytes = 1024
)

// batch changes as many entries of a trash as fit into one commit.
type batch struct {
	ns    *namespace.Op
	bytes int // an estimate of the records that were written so far
}

// purge deletes an entry permanently, and returns an estimate of the space that this frees.
func (b *batch) purge(v ashlar.VolumeID, e *namespace.TrashEntry) (freed uint64) {
	b.bytes += entryBytes / 2
	i := b.ns.Trash().Purge(v, e)
	if i == nil {
		return 0
	}
	b.bytes += namespace.VariableBytes(i) + int(i.Xattrs)*ashlar.NameMax
	if namespace.BytesOf(i) == 0 {
		return 0
	}
	return max(i.Attr.Size, wire.SmallFileSpace)
}

// eachEntry calls fn for as many entries of a batch as fit into the commit.
func (b *batch) eachEntry(m *wire.TrashBatch, fn func(*namespace.TrashEntry) (wire.TrashResult, error)) (_ wire.Message, err error) {
	reply := &wire.TrashResults{}
	for _, id := range m.IDs {
		if b.bytes > batchBytesMax {
			break
		}
		result := wire.TrashMissing
		if e := b.ns.Trash().Entry(m.Volume, id); e != nil {
			if result, err = fn(e); err != nil {
				return nil, err
			}
		}
		reply.Results = append(reply.Results, result)
	}
	b.ns.Log(b.ns.Name).Text("volume").Number(uint64(m.Volume)).Text("entries").Number(uint64(len(reply.Results)))
	return reply, nil
}
