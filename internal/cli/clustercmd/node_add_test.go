package clustercmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

func TestTheSixthVotingMasterCausesAWarning(t *testing.T) {
	t.Parallel()
	for voters, want := range map[int]bool{4: false, 5: true} {
		nodes := slices.Repeat([]admin.Node{{Master: &report.MasterStatus{}}}, voters)
		var out strings.Builder
		warnOfExtraVoter(&out, append(nodes, admin.Node{}, admin.Node{Master: &report.MasterStatus{Learner: true}}))
		if strings.Contains(out.String(), "more than 5 voting masters") != want {
			t.Errorf("with %d voters, the output is %q", voters, out.String())
		}
	}
}
