package health

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestWithoutALeaderStatusSaysWhatMastersSay(t *testing.T) {
	up := func(name, leader string) MasterWord {
		return MasterWord{Name: name, Addr: name + ":1", Answers: true, Leader: leader, Term: 4}
	}
	down := func(name string) MasterWord { return MasterWord{Name: name, Addr: name + ":1", Error: "refused"} }
	learner := MasterWord{Name: "l", Addr: "l:1", Answers: true, learner: true}
	stopped := MasterWord{Name: "s", Addr: "s:1", Error: "input/output error", stopped: true}
	for _, c := range []struct {
		masters    []MasterWord
		what, next string
	}{
		{[]MasterWord{down("a"), down("b"), down("c")}, "none of the 3 known masters responds", "systemctl status ashlar"},
		{[]MasterWord{up("a", ""), down("b"), down("c"), learner}, "there is no leader: 1 of 3 masters respond, 2 are needed", "start b, c"},
		{[]MasterWord{up("a", ""), down("b"), stopped}, "there is no leader: 1 of 3 masters respond, 2 are needed", "start b;"},
		{[]MasterWord{stopped}, "there is no leader: 0 of 1 masters respond, 1 are needed", "see the problems that the masters report"},
		{[]MasterWord{up("a", "c:1"), up("b", "c:1"), down("c")}, "the masters report c:1 as their leader, but it does not respond in time", "another is elected"},
		{[]MasterWord{up("a", ""), up("b", ""), up("c", "")}, "3 of 3 masters respond, but they have no leader", "elect a leader within seconds"},
	} {
		s := judge(c.masters, context.DeadlineExceeded)
		if s.Health != "unknown" || len(s.Problems) == 0 || !strings.HasPrefix(s.Problems[0].What, c.what) || !strings.Contains(s.Problems[0].Next, c.next) {
			t.Errorf("%+v: %+v", c.masters, s)
		}
		last := s.Problems[len(s.Problems)-1].What
		if slices.Contains(c.masters, stopped) != (last == "the master on node s has stopped: input/output error") {
			t.Errorf("%+v: %+v", c.masters, s)
		}
		b, err := json.Marshal(s)
		var st wire.Status
		if err != nil || json.Unmarshal(b, &st) != nil || st.Health != "unknown" || len(st.Masters) != len(c.masters) || st.Redundant {
			t.Errorf("no reader of a status can read %s", b)
		}
	}
}

func TestRestoredMastersAreNamedFirst(t *testing.T) {
	behind := wire.Problem{Severity: "unavailable", Kind: wire.ProblemMastersBehind, What: "master a refuses to serve"}
	got := judge([]MasterWord{{Addr: "a:1", stopped: true, state: &wire.MasterState{Problems: []wire.Problem{behind}}}}, nil).Problems
	if len(got) != 2 || got[0].What != behind.What || got[1].Kind != wire.ProblemNoLeader {
		t.Errorf("problems: %+v", got)
	}
}

func TestMastersThatRespondAreCountedWithoutContradiction(t *testing.T) {
	waiting := &wire.MasterState{Problems: []wire.Problem{{Severity: "warning", What: "master a is waiting: " + wire.WaitingForNewCluster}}}
	for state, want := range map[*wire.MasterState]string{
		nil:     "there is no leader: 1 of 3 masters respond, 2 are needed",
		waiting: "there is no leader: 1 of 3 masters respond, and the first start of a cluster needs all of them",
	} {
		masters := []MasterWord{{Addr: "a:1", Answers: true, state: state}, {Addr: "b:1"}, {Addr: "c:1"}}
		if got := judge(masters, context.DeadlineExceeded).Problems[0].What; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
