package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
)

// A site job backs up the volume of the other job, an image, and volumes that the clients add and delete.
// A site backup must list each of them that existed during the backup, and pruning must keep all that it lists.

const (
	siteJobName = "site"
	siteEvery   = 4 // seconds
)

// makeSiteJob adds a site job with the store and the key of another job.
func makeSiteJob(ctx context.Context, c *sdk.Client, s backupjob.Settings) error {
	if _, err := c.CreateImage(ctx, backupJobName, sdk.CreateImage{Size: 1 << 20}); err != nil {
		return err
	}
	s.Name, s.Volume, s.Every, s.Keep, s.VerifyEvery = siteJobName, "", siteEvery, 3*siteEvery, siteEvery
	s.FullEvery = siteEvery // so that older site backups need older chains of their members
	s.Policy = backupjob.Policy{Site: true, VerifyParts: verifyParts}
	_, err := backupjob.Add(ctx, c, s, "")
	return err
}

// isOutsideSite selects the data of other workloads, whose checks expect no snapshots but their own.
func isOutsideSite(s backupjob.Source) bool { return !strings.Contains(s.String(), backupJobName) }

// exportSite returns the names of the members as the configuration.
func exportSite(_ context.Context, _ *sdk.Client, contents backupjob.Contents, _ func(string)) ([]byte, error) {
	return fmt.Append(nil, contents), nil
}

// siteChecker is one client's part of the site.
type siteChecker struct {
	*worker
	volume  string    // empty unless its creation was acknowledged and its deletion has not begun
	created time.Time // of volume
}

func (s *siteChecker) step(ctx context.Context, c *sdk.Client) error {
	status, _, err := backupjob.Describe(ctx, c, siteJobName, time.Now())
	if err != nil || status.Last.ID == "" {
		return err
	}
	if err := s.check(ctx, status); err != nil || s.rng.IntN(8) > 0 {
		return err
	}
	if name := s.volume; name != "" {
		s.volume = ""
		return c.Admin().DeleteVolume(ctx, name, true)
	}
	name := fmt.Sprint(backupJobName, s.value())
	if err := c.Admin().CreateVolume(ctx, name, admin.VolumeOptions{}); err != nil {
		return err
	}
	s.volume, s.created = name, time.Now()
	return s.checkChangedClones(ctx, c, name)
}

func (s *siteChecker) check(ctx context.Context, status backupjob.Status) error {
	s.checkVerification(status)
	repo := repository.Open(&s.c.backupStore, siteJobName)
	backups, err := repo.List(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(backups, func(b repository.Backup) bool { return !b.Snapshot.Created.Before(status.Last.Taken) }) {
		s.wrong("the store has neither the reported site backup %s nor a newer one", status.Last.ID)
	}
	for _, b := range backups {
		s.checkMember(b, backupJobName+":")
		s.checkMember(b, admin.FullSource(backupJobName))
		if s.volume != "" && s.created.Before(b.Snapshot.Created) {
			s.checkMember(b, s.volume+":")
		}
	}
	damage, err := repo.VerifyWithMembers(ctx, repository.VerifyOptions{})
	if len(damage) > 0 {
		s.wrong("the site backups are damaged: %v", damage)
	}
	s.c.trace.add("the store has %d site backups, and the job has %d members", len(backups), status.Members.Count)
	return err
}

// checkMember checks that a site backup has a backup of a member, or says that this backup has failed.
func (s *siteChecker) checkMember(b repository.Backup, name string) {
	if !slices.ContainsFunc(b.Members, func(m repository.Member) bool { return m.Name == name && (m.Backup != "" || m.Stale) }) {
		s.wrong("site backup %s omits %s: it has %+v", b.ID, name, b.Members)
	}
}
