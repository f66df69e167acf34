package console

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// fileCommands has one snapshot, and one backup of each job except "broken".
type fileCommands struct {
	Commands
	count, listed int
	file          File
}

func (*fileCommands) List() map[string]*Command {
	return map[string]*Command{"fs ls": browseRights, "snapshot list": browseRights, "backup status": browseRights}
}

func (c *fileCommands) Run(ctx context.Context, call Call, out *Output) error {
	if call.Args[0] == "broken" {
		return errors.New("corrupt record")
	}
	t := table.New("snapshot", "created", "size", "backup", "time")
	t.Add("main@one", "today", "7 GiB", "first", "today")
	out.Table(t)
	for ; call.Each != nil && c.listed < c.count && ctx.Err() == nil; c.listed++ {
		c.file.Path = fmt.Sprint("/f", c.listed)
		call.Each(c.file)
	}
	return ctx.Err()
}

func (c *fileCommands) browse(t *testing.T, query string, jobs ...string) *fileBrowser {
	report := &health.Report{BackupJobs: make([]backupjob.Status, len(jobs))}
	for i, name := range jobs {
		report.BackupJobs[i].Name, report.BackupJobs[i].Volume = name, "main"
	}
	r := httptest.NewRequest("GET", "/files?path=main:/&"+query, nil)
	c.listed = 0
	v := &pageView{
		Console: New(t.Context(), Config{ReadOnly: true, Commands: c, Logger: quiet}), r: r, query: r.URL.Query(),
		who: access.Login{Role: access.Admin}, clusterState: &clusterState{report: report, known: report},
	}
	return v.browse().(*fileBrowser)
}

func TestTheBrowserStopsReadingAHugeDirectoryButFindsEveryName(t *testing.T) {
	c := &fileCommands{count: outputRowsMax + 10}
	if b := c.browse(t, "in=snapshot"); c.listed != outputRowsMax+1 || b.Error != "" || b.Note == "" {
		t.Errorf("%d entries were read, error %q, note %q", c.listed, b.Error, b.Note)
	}
	if b := c.browse(t, fmt.Sprint("in=snapshot&q=f", c.count-1)); b.Note != "" || b.Parts[0].Table == nil {
		t.Errorf("the last name is not found: %+v", b.section)
	}
}

func TestTheFoldersOfASnapshotAreMeasuredForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fileCommands{count: 3, file: File{Dir: true, Measure: func(ctx context.Context) (uint64, error) {
			select {
			case <-time.After(measureBriefly * 3 / 4):
				return 9, nil
			case <-ctx.Done():
				return 4, ctx.Err()
			}
		}}}
		for query, want := range map[string][]string{"": {"9 B", "at least 4 B", ""}, "&measure=1": {"9 B", "9 B", "9 B"}} {
			b := c.browse(t, "in=snapshot"+query)
			var got []string
			for _, r := range b.Parts[0].Table.Rows {
				got = append(got, r.Cells[1].Text)
			}
			if !slices.Equal(got, want) || (b.Measure != "") != (query == "") || b.Versions[0].Text != "today, one, 7 GiB" {
				t.Errorf("%q: sizes %q, link %q, versions %v", query, got, b.Measure, b.Versions)
			}
		}
	})
}

func TestAFailingJobDoesNotHideTheBackupsOfOthers(t *testing.T) {
	b := new(fileCommands).browse(t, "in=backup", "broken", "nightly")
	if b.Version != "nightly/first" || !b.AsksKey || !strings.Contains(b.Error, "job broken") {
		t.Errorf("got %+v", b)
	}
}
