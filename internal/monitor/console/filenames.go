package console

import (
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Only an admin sees the names of users' files. All roles see the paths that are part of the
// configuration, such as those of shares and quotas.

// browseRights is what the file browser requires.
var browseRights = &Command{Role: access.Admin, Effect: Reads}

func (v *pageView) seesFiles() bool { return v.who.Role.Includes(browseRights.Role) }

// ProblemWithoutFileNames returns the description of a problem for a role that may not see file names.
func ProblemWithoutFileNames(kind, what string) string {
	switch kind {
	case wire.ProblemBlocksLost:
		return "some files have blocks with no intact replica"
	case wire.ProblemBlocksAmbiguous:
		return "some files have blocks that may be partly written, outdated or damaged"
	case wire.ProblemBackupJobFailed, wire.ProblemSchedule, wire.ProblemS3Lifecycle: // an error follows the colon
		what, _, _ = strings.Cut(what, ": ")
	}
	return what
}

// clusterEventKinds are the kinds of events whose cause never names a file.
var clusterEventKinds = []string{wire.EventAddress, wire.EventDisk, wire.EventMaster, wire.EventNode, wire.EventPool, wire.EventScrub, wire.EventTrash}

// EventWithoutFileNames returns an event for a role that may not see file names.
func EventWithoutFileNames(e admin.Event) admin.Event {
	e.Command = ""
	if !slices.Contains(clusterEventKinds, e.Kind) {
		e.Cause = ""
	}
	if e.Kind == wire.EventVolume && len(e.Subject) >= wire.HintMax { // only the end of a path, without its volume
		e.Subject = "(a directory)"
	}
	if slices.Contains([]string{wire.EventBackup, wire.EventSnapshot, wire.EventTrash, wire.EventVolume}, e.Kind) {
		e.Subject, _, _ = strings.Cut(e.Subject, ":/")
		if strings.HasPrefix(e.What, "restore started") {
			e.What = "restore started"
		}
	}
	return e
}

// withoutFileNames returns a copy whose problems name no files.
func (s *clusterState) withoutFileNames() *clusterState {
	hide := func(r *health.Report) *health.Report {
		if r == nil {
			return nil
		}
		report, status := *r, *r.Status
		report.Status, status.Problems = &status, slices.Clone(status.Problems)
		for i, p := range status.Problems {
			status.Problems[i].What = ProblemWithoutFileNames(p.Kind, p.What)
		}
		return &report
	}
	out := &clusterState{report: hide(s.report), knownAt: s.knownAt}
	if out.known = out.report; !s.hasLeader() {
		out.known = hide(s.known)
	}
	return out
}
