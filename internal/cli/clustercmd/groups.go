package clustercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/report"
)

// ToSync returns the bytes and the groups that lack a replica.
func ToSync(st *report.Status) (left uint64, groups int) {
	for _, gr := range st.Groups {
		whole := true
		for _, m := range gr.Members {
			left += m.Left
			whole = whole && m.State == ashlar.InSync.String()
		}
		if !whole || gr.State != "ok" {
			groups++
		}
	}
	return left, groups
}

// GroupSummary counts groups by state: "48 ok, 3 degraded".
func GroupSummary(gs []report.GroupStatus) string {
	count := map[string]int{}
	for _, g := range gs {
		count[g.State]++
	}
	var out []string
	for _, s := range slices.Backward(StateOrder) {
		if count[s] > 0 {
			out = append(out, fmt.Sprintf("%d %s", count[s], s))
		}
	}
	if len(out) == 0 {
		return "none"
	}
	return strings.Join(out, ", ")
}

// PrintGroups prints the table of placement groups.
func PrintGroups(inv *command.Invocation, gs []report.GroupStatus) {
	t := table.New("group", "pool", "epoch", "state", "members")
	for _, gr := range gs {
		t.Add(table.Ref(table.Group, gr.ID), table.Ref(table.Pool, gr.Pool), gr.Epoch, table.StateOf(gr.State), memberList(gr.Members))
	}
	inv.PrintTable(t)
}

// memberList writes the members of a group: "n1/1* n2/3 n3/5 (syncing)".
func memberList(ms []report.MemberStatus) string {
	var out []string
	for _, m := range ms {
		s := fmt.Sprintf("%s/%d", m.Node, m.Disk)
		if m.Primary {
			s += "*"
		}
		if m.State != ashlar.InSync.String() || !m.Alive {
			s += " (" + m.State
			if m.State == ashlar.InSync.String() {
				s += ", unreachable"
			}
			if m.Left > 0 {
				s += ", " + config.FormatSize(m.Left) + " left"
			}
			s += ")"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

// StateOrder is how bad a state is, worst first.
var StateOrder = []string{"unavailable", "read-only", "at risk", "degraded", "moving", "ok"}
