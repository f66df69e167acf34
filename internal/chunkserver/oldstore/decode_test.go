package oldstore

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// FuzzDecoders passes the same bytes to all decoders. It calls the record decoders directly, because checksums would stop most inputs.
func FuzzDecoders(f *testing.F) {
	f.Add([]byte{setGeneration, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0})
	f.Add(append([]byte{markSuspect, flagUndecided}, make([]byte, markSize-2)...))
	f.Add(append([]byte{logChunk}, make([]byte, 56)...))
	f.Add(expected("ASHLCHNK", 1, ashlar.ClusterID{}).Encode())
	f.Add([]byte("ASHLSREF\x00\x00\x00\x00\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		d := &Disk{Groups: map[ashlar.PGID]*Group{}}
		_ = decode(b, d.applyGroupRecord)
		d.applyMark(&marks{chunks: map[Key]extents{}, suspects: map[Key]doubt{}}, b)
		_ = decode(b, func(c *wire.Codec) { newCatalogLog().apply(c, map[Key][]cell{}) })
		_, _ = decodeIdentity(b, ashlar.ClusterID{}, "")
		decodeJournal(b, header.Header{}, "")
		_ = newCatalogLog().decode(b, header.Header{}, "")
		decodeReference(b)
		eachFrame(b, 0, func(frame) {})

		page := append(b[:len(b):len(b)], make([]byte, pageSize)...)
		decodeSlot(page)
		if h, err := decodeHeader(page, ashlar.ClusterID{}, ""); err == nil && dataStart(h.size) > dataStart(ashlar.ChunkSizeMax) {
			t.Errorf("the header has the chunk size %d", h.size)
		}
		r := decodeRecord(page)
		if r.end > regionSize || r.version == 0 {
			t.Errorf("the record has the end %d and the version %d", r.end, r.version)
		}
		cell{intent: le.Uint32(page)}.expected([]record{r})
	})
}
