package job

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
)

// The values of [Entry.KeptAs].
const (
	KeptProtected = "protected"
	KeptMonthly   = "monthly"
	KeptWeekly    = "weekly"
	KeptDaily     = "daily"
	// KeptNeeded is an expired backup that stays, usually because a later one depends on it.
	KeptNeeded = "needed"
)

// chainAgeMin keeps a job with a short retention from taking many full backups.
const chainAgeMin = 30 * daySeconds

// chainAge returns the age in seconds at which a chain ends. Only then can its space be freed, so the
// default is the job's longest retention. No backup then stays for much more than twice that time.
func (s *Settings) chainAge() int64 {
	if s.FullEvery > 0 {
		return s.FullEvery
	}
	return max(chainAgeMin, s.Keep, int64(max(s.KeepDaily, 7*s.KeepWeekly, 31*s.KeepMonthly))*daySeconds)
}

// KeepsLess reports whether the retention would delete a backup that an earlier one keeps, by age or by number.
func (s *Settings) KeepsLess(old *Settings) bool {
	return s.Keep < old.Keep || s.Keep/s.Every < old.Keep/old.Every ||
		s.KeepDaily < old.KeepDaily || s.KeepWeekly < old.KeepWeekly || s.KeepMonthly < old.KeepMonthly
}

// expired returns the IDs of the backups that are older than Keep. backups are sorted, oldest first.
//
// The newest Keep/Every backups never expire, so neither an outage nor a wrong clock deletes the history.
// Nor do the backups of another source, such as a deleted volume with the same name, or a volume of another cluster.
// A backup that is dated in the future is as old as the next newer backup.
func (s *Settings) expired(backups []repository.Backup, source string, now time.Time) map[string]bool {
	ids, newer, taken := map[string]bool{}, int64(0), now
	for _, b := range slices.Backward(backups) {
		if b.Source != source {
			continue
		}
		if !b.Snapshot.Created.After(now) {
			taken = b.Snapshot.Created
		}
		ids[b.ID] = newer >= s.Keep/s.Every && now.Unix()-taken.Unix() >= s.Keep
		newer++
	}
	return ids
}

// periodic returns the daily, weekly and monthly backups of a source: for each ID, the longest period that keeps it.
// backups are sorted, oldest first.
//
// Only periods that have a backup count, so an outage deletes no history. The present time does not
// matter, so a wrong clock costs only the periods of the backups that it has dated.
func (s *Settings) periodic(backups []repository.Backup, source string) (map[string]string, error) {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil {
		return nil, err
	}
	kept := map[string]string{}
	for _, rule := range []struct {
		name   string
		count  int
		period func(time.Time) (year, number int)
	}{
		{KeptDaily, s.KeepDaily, func(t time.Time) (int, int) { return t.Year(), t.YearDay() }},
		{KeptWeekly, s.KeepWeekly, time.Time.ISOWeek},
		{KeptMonthly, s.KeepMonthly, func(t time.Time) (int, int) { return t.Year(), int(t.Month()) }},
	} {
		seen := map[[2]int]bool{}
		for _, b := range slices.Backward(backups) {
			year, number := rule.period(b.Snapshot.Created.In(zone))
			if period := [2]int{year, number}; b.Source == source && len(seen) < rule.count && !seen[period] {
				kept[b.ID], seen[period] = rule.name, true
			}
		}
	}
	return kept, nil
}
