package fusefs

import (
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestOnlyTheCreatorOfAnUnlistedJournalIsItsOwner(t *testing.T) {
	self, other := uint32(os.Getpid()), uint32(os.Getppid())
	for _, c := range []struct {
		name          string
		creator, want uint32
		listed        bool
	}{
		{"db-journal", self, wire.DeleterOwner, false},
		{"index.lock", self, wire.DeleterOwner, false},
		{"db-journal", self, self, true},
		{"db-journal", other, self, false},
		{"db", self, self, false},
	} {
		var d deleters
		if d.created(c.creator, 1, c.name); c.listed {
			d.listed(1)
		}
		if got := d.of(self, 1, c.name); got != c.want {
			t.Errorf("%+v: the deleter is %d", c, got)
		}
	}
}
