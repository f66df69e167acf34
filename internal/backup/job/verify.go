package job

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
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

// withoutArchived removes the objects that are only archived, and reports whether there were any.
func withoutArchived(found []repository.Damage) (damage []repository.Damage, archived bool) {
	damage = slices.DeleteFunc(slices.Clone(found), func(d repository.Damage) bool { return d.Archived })
	return damage, len(damage) < len(found)
}

// setDamage records the summarized damage. Damage to a further backup asks for a full backup.
func (s *State) setDamage(damage []repository.Damage) {
	isNew := slices.ContainsFunc(damage, func(d repository.Damage) bool { return !s.isDamaged(d.Backup) })
	s.Damage, s.NeedsFull = damage, len(damage) > 0 && (s.NeedsFull || isNew)
}

// damageWarning describes the damage in found that the state does not list yet. If there is none, it
// returns the warning of the unfinished backup, or "".
func (s *State) damageWarning(found []repository.Damage) string {
	fresh := slices.DeleteFunc(summarize(slices.Concat(s.Damage, found)), func(d repository.Damage) bool { return s.isDamaged(d.Backup) })
	if len(fresh) == 0 {
		if s.Pending != nil {
			return s.Pending.Warning
		}
		return ""
	}
	warning := ashlar.Printable(fresh[0].Error()) + "; this may affect the later backups of its chain too, so check the store"
	if len(fresh) > 1 {
		warning += fmt.Sprintf(" (%d backups are newly damaged)", len(fresh))
	}
	return warning
}

// selectPart chooses the segments of one verification: every parts-th one, and those that were damaged
// before. Each segment thus has its turn once in parts verifications. An archived segment cannot be read.
func (s *State) selectPart(parts int) func(object string, archived bool) bool {
	return func(object string, archived bool) bool {
		hash := sha256.Sum256([]byte(object))
		inPart := binary.LittleEndian.Uint64(hash[:])%uint64(parts) == uint64(s.PartsVerified)%uint64(parts)
		return !archived && (inPart || slices.ContainsFunc(s.Damage, func(d repository.Damage) bool { return d.Object == object }))
	}
}

// verify compares objects of the job with their checksums. It needs no private key. A verification that
// a user has asked for reads all parts.
func (r *run) verify(ctx context.Context, s State) error {
	parts, requested := max(r.job.VerifyParts, 1), r.job.Requests.Verify != s.Done.Verify
	if requested {
		parts = 1
	}
	repo, err := r.job.Repository(ctx, r.docs, r.store, r.Now())
	if err != nil {
		return err
	}
	inPart, skipped := s.selectPart(parts), false
	damage, err := repo.Verify(ctx, repository.VerifyOptions{Progress: r.setProgress, Select: func(object string, archived bool) bool {
		skipped = skipped || archived
		return inPart(object, archived)
	}})
	if err == nil && r.job.Site {
		err = r.verifyMembers(ctx, requested)
	}
	if err != nil {
		return err
	}
	damage, archived := withoutArchived(damage)
	damage = summarize(damage)
	if len(damage) == 0 && r.job.member == "" {
		// Backups skip the pruning during a verification. The next backup reports a failure of it.
		if r.prune(ctx) == nil {
			_ = r.recordHistory(ctx)
		}
	}
	r.finish = func(s *State) {
		s.setDamage(damage)
		s.Verified, s.Done.Verify, s.Unverified = r.Now().UTC(), r.job.Requests.Verify, skipped || archived
		if parts > 1 {
			s.PartsVerified++
		}
	}
	return nil
}

// isDamaged reports whether a backup is known to be damaged.
func (s *State) isDamaged(id string) bool {
	return slices.ContainsFunc(s.Damage, func(d repository.Damage) bool { return d.Backup == id })
}
