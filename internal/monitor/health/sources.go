package health

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// reference is a configuration record that gives clients access to data, and refers to that data by name.
type reference struct {
	user   string // such as "SMB share payroll"
	source string // VOLUME:/path or POOL/IMAGE

	// No gateway checks the image of a schedule or backup job, so checkSources does.
	image  bool
	uuid   string // of the image, if it is known
	broken bool
}

// readReferences omits buckets and the keys of client files, because these refer to IDs.
func readReferences(ctx context.Context, docs ashlar.DocumentReader) (all []reference, _ error) {
	exports, _, err := admin.ReadExports(ctx, docs)
	if err != nil {
		return nil, err
	}
	for _, e := range exports {
		all = append(all, reference{user: "NFS export " + e.Source(), source: e.Source()})
	}
	shares, err := admin.ReadShares(ctx, docs)
	if err != nil {
		return nil, err
	}
	for _, s := range shares {
		all = append(all, reference{user: "SMB share " + s.Name, source: s.Source()})
	}
	targets, err := state.ReadAll[admin.Target](ctx, docs, "target/")
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		for _, l := range t.LUNs {
			all = append(all, reference{user: fmt.Sprintf("LUN %d of %s", l.Number, t.Name), source: l.Source})
		}
	}
	keys, _, err := admin.ReadS3Keys(ctx, docs)
	for _, k := range keys {
		if k.CreateIn != "" {
			all = append(all, reference{user: "S3 key " + k.Name, source: k.CreateIn})
		}
	}
	return all, err
}

// UsersOfVolumeName describes the configuration that applies to whichever volume has a name.
func UsersOfVolumeName(ctx context.Context, c *admin.Conn, name string) (users []string, _ error) {
	references, err := readReferences(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, r := range references {
		if strings.HasPrefix(r.source, name+":") {
			users = append(users, r.user)
		}
	}
	schedules, err := schedule.List(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, s := range schedules {
		if s.Volume == name {
			users = append(users, "snapshot schedule "+s.Name)
		}
	}
	jobs, err := job.List(ctx, c, time.Now())
	for _, j := range jobs {
		if j.Volume == name {
			users = append(users, "backup job "+j.Name)
		}
	}
	return users, err
}

// checkSources must run after checkGateways, checkSchedules and
// checkBackupJobs.
func checkSources(ctx context.Context, c *admin.Conn, r *Report) ([]wire.Problem, error) {
	references, err := readReferences(ctx, c)
	if err != nil {
		return nil, err
	}
	references = append(references, jobReferences(r)...)
	if len(references) == 0 {
		return nil, nil
	}
	for i, ref := range references {
		if ref.image {
			if references[i].broken, err = imageMissing(ctx, c, ref.source, ref.uuid); err != nil {
				return nil, err
			}
		}
	}
	reports, err := state.ReadUnresolved(ctx, c)
	return sourceProblems(r, references, reports), err
}

// sourceProblems returns one problem for each missing volume, directory, file or image.
func sourceProblems(r *Report, references []reference, reports []state.Unresolved) (out []wire.Problem) {
	volumes, unresolved := map[string]bool{}, map[string]bool{}
	for _, v := range r.Volumes {
		volumes[v.Name] = true
	}
	for _, report := range reports {
		if slices.ContainsFunc(r.Gateways, func(g admin.GatewayInfo) bool { return g.Name == report.Gateway && g.Answers }) {
			for _, source := range report.Sources {
				unresolved[source] = true
			}
		}
	}
	users := map[string][]string{}
	for _, ref := range references {
		if volume, _, ok := strings.Cut(ref.source, ":"); ok && !volumes[volume] {
			users["volume "+volume] = append(users["volume "+volume], ref.user)
		} else if ref.broken || unresolved[ref.source] {
			users[ref.source] = append(users[ref.source], ref.user)
		}
	}
	for _, source := range slices.Sorted(maps.Keys(users)) {
		names, fate := users[source], "is missing or was replaced"
		if strings.HasPrefix(source, "volume ") {
			fate = "does not exist"
		}
		what := fmt.Sprintf("%s %s, but is used by %s", ashlar.Printable(source), fate, ashlar.Printable(strings.Join(names[:min(len(names), stepsShown)], ", ")))
		if len(names) > stepsShown {
			what += fmt.Sprintf(" (and %d more)", len(names)-stepsShown)
		}
		severity, next := "warning", "restore it under that name, or change or remove what uses it"
		if isFile := strings.Contains(source, ":"); isFile && strings.HasPrefix(names[0], "LUN ") {
			severity = "unavailable"
			next = "the LUN fails if its file was deleted or replaced, and otherwise when its gateway restarts: move the original file back; to serve another file at that path, remove all its LUNs and add them again"
		}
		out = append(out, wire.Problem{
			Severity: severity, Kind: wire.ProblemSourceMissing, Subject: ashlar.Printable(source), What: what,
			Next: next,
		})
	}
	return out
}

// jobReferences returns the sources of the schedules and backup jobs. It omits failing ones, which have their own problem.
func jobReferences(r *Report) (all []reference) {
	add := func(user, volume, image, uuid string) {
		if image != "" {
			all = append(all, reference{user: user, source: image, image: true, uuid: uuid})
		} else {
			all = append(all, reference{user: user, source: volume + ":/"})
		}
	}
	for _, s := range r.Schedules {
		if s.Error == "" {
			add("snapshot schedule "+s.Name, s.Volume, s.Image, s.ImageUUID)
		}
	}
	for _, j := range r.BackupJobs {
		if !j.Corrupt && !j.Site && j.Backup.Error == "" {
			add("backup job "+j.Name, j.Volume, j.Image, j.SourceID)
		}
	}
	return all
}

// imageMissing reports whether no image has the name POOL/IMAGE, or another image than the one with the UUID.
func imageMissing(ctx context.Context, docs ashlar.DocumentReader, image, uuid string) (bool, error) {
	pool, name, qualified := strings.Cut(image, "/")
	if !qualified {
		pool, name = state.DefaultPool, image
	}
	name = ashlar.ImageDocument(pool, name)
	found, _, err := docs.Documents(ctx, name)
	if err != nil || len(found) == 0 || found[0].Name != name {
		return true, err
	}
	var record struct{ UUID string }
	readable := json.Unmarshal(found[0].Value, &record) == nil
	return readable && uuid != "" && record.UUID != uuid, nil
}
