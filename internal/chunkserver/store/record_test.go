package store

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

func FuzzDecodeRecord(f *testing.F) {
	v, txn := extent.Version{Epoch: 1, Nonce: 2, Op: 3}, &Txn{Group: 1}
	txn.Write(1, 0, []byte{1}, nil, v)
	txn.Zero(1, 100, extent.Endless, v)
	txn.SetLayer(2, index.Record{Parent: 1, Attributes: "a"})
	txn.Merge(1, 2, 2, v)
	txn.SetValue("name", "value")
	txn.ForgetChanges(v)
	txn.Adopt(3, ChunkFile{Location: segment.Location{Name: "a"}, Extents: extent.List{{End: extent.BlockSize, Sums: extent.Sums(nil).AppendFingerprint(1, 2)}}})
	for _, r := range []record{txn, synced{1, 2}, checkpointed{3}, started{4, []drop{{5, 6}}}} {
		f.Add(r.append(nil))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		r, err := decodeRecord(payload)
		if txn, ok := r.(*Txn); ok && err == nil {
			for _, o := range txn.ops {
				if e := o.extent; e.InJournal() && e.Offset+e.Size() > uint64(len(payload)) || e.HasSums() && e.Sums.Len() != e.Blocks() {
					t.Fatalf("the extent %+v does not fit its record or its checksums", e)
				}
			}
		}
	})
}
