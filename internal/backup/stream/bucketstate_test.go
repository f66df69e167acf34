package stream

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func FuzzEntryNames(f *testing.F) {
	f.Add("a/b c+%-\x00", uint64(0), uint64(0), int64(0), false)
	f.Add(strings.Repeat("é", wire.KeyMax/2), ^uint64(0), ^uint64(0), int64(-1), true)
	f.Add("v-1-1-1-00-1-2-a", uint64(7), uint64(1), int64(1e18), false)
	f.Fuzz(func(t *testing.T, key string, position, id uint64, time int64, marker bool) {
		var d EntryDecoder
		if e, names := d.Add(key); e != nil && !slices.Equal(EntryNames(e), names) {
			t.Fatalf("%q was decoded as %+v", key, e)
		}
		if key == "" || len(key) > wire.KeyMax {
			return
		}
		want := wire.BucketEntry{Key: key, Position: position, ID: wire.VersionID(id), Time: time, Marker: marker}
		var got *wire.BucketEntry
		for _, name := range slices.Backward(EntryNames(&want)) {
			if len(name) > ashlar.NameMax || strings.ContainsAny(name, "/\x00") {
				t.Fatalf("%q is no file name", name)
			}
			got, _ = d.Add(name)
		}
		if got == nil || *got != want {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	})
}

func TestAnOlderReaderCannotRestoreABucketWithoutItsPublicAccessBlock(t *testing.T) {
	for document, blocked := range map[string]bool{
		`{"public_read":true}`: false,
		`{"public_read":true,"public_access_block":{"restrict_public_buckets":true}}`: true,
	} {
		data, err := encodeBucketState(&wire.SavedBucket{Document: []byte(document)})
		var s BucketState
		var record admin.Bucket
		if err != nil || json.Unmarshal(data, &s) != nil || json.Unmarshal(s.Record(), &record) != nil ||
			!record.PublicRead || record.Block().RestrictPublicBuckets != blocked {
			t.Errorf("%s became %s: %v", document, data, err)
		}
		if refused := json.Unmarshal(s.Configuration, new(admin.Bucket)) != nil; refused != blocked {
			t.Errorf("an older reader gets %s", s.Configuration)
		}
	}
}
