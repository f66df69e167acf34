package chunkstore_test

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A merge of 0.11.0 stored the end of the chunk for a file that was truncated over a snapshot.
func TestASummaryDoesNotEndInZeroBlocks(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	k := chunkstore.Key{Group: 1, Layer: 9}
	zeros := &wire.Copy{ChunkSize: chunkstoretest.Size, Off: block, End: 3 * block, States: bytes.Repeat([]byte{byte(chunkstore.Zero)}, 2)}
	check(t, chunkstoretest.Write(d, k, 0, bytes.Repeat([]byte{1}, 1000), 1), d.Import(k, zeros, 1))
	stored, err := d.End(k, 0, chunkstoretest.Size)
	if s, _ := d.Summary(k); stored != zeros.End || s.End != 1000 || d.ContentEnd(k) != 1000 {
		t.Errorf("the stored end is %d, the summary has %d, and the content ends at %d: %v", stored, s.End, d.ContentEnd(k), err)
	}
}
