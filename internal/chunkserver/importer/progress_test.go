package importer

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
)

func FuzzApplyValue(f *testing.F) {
	for _, v := range []replica.Value{cursorValue(end), layerValue(1, 2), chunkValue(place{3, 4}), doubtfulValue(place{5, 6}), catalogValue(catalogLost)} {
		f.Add(v.Name, v.Value)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		p := newProgress()
		if err := p.apply(replica.Value{Name: name, Value: value}); err == nil && p.cursor.compare(end) > 0 {
			t.Fatalf("the cursor %v is beyond the end", p.cursor)
		}
	})
}
