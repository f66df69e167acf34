package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
)

const (
	// sitePasses limits how often a site backup catches up with the volumes and images that appear while it runs.
	sitePasses = 3
	// failuresShown is how many failed members an error names.
	failuresShown = 3
)

// backupSite backs up the members that are due, and then the configuration with the list of their backups.
// A failed member does not stop the others. The site backup then has its previous backup, and a retry
// repeats only that member.
func (r *run) backupSite(ctx context.Context, s State) error {
	if r.Export == nil {
		return errors.New("this node cannot export the configuration")
	}
	due := r.job.backupDue(&s, r.Now())
	if err := r.checkStore(ctx); err != nil {
		return err
	}
	site := &siteSource{c: r.Client, started: r.Now().UTC()}
	sources, outcomes, err := r.backupMembers(ctx, site)
	if err != nil {
		return err
	}
	_, states, err := r.memberStates(ctx)
	if err != nil {
		return err
	}
	var failures []string
	for _, src := range sources {
		ms := states[src.key]
		failed, attempted := outcomes[src]
		site.members = append(site.members, repository.Member{
			Name: src.String(), Key: src.key, Backup: ms.Last.ID, Taken: ms.Last.Taken, Full: ms.Last.Full, Progress: ms.Last.Progress,
			Stale: failed != nil && ms.Cleanup == "", LacksData: ms.Last.LacksData,
		})
		if failed != nil {
			failures = append(failures, fmt.Sprintf("%s: %.250s", src.describe(), failed))
		} else if !attempted && ms.Last.ID == "" {
			site.warnings = append(site.warnings, src.describe()+" is too new for this backup")
		}
		for _, w := range ms.Warnings {
			site.warnings = append(site.warnings, src.describe()+": "+w)
		}
	}
	if r.site = site; due || !r.lastSiteBackupHas(ctx, &s, site.members) {
		err = r.backup(ctx, s)
	} else if s.Cleanup != "" {
		err = r.retryCleanup(ctx, &s)
	}
	return errors.Join(memberFailure(failures, len(sources)), err, r.recordMemberTotals(ctx))
}

// backupMembers attempts the backup of each member, and exports the configuration. It returns the
// sources as they were at the time of the export.
func (r *run) backupMembers(ctx context.Context, site *siteSource) (sources []Source, outcomes map[Source]error, err error) {
	if sources, err = r.members(ctx); err != nil {
		return nil, nil, err
	}
	outcomes = map[Source]error{}
	stallLimit := stallMax
	for range sitePasses {
		for _, src := range sources {
			if _, attempted := outcomes[src]; attempted {
				continue
			}
			err := r.backupMember(ctx, src, stallLimit)
			if err != nil && (ctx.Err() != nil || r.checkStore(ctx) != nil) {
				return nil, nil, err
			}
			if outcomes[src] = err; errors.Is(err, errStalled) {
				stallLimit = stallAgainMax
			}
		}
		before, contents := sources, Contents{}
		for _, src := range sources {
			contents[src.String()] = r.job.Exclude
		}
		site.warnings = nil
		if site.text, err = r.Export(ctx, r.Client, contents, func(w string) { site.warnings = append(site.warnings, w) }); err != nil {
			return nil, nil, err
		}
		if sources, err = r.members(ctx); err != nil || slices.Equal(sources, before) {
			break
		}
	}
	return sources, outcomes, err
}

// checkStore fails if the store as a whole is unavailable. Otherwise each member would wait for it in turn.
func (r *run) checkStore(ctx context.Context) error {
	_, err := r.store.List(ctx, r.job.Name+"/")
	return err
}

// lastSiteBackupHas reports whether the last site backup refers to the same backups.
func (r *run) lastSiteBackupHas(ctx context.Context, s *State, members []repository.Member) bool {
	last, err := r.repo.Site(ctx, s.Last.ID)
	return err == nil && slices.EqualFunc(last.Members, members, func(a, b repository.Member) bool { return a.Name == b.Name && a.Backup == b.Backup })
}

func memberFailure(failures []string, total int) error {
	if len(failures) == 0 {
		return nil
	}
	return fmt.Errorf("the backup of %d of %d volumes and images failed: %s", len(failures), total, strings.Join(failures[:min(len(failures), failuresShown)], "; "))
}

// removeMembers deletes the snapshots and the records of a site job's members.
func (j *Job) removeMembers(ctx context.Context, c *client.Client) error {
	sources, err := siteSources(ctx, c)
	if err != nil {
		return err
	}
	for _, src := range sources {
		if err := j.memberJob(src).deleteSnapshots(ctx, c); err != nil {
			return err
		}
	}
	for _, prefix := range []string{memberStateDocuments, memberHistoryDocuments} {
		docs, _, err := c.Documents(ctx, prefix+j.Name+"/")
		for i := 0; i < len(docs) && err == nil; i++ {
			err = c.PutDocuments(ctx, ashlar.Document{Name: docs[i].Name, Version: docs[i].Version})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
