package chunkstore

import (
	"testing"

	"github.com/ashlarfs/ashlar"
)

// A metadata restore derives a file's size from the summary. I-15
func TestASummaryReportsLostRecordsAndEndsWithTheData(t *testing.T) {
	const last, sector = 2<<20/ashlar.RegionSize - 1, 512
	for name, damage := range map[string]func(*cataloged){
		"none":    nil,
		"flipped": func(x *cataloged) { x.patch(x.name(), recordOff(last), []byte{^x.file(x.name())[recordOff(last)]}) },
		"zeroed":  func(x *cataloged) { x.patch(x.name(), recordOff(last)/sector*sector, make([]byte, sector)) },
		"stale":   func(x *cataloged) { x.patch(x.name(), 0, x.old[:pageSize]) },
		"unused":  func(x *cataloged) { x.patch(x.name(), recordOff(last+20), []byte{1}) },
		"stored as lost": func(x *cataloged) {
			b, r := make([]byte, recordSize), lostRegion(100, noData)
			r.encode(b, recordSalt(x.key), last)
			x.patch(x.name(), recordOff(last), b)
		},
	} {
		x := newCataloged(t)
		must(t, x.d.Close())
		if damage != nil {
			damage(x)
		}
		x.open()
		s, _ := x.d.Summary(x.key)
		if s.Size != catalogedSize || s.End != 2<<20 || x.d.ContentEnd(x.key) != s.End || s.LostRecords != (damage != nil) {
			t.Errorf("%s: the content ends at %d, and the summary is %+v", name, x.d.ContentEnd(x.key), s)
		}
	}
}
