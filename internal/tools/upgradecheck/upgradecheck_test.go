package upgradecheck

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func TestOnlyClientsThatMayBeRefusedBlockTheUpgrade(t *testing.T) {
	for _, c := range []struct {
		name, release string
		ready         bool
	}{
		{"host:/mnt", "0.15.0", true},
		{"host:/mnt", "0.15.1", true},
		{"host:/mnt", "1.0.0", true},
		{"host:/mnt", "0.14.0", false},
		{"host:/mnt", "0.9.0", false},
		{"host:/mnt", "before 0.12.0", false},
		{"host:/mnt", "", false},
		{"gateway n1", "0.14.0", true},
		{"host:/my disk", "0.14.0", false},
	} {
		st := &report.Status{
			Upgrade:  &report.UpgradeStatus{Releases: map[string]string{"n1": "0.14.0"}},
			Sessions: []report.SessionState{{Name: c.name, Release: c.release}},
		}
		if check := newResult(outdatedClients(st)); check.Ready != c.ready {
			t.Errorf("client %q of release %q: got %+v", c.name, c.release, check)
		}
	}
}

func TestOnlyMissingRedundancyAndSourcesBlockTheUpgrade(t *testing.T) {
	for _, c := range []struct {
		kind, severity   string
		redundant, ready bool
	}{
		{wire.ProblemNodeDown, "warning", true, true},
		{wire.ProblemNodeDown, "warning", false, false},
		{wire.ProblemPoolOneReplica, "degraded", true, true},
		{wire.ProblemMastersShareRack, "degraded", true, true},
		{wire.ProblemDiskFull, "degraded", true, false},
		{wire.ProblemMastersNoSpare, "at risk", true, false},
		{wire.ProblemSourceMissing, "warning", true, false},
	} {
		st := &report.Status{Redundant: c.redundant}
		check := newResult(healthFindings(st, []report.Problem{{Kind: c.kind, Severity: c.severity}}))
		if check.Ready != c.ready || check.Findings[0].Kind != c.kind {
			t.Errorf("%+v: got %+v", c, check)
		}
	}
}
