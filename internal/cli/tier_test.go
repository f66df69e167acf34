package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// tierLeader is a leader with the pool "default". It reports the tiers in turn, and repeats the last one.
// A tier without a state stands for none.
type tierLeader struct {
	adminconn.Route // nil: the commands use only Do and Close
	tiers           []report.TierStatus
	refusal         error
	changes         []wire.Message
}

func (*tierLeader) Close() {}

func (l *tierLeader) Do(_ context.Context, req, reply wire.Message) (err error) {
	r, ok := reply.(*wire.StatusReply)
	if !ok {
		l.changes = append(l.changes, req)
		return l.refusal
	}
	st := report.Status{Pools: []report.PoolStatus{{Name: "default"}}}
	if tier := l.tiers[0]; tier.State != "" {
		tier.Pool = "default"
		st.Tiers = append(st.Tiers, tier)
	}
	if len(l.tiers) > 1 {
		l.tiers = l.tiers[1:]
	}
	r.JSON, err = json.Marshal(st)
	return err
}

type routedEnv struct {
	command.Environment
	route adminconn.Route
}

func (e routedEnv) Connect() (*admin.Conn, error) {
	return (*admin.Conn)(adminconn.New(e.route, adminconn.Options{})), nil
}

// expect runs `ashlar tier`, and checks its exit status and that it prints each text once.
func (l *tierLeader) expect(t *testing.T, line string, exit int, texts ...string) {
	t.Helper()
	var out bytes.Buffer
	inv := command.NewInvocation(command.Stdio{Out: &out, Err: &out})
	inv.Environment = routedEnv{inv.Environment, l}
	root := NewRoot(inv)
	root.SetArgs(strings.Fields("tier " + line))
	if got := command.ReportError(inv, root.ExecuteContext(t.Context())); got != exit {
		t.Errorf("%s: exit status %d, want %d:\n%s", line, got, exit, &out)
	}
	for _, text := range texts {
		if n := strings.Count(out.String(), text); n != 1 {
			t.Errorf("%s printed %q %d times:\n%s", line, text, n, &out)
		}
	}
}

var hddTier = report.TierStatus{
	State: admin.TierOn, Code: "4+2", Labels: []string{"hdd"}, AfterSeconds: 3600, Compress: true,
	Disks: 6, Domains: 3, SurvivesDomains: 1, SurvivesDrives: 2, UsableBytes: 4 << 40, FreeBytes: 3 << 40,
}

func TestTierSetKeepsTheSettingsThatAreLeftOut(t *testing.T) {
	code, hdd := wire.Code{Data: 4, Parity: 2}, []string{"hdd"}
	for flags, want := range map[string]wire.SetTier{
		"":                 {Code: code, Labels: hdd, AfterMs: 3600e3, Compress: true},
		"--code 8+2":       {Code: wire.Code{Data: 8, Parity: 2}, Labels: hdd, AfterMs: 3600e3, Compress: true},
		"--after 2d":       {Code: code, Labels: hdd, AfterMs: 48 * 3600e3, Compress: true},
		"--compress=false": {Code: code, Labels: hdd, AfterMs: 3600e3},
		"--labels=":        {Code: code, AfterMs: 3600e3, Compress: true},
	} {
		l := &tierLeader{tiers: []report.TierStatus{hddTier}}
		l.expect(t, "set default "+flags, exit.OK)
		if want.Pool = "default"; len(l.changes) != 1 || !reflect.DeepEqual(l.changes[0], &want) {
			t.Errorf("%s sent %+v, want %+v", flags, l.changes, want)
		}
	}
}

func TestTierSetAsksForForceAndSendsIt(t *testing.T) {
	l := &tierLeader{tiers: []report.TierStatus{hddTier}, refusal: ashlar.E("set", ashlar.Invalid, "", errors.New("add --force"))}
	l.expect(t, "set default --code 2+1", exit.Usage, "add --force")
	l.refusal = nil
	l.expect(t, "set default --code 2+1 --force", exit.OK)
	if m, ok := l.changes[1].(*wire.ForceTier); !ok || m.Code.Parity != 1 {
		t.Errorf("sent %+v", l.changes[1])
	}
}

func TestARemovalWaitsForTheSizesOfTheGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &tierLeader{tiers: []report.TierStatus{hddTier}, refusal: ashlar.E("remove", ashlar.Busy, "", errors.New("no report"))}
		if l.expect(t, "off default", exit.Failed, "no report"); len(l.changes) < 10 {
			t.Errorf("the command has tried only %d times", len(l.changes))
		}
	})
}

func TestANewTierWaitsADayAndReportsWhatItSurvives(t *testing.T) {
	l := &tierLeader{tiers: []report.TierStatus{{}, hddTier}}
	l.expect(t, "set default --code 4+2", exit.OK, "1.5 times", "1 failure domain or 2 drives", "needs a replacement", "4 TiB usable")
	if got := l.changes[0].(*wire.SetTier); got.AfterMs != 24*3600e3 || got.Compress || len(got.Labels) > 0 {
		t.Errorf("sent %+v", got)
	}
}

func TestTierSetRefusesWrongUsageWithoutAChange(t *testing.T) {
	for _, tier := range []report.TierStatus{{}, {State: admin.TierUnconfigured, Code: "2+1"}} {
		l := &tierLeader{tiers: []report.TierStatus{tier}}
		l.expect(t, "set default", exit.Usage, "--code is required")
		l.expect(t, "set default --compress", exit.Usage, "--code is required")
		l.expect(t, "set default --code 4,2", exit.Usage, "plus sign")
		l.expect(t, "set default --code 4+2 --after 0", exit.Usage, "ashlar tier flush")
		l.expect(t, "set default --code 4+2 --labels a/b", exit.Usage, "invalid label")
		l.expect(t, "set other --code 4+2", exit.NotFound, "ashlar pool list")
		if len(l.changes) > 0 {
			t.Errorf("sent %+v", l.changes)
		}
	}
}

func TestAWaitForATierReportsAPauseOnceAndTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &tierLeader{tiers: []report.TierStatus{{State: admin.TierFlushing, BacklogBytes: 5 << 20, Paused: "no open set"}}}
		l.expect(t, "flush default --wait --timeout 1m", exit.Unavailable, "yet: no open set", "5 MiB is left", "paused, because no open set")
	})
}

func TestAWaitForATierSucceedsOnlyIfItsOwnWorkHasFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		states := func(first, then string) *tierLeader {
			return &tierLeader{tiers: []report.TierStatus{{State: first}, {State: then}}}
		}
		states(admin.TierFlushing, admin.TierOn).expect(t, "flush default --wait", exit.OK, "flushed pool default")
		states(admin.TierFlushing, admin.TierRemoving).expect(t, "flush default --wait", exit.Failed, `changed to "removing"`)
		states(admin.TierRemoving, "").expect(t, "off default --wait", exit.OK, "removed the cold tier")
		states(admin.TierRemoving, admin.TierOn).expect(t, "off default --wait", exit.Failed, `changed to "on"`)
	})
}

func TestTierStatusPrintsAnEmptyListAsJSON(t *testing.T) {
	l := &tierLeader{tiers: []report.TierStatus{{}}}
	l.expect(t, "status --json", exit.OK, "[]")
	l.expect(t, "status default", exit.NotFound, "has no cold tier")
}
