package job

import (
	"context"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
)

// damageMax is how many damaged backups the state lists.
const damageMax = 32

// summarize returns one damaged object of each backup, newest first.
func summarize(damage []repository.Damage) []repository.Damage {
	slices.SortStableFunc(damage, func(a, b repository.Damage) int { return strings.Compare(b.Backup, a.Backup) })
	damage = slices.CompactFunc(damage, func(a, b repository.Damage) bool { return a.Backup == b.Backup })
	return damage[:min(len(damage), damageMax)]
}

// setDamage records the summarized damage. Damage to a further backup asks for a full backup.
func (s *State) setDamage(damage []repository.Damage) {
	isNew := slices.ContainsFunc(damage, func(d repository.Damage) bool { return !s.isDamaged(d.Backup) })
	s.Damage, s.NeedsFull = damage, len(damage) > 0 && (s.NeedsFull || isNew)
}

// verify compares all objects of the job with their checksums. It needs no private key.
func (r *run) verify(ctx context.Context, _ State) error {
	repo, err := r.job.Repository(ctx, r.docs, r.store, r.Now())
	if err != nil {
		return err
	}
	damage, err := repo.Verify(ctx, repository.VerifyOptions{Progress: r.setProgress})
	if err != nil {
		return err
	}
	damage = summarize(damage)
	if len(damage) == 0 {
		// Backups skip the pruning during a verification. The next backup reports a failure of it.
		if r.prune(ctx) == nil {
			_ = r.recordHistory(ctx)
		}
	}
	r.finish = func(s *State) {
		s.setDamage(damage)
		s.Verified, s.Done.Verify = r.Now().UTC(), r.job.Requests.Verify
	}
	return nil
}

// isDamaged reports whether a backup is known to be damaged.
func (s *State) isDamaged(id string) bool {
	return slices.ContainsFunc(s.Damage, func(d repository.Damage) bool { return d.Backup == id })
}
