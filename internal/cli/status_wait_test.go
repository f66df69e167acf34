package cli

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestStatusWaitSaysWhatItWaitedFor(t *testing.T) {
	lacking := &wire.Status{
		Groups:   []wire.GroupStatus{{State: "degraded", Members: []wire.MemberStatus{{State: "syncing", Left: 3 << 20}}}, {State: "ok"}},
		Problems: []wire.Risk{{What: "1 of 2 placement groups lack a copy"}},
	}
	damaged := &wire.Status{Groups: []wire.GroupStatus{{State: "ok"}}, Problems: []wire.Risk{{What: "disk 1 has 2 damaged blocks"}}}
	for _, c := range []struct {
		st   *wire.Status
		want string
	}{
		{nil, "no leader answered"},
		{lacking, "1 placement groups miss a copy, about 3 MiB to go"},
		{damaged, "disk 1 has 2 damaged blocks"},
		{&wire.Status{}, "not every node has been heard of"},
	} {
		if got := awaited(c.st); !strings.HasPrefix(got, c.want) {
			t.Errorf("it says %q, want %q", got, c.want)
		}
	}
}
