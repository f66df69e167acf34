package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// backedUp is a volume or image in the backups of a job.
type backedUp struct {
	source      string // "VOLUME:" or "POOL/IMAGE"
	job, backup string
	time        string
}

// backedUpSources returns the contents of the site backup JOB/BACKUP. Without a version, it returns the volumes of
// all jobs and the images of site jobs, each with its newest backup. It continues past a job that it cannot read.
func (v *pageView) backedUpSources(ctx context.Context, version string) (all []backedUp, err error) {
	only, id, _ := strings.Cut(version, "/")
	flags := map[string][]string{"sources": {"true"}}
	if id != "" {
		flags["backup"] = []string{id}
	}
	for _, j := range v.known.BackupJobs {
		switch {
		case only != "" && only != j.Name:
		case j.Volume != "" && j.Last.ID != "":
			all = append(all, backedUp{j.Volume + ":", j.Name, j.Last.ID, j.Last.Taken.Local().Format(time.DateTime)})
		case j.Site:
			out, failure := v.runNow(ctx, Call{Name: "backup list", Args: []string{j.Name}, Flags: flags})
			if failure != nil {
				err = errors.Join(err, fmt.Errorf("cannot list the backups of job %s: %w", j.Name, failure))
				continue
			}
			times := out.choices("source", "time")
			for i, c := range out.choices("source", "backup") {
				all = append(all, backedUp{c.Value, j.Name, c.Note, times[i].Note})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b backedUp) int { return cmp.Compare(a.source, b.source) })
	return all, err
}

// backedUpRows shows the result of backedUpSources. A volume is browsed, and an image is restored as a whole.
func (v *pageView) backedUpRows(ctx context.Context, version string) (part, error) {
	all, err := v.backedUpSources(ctx, version)
	if len(all) == 0 {
		return part{Empty: "No backup has a volume yet."}, err
	}
	g := &grid{Name: "Backed up volumes and images", Columns: []column{{Name: "name"}, {Name: "job"}, {Name: "backed up"}, {Name: "note"}}}
	for _, s := range all {
		volume, isVolume := strings.CutSuffix(s.source, ":")
		r := row{Cells: []cell{{Text: ashlar.Printable(volume), Icon: "images"}, {Text: s.job, Label: "job"}, {Text: s.time, Label: "backed up"}, {Label: "note"}}}
		if isVolume {
			r.Cells[0].Icon, r.Cells[0].URL = "volumes", location{volume: volume, dir: "/", in: inBackup, version: s.job + "/" + s.backup}.url()
			if !slices.ContainsFunc(v.known.Volumes, func(live report.VolumeStatus) bool { return live.Name == volume }) {
				r.Cells[3].Text = "deleted or renamed"
			}
		} else {
			values := map[string]string{"job": s.job, "source": s.source, "backup": s.backup}
			r.Actions = v.actions([]action{{"Restore", "backup restore: {job} {source} --source={source} --backup={backup}"}}, func(name string) string { return values[name] })
		}
		g.Rows, g.Actions = append(g.Rows, r), g.Actions || len(r.Actions) > 0
	}
	return part{Table: g}, err
}
