package damage

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// recordsMax limits the files whose ambiguous blocks are recorded.
	recordsMax = 4096
	// recordChunksMax limits the chunks that one record counts.
	recordChunksMax = 64
	// overflowID identifies the record that stands for all files beyond recordsMax.
	overflowID = 0
)

// record counts the ambiguous blocks of a file. It is stored by inode, because merges move data
// between layers. While the file is unknown, it is stored by layer. One counter numbers both.
type record struct {
	id      uint64 // from the key
	isLayer bool
	chunks  []chunkCount
}

type chunkCount struct{ index, blocks uint32 }

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Bool(c, &r.isLayer)
	wire.List(c, &r.chunks, recordChunksMax, func(c *wire.Codec, n *chunkCount) {
		wire.U32(c, &n.index)
		wire.U32(c, &n.blocks)
	})
}

func (r *record) blocks() (n uint64) {
	for _, c := range r.chunks {
		n += uint64(c.blocks)
	}
	return n
}

// merge adds counts to the record. A repeated report changes nothing.
func (r *record) merge(chunks []chunkCount) {
	for _, c := range chunks {
		if i := slices.IndexFunc(r.chunks, func(old chunkCount) bool { return old.index == c.index }); i >= 0 {
			r.chunks[i].blocks = max(r.chunks[i].blocks, c.blocks)
		} else if len(r.chunks) < recordChunksMax {
			r.chunks = append(r.chunks, c)
		}
	}
}

func loadRecords(tx meta.Tx) (records []record, err error) {
	lo, hi := key.Range(0, key.KindAmbiguous)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		r := record{id: key.Tail64(k, 0)}
		if err = key.Decode(v, &r); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
			return false
		}
		records = append(records, r)
		return true
	})
	return records, err
}

// addRecords merges records into the stored ones, and reports whether any is new.
func addRecords(tx meta.Tx, records []record) (added bool, err error) {
	count := 0
	lo, hi := key.Range(0, key.KindAmbiguous)
	tx.Scan(lo, hi, func(_, _ []byte) bool { count++; return true })
	for _, r := range records {
		if _, exists := tx.Get(key.Ambiguous(r.id)); !exists && count >= recordsMax {
			r = record{id: overflowID}
		}
		stored := record{isLayer: r.isLayer}
		exists, err := key.Load(tx, key.Ambiguous(r.id), &stored)
		if err != nil {
			return false, err
		}
		if !exists {
			count, added = count+1, true
		}
		stored.merge(r.chunks)
		key.Store(tx, key.Ambiguous(r.id), &stored)
	}
	return added, nil
}

// recordsFor returns a record with the same counts for each file.
func recordsFor(files []ashlar.Inode, chunks []chunkCount) (records []record) {
	for _, ino := range files {
		records = append(records, record{id: uint64(ino), chunks: chunks})
	}
	return records
}
