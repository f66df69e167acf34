package job

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

const (
	// DefaultVerifyParts is the number of days in which a new job verifies all its data. It keeps the
	// downloads of a month at half the stored size.
	DefaultVerifyParts = 60

	countMax   = 10000
	excludeMax = 256
	// excludeBytesMax keeps the policy within the size limit of a configuration record.
	excludeBytesMax = 8 << 10
)

// Policy has the settings of a job that are stored in a second configuration record.
type Policy struct {
	// Site makes the job back up the configuration and all volumes and images.
	Site bool `json:"site,omitempty"`
	// Exclude has the patterns of [stream.Exclusions].
	Exclude []string `json:"exclude,omitempty"`
	// KeepDaily, KeepWeekly and KeepMonthly keep the last backup of so many days, weeks and months that have a backup.
	KeepDaily   int `json:"keep_daily,omitempty"`
	KeepWeekly  int `json:"keep_weekly,omitempty"`
	KeepMonthly int `json:"keep_monthly,omitempty"`
	// VerifyParts makes each scheduled verification read the next of so many parts of the data. 0 reads all.
	VerifyParts int `json:"verify_parts,omitempty"`
}

// policyRecord is written in the same commit as the job's record, so watchers of the jobs notice its changes.
type policyRecord struct {
	JobID string `json:"job_id"`
	Policy
	Edit Edit `json:"edit,omitzero"`
}

func (p *Policy) counts() []int {
	return []int{p.KeepDaily, p.KeepWeekly, p.KeepMonthly, p.VerifyParts}
}

func (p *Policy) countsAreValid() bool {
	return slices.Min(p.counts()) >= 0 && slices.Max(p.counts()) <= countMax
}

func (p *Policy) checkExclusions() error {
	patterns := slices.Clone(p.Exclude)
	for i := range patterns {
		if _, path, ok := cutVolume(patterns[i]); ok && p.Site {
			patterns[i] = path
		}
	}
	_, err := stream.ParseExclusions(patterns)
	return err
}

func (j *Job) hasPolicy() bool {
	return j.Site || len(j.Exclude) > 0 || slices.Max(j.counts()) > 0 || j.edit != Edit{}
}

// cleanPolicy is the part of [Settings.clean] for the policy. It drops empty patterns.
func (s *Settings) cleanPolicy() error {
	var patterns []string
	for _, pattern := range s.Exclude {
		pattern = strings.TrimSpace(textenc.Decode(pattern))
		if rest, ok := strings.CutPrefix(pattern, s.Volume+":"); ok && !s.Site {
			pattern = "/" + strings.TrimLeft(rest, "/")
		}
		if pattern != strings.ToValidUTF8(pattern, "") {
			return cmderr.Usagef("--exclude %q is not UTF-8: write ? for each other byte", pattern)
		}
		if pattern != "" {
			patterns = append(patterns, pattern)
		}
	}
	slices.Sort(patterns)
	s.Exclude = slices.Compact(patterns)
	if s.VerifyParts == 1 {
		s.VerifyParts = 0
	}
	switch err := s.checkExclusions(); {
	case err != nil:
		return cmderr.Usagef("--exclude: %v", err)
	case len(s.Exclude) > 0 && s.Image != "":
		return cmderr.Usagef("--exclude applies only to the backup of a volume")
	case len(s.Exclude) > excludeMax || len(strings.Join(s.Exclude, "")) > excludeBytesMax:
		return cmderr.Usagef("a job can have at most %d --exclude patterns, with 8 KiB together", excludeMax)
	case !s.countsAreValid():
		return cmderr.Usagef("--keep-daily, --keep-weekly, --keep-monthly and --verify-parts must be between 0 and %d", countMax)
	case s.VerifyParts > 0 && s.VerifyEvery == 0:
		return cmderr.Usagef("--verify-parts needs an interval: add --verify-every, such as 1d")
	}
	return nil
}

// decodePolicy completes a job from its policy record, which may be absent or belong to an earlier job.
func (j *Job) decodePolicy(d ashlar.Document) error {
	var record policyRecord
	if j.policyVersion = d.Version; d.Version != 0 {
		if err := state.Decode(d, &record); err != nil {
			return err
		}
	}
	if record.JobID != j.ID {
		record = policyRecord{}
	}
	if record.checkExclusions() != nil || !record.countsAreValid() {
		return ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, errors.New("the exclusions or the retention of the backup job are invalid"))
	}
	if j.VerifyEvery == 0 { // a job's record from before 0.12.0 can disagree with its policy
		record.VerifyParts = 0
	}
	j.Policy, j.edit = record.Policy, record.Edit
	return nil
}

// put writes the records of a job by compare-and-swap.
func (j *Job) put(ctx context.Context, docs ashlar.DocumentStore) error {
	plain := *j
	plain.Policy = Policy{}
	value, err := json.Marshal(plain)
	if err != nil {
		return err
	}
	records := []ashlar.Document{{Name: jobDocuments + j.Name, Version: j.version, Value: value}}
	if j.hasPolicy() || j.policyVersion != 0 {
		if value, err = json.Marshal(policyRecord{j.ID, j.Policy, j.edit}); err != nil {
			return err
		}
		records = append(records, ashlar.Document{Name: policyDocuments + j.Name, Version: j.policyVersion, Value: value})
	}
	return docs.PutDocuments(ctx, records...)
}
