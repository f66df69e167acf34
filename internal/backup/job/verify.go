package job

import (
	"context"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
)

// damageMax is how many damaged backups the state lists.
const damageMax = 32

// verify compares all objects of the job with their checksums. It needs no private key.
func (r *run) verify(ctx context.Context, _ State) error {
	damage, err := r.repo.Verify(ctx, repository.VerifyOptions{Progress: r.setProgress})
	if err != nil {
		return err
	}
	slices.SortStableFunc(damage, func(a, b repository.Damage) int { return strings.Compare(b.Backup, a.Backup) })
	damage = slices.CompactFunc(damage, func(a, b repository.Damage) bool { return a.Backup == b.Backup })
	damage = damage[:min(len(damage), damageMax)]
	if len(damage) == 0 {
		// Backups skip the pruning during a verification. The next backup reports a failure of it.
		if r.prune(ctx) == nil {
			_ = r.recordHistory(ctx)
		}
	}
	r.finish = func(s *State) {
		isNew := slices.ContainsFunc(damage, func(d repository.Damage) bool { return !s.isDamaged(d.Backup) })
		s.NeedsFull = len(damage) > 0 && (s.NeedsFull || isNew)
		s.Damage, s.Verified, s.Done.Verify = damage, r.Now().UTC(), r.job.Requests.Verify
	}
	return nil
}

// isDamaged reports whether the last verification found damage in a backup.
func (s *State) isDamaged(id string) bool {
	return slices.ContainsFunc(s.Damage, func(d repository.Damage) bool { return d.Backup == id })
}
