package damage

import (
	"reflect"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
)

func TestTheRecordsOfAmbiguousBlocksAreBounded(t *testing.T) {
	files, chunks := make([]ashlar.Inode, recordsMax+10), make([]chunkCount, recordChunksMax+1)
	for i := range files {
		files[i] = ashlar.Inode(i + 1)
	}
	for i := range chunks {
		chunks[i] = chunkCount{uint32(i), 1}
	}
	tx := new(metatest.Mem)
	for _, want := range []bool{true, false} {
		if added, err := addRecords(tx, recordsFor(files, chunks)); err != nil || added != want {
			t.Fatalf("added is %v, want %v: %v", added, want, err)
		}
	}
	records, err := loadRecords(tx)
	if err != nil || len(records) != recordsMax+1 || records[1].blocks() != recordChunksMax {
		t.Fatalf("got %d records: %v", len(records), err)
	}
	var list fileList
	if err := addAmbiguous(tx, &list); err != nil || !list.ambiguous.Incomplete {
		t.Errorf("the list does not show the overflow: %v", err)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(key.Encode(&record{isLayer: true, chunks: []chunkCount{{1, 2}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var first, second record
		if key.Decode(b, &first) != nil {
			return
		}
		if err := key.Decode(key.Encode(&first), &second); err != nil || !reflect.DeepEqual(first, second) {
			t.Errorf("%+v became %+v: %v", first, second, err)
		}
	})
}
