package statuscmd

import (
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/report"
)

func TestStatusWaitSaysWhatItWaitedFor(t *testing.T) {
	lacking := &report.Status{
		Groups:   []report.GroupStatus{{State: "degraded", Members: []report.MemberStatus{{State: "syncing", Left: 3 << 20}}}, {State: "ok"}},
		Problems: []report.Problem{{What: "1 of 2 placement groups lack a copy"}},
	}
	damaged := &report.Status{Groups: []report.GroupStatus{{State: "ok"}}, Problems: []report.Problem{{What: "disk 1 has 2 damaged blocks"}}}
	for _, c := range []struct {
		st   *report.Status
		want string
	}{
		{nil, "no leader has responded"},
		{lacking, "1 placement groups are still missing a replica, with about 3 MiB left to copy"},
		{damaged, "disk 1 has 2 damaged blocks"},
		{&report.Status{}, "some nodes have not reported to the leader yet"},
	} {
		if got := awaited(c.st); !strings.HasPrefix(got, c.want) {
			t.Errorf("it says %q, want %q", got, c.want)
		}
	}
}

func TestStatusWaitGivesUpOnTheFirstGroups(t *testing.T) {
	for timeout, limit := range map[time.Duration]time.Duration{0: firstGroupsTimeout, time.Hour: firstGroupsTimeout, 4 * time.Second: 2 * time.Second} {
		over, start := firstGroupsWait(timeout), time.Now()
		if over(start) || over(start.Add(limit-1)) || !over(start.Add(limit)) {
			t.Errorf("with --timeout %v, the wait does not last %v", timeout, limit)
		}
	}
}
