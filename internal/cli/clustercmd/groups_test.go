package clustercmd

import (
	"testing"

	"github.com/ashlarfs/ashlar/report"
)

// Every group that is not well counts, those below write-min included.
func TestWhatIsLeftToCopyIsSummed(t *testing.T) {
	st := &report.Status{Groups: []report.GroupStatus{
		{State: "ok", Members: []report.MemberStatus{{State: "in-sync"}, {State: "in-sync"}}},
		{State: "degraded", Members: []report.MemberStatus{{State: "in-sync"}, {State: "syncing", Left: 1 << 20, Node: "n2", Disk: 3}}},
		{State: "at risk", Members: []report.MemberStatus{{State: "in-sync", Primary: true, Node: "n1", Disk: 1, Alive: true}}},
	}}
	if left, groups := ToSync(st); left != 1<<20 || groups != 2 {
		t.Errorf("%d bytes, %d groups", left, groups)
	}
	if s := memberList([]report.MemberStatus{{State: "in-sync", Node: "n1", Disk: 1}}); s != "n1/1 (in-sync, unreachable)" {
		t.Errorf("member %q", s)
	}
	if s := GroupSummary([]report.GroupStatus{{State: "read-only"}, {State: "unavailable"}}); s != "1 read-only, 1 unavailable" {
		t.Errorf("summary %q", s)
	}
	if s := GroupSummary(st.Groups); s != "1 ok, 1 degraded, 1 at risk" {
		t.Errorf("summary %q", s)
	}
	if s := memberList(st.Groups[1].Members[1:]); s != "n2/3 (syncing, 1 MiB left)" {
		t.Errorf("member %q", s)
	}
	if s := memberList(st.Groups[2].Members); s != "n1/1*" {
		t.Errorf("member %q", s)
	}
}
