package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

func TestMembersThatAreNotProvablyPresentAreMissing(t *testing.T) {
	record := func(g ashlar.PGID, e ashlar.Epoch, disks ...ashlar.DiskID) chunkstore.GroupRecord {
		r := chunkstore.GroupRecord{Config: ashlar.Group{ID: g, Epoch: e}, LastInSync: e}
		for _, d := range disks {
			r.Config.Members = append(r.Config.Members, ashlar.Member{Disk: d, State: ashlar.InSync})
		}
		return r
	}
	disk := func(records ...chunkstore.GroupRecord) *Disk { return &Disk{records: records} }
	a, b, c := record(1, 4, 1, 2), record(2, 4, 2, 3), record(3, 4, 1, 3)
	moved, alone := record(1, 9, 3, 4), record(1, 5, 1, 2)
	alone.Config.Members[1].State = ashlar.Offline
	preferred := disk(a, c)
	preferred.synced = map[ashlar.PGID]ashlar.Epoch{1: preferredEpochs + 4}
	for name, test := range map[string]struct {
		disks []*Disk
		want  string // "?" marks an uncertain disk
	}{
		"all three":              {[]*Disk{disk(a, c), disk(a, b), disk(b, c)}, ""},
		"two of three":           {[]*Disk{disk(a, c), disk(a, b)}, "3[2 3]"},
		"one of three":           {[]*Disk{disk(a, c)}, "2[1] 3[3]"},
		"both mirrors":           {[]*Disk{disk(a), disk(a)}, ""},
		"one mirror":             {[]*Disk{disk(a)}, "?1[1] ?2[1]"},
		"offline member given":   {[]*Disk{disk(a), disk(alone)}, ""},
		"offline member missing": {[]*Disk{disk(alone)}, "2[1]"},
		"former member missing":  {[]*Disk{disk(a), disk(moved), disk(moved)}, ""},
		"former member given":    {[]*Disk{disk(a), disk(moved)}, "?3[1] ?4[1]"},
		"preferred disk":         {[]*Disk{preferred, disk(moved), disk(moved)}, "2[1]"},
		"empty disk":             {[]*Disk{disk(alone), disk()}, "2[1]"},
		"unreadable records":     {[]*Disk{{NoGroups: true, Chunks: 1}, disk(alone)}, ""},
	} {
		var found []string
		for _, m := range (&Scan{Disks: test.disks}).MissingDisks() {
			text := fmt.Sprintf("%d%d", m.Disk, m.Groups)
			if m.Uncertain {
				text = "?" + text
			}
			found = append(found, text)
		}
		if got := strings.Join(found, " "); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
