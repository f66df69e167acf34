package job

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/state"
)

// A site job backs up each volume and image as a member: a job that exists only in memory, and that has
// its own state, history and repository. The members share the site job's settings and locks.

// The prefixes of a member's records. The rest of a name is JOB/KEY.
const (
	memberStateDocuments   = "backup-member-state/"
	memberHistoryDocuments = "backup-member-history/"
)

// stallMax is how long a member may make no progress before the next member gets its turn. Reads wait
// indefinitely for a pool that is unavailable. That affects many members, so the later ones get stallAgainMax.
const (
	stallMax      = time.Hour
	stallAgainMax = 5 * time.Minute
)

var errStalled = errors.New("the backup makes no progress; check `ashlar status`")

// MemberTotals sums up the members of a site job.
type MemberTotals struct {
	Count int `json:"count"`
	// The other fields are as in [State].
	Stored     uint64              `json:"stored_bytes"`
	Damage     []repository.Damage `json:"damage,omitempty"`
	NeedsFull  bool                `json:"needs_full,omitempty"`
	Archived   string              `json:"archived_backup,omitempty"`
	Unverified bool                `json:"unverified,omitempty"`
}

// withMembers returns the state as users see it.
func (s State) withMembers() State {
	s.Stored += s.Members.Stored
	s.Damage = slices.Concat(s.Members.Damage, s.Damage)
	s.NeedsFull, s.Archived = s.NeedsFull || s.Members.NeedsFull, cmp.Or(s.Archived, s.Members.Archived)
	s.Unverified = s.Unverified || s.Members.Unverified
	return s
}

func (j *Job) stateName() string {
	if j.member != "" {
		return memberStateDocuments + j.Name + "/" + j.member
	}
	return stateDocuments + j.Name
}

func (j *Job) historyName() string {
	if j.member != "" {
		return memberHistoryDocuments + j.Name + "/" + j.member
	}
	return historyDocuments + j.Name
}

func (j *Job) openRepository(in store.Store) *repository.Repository {
	repo := repository.Open(in, j.Name)
	if j.member != "" {
		return repo.Member(j.member)
	}
	return repo
}

// memberJob returns the job of a member. Only a backup needs the names in src.
func (j *Job) memberJob(src Source) *Job {
	m := *j
	m.Site, m.member, m.Volume, m.Image, m.Exclude = false, src.key, src.Volume, src.Image, patternsOf(j.Exclude, src.Volume)
	return &m
}

// patternsOf returns the patterns of a site job that apply to a volume.
func patternsOf(all []string, volume string) (patterns []string) {
	for _, pattern := range all {
		if only, path, ok := cutVolume(pattern); !ok {
			patterns = append(patterns, pattern)
		} else if only == volume {
			patterns = append(patterns, path)
		}
	}
	return patterns
}

// cutVolume splits a pattern of the form VOLUME:/PATH.
func cutVolume(pattern string) (volume, path string, ok bool) {
	volume, path, ok = strings.Cut(pattern, ":/")
	return volume, "/" + path, ok && !strings.Contains(volume, "/")
}

func (r *run) memberRun(src Source) *run {
	m := &run{Worker: r.Worker, task: r.task, job: r.job.memberJob(src), docs: r.docs, store: r.store, view: r.view, finish: func(*State) {}}
	m.repo, m.onProgress = m.job.openRepository(r.view), func(repository.Progress) {}
	return m
}

// memberStates returns the states of all members that the job has begun, including deleted ones, in the order of their keys.
func (r *run) memberStates(ctx context.Context) (keys []string, states map[string]State, err error) {
	prefix := memberStateDocuments + r.job.Name + "/"
	docs, _, err := r.docs.Documents(ctx, prefix)
	states = map[string]State{}
	for _, d := range docs {
		key := strings.TrimPrefix(d.Name, prefix)
		keys, states[key] = append(keys, key), stateOf(r.job, d)
	}
	return keys, states, err
}

// continueProgress adds a member's progress to the earlier members' total.
func (r *run) continueProgress() func(repository.Progress) {
	before := *r.progress.Load()
	return func(p repository.Progress) {
		r.setProgress(repository.Progress{Files: before.Files + p.Files, Bytes: before.Bytes + p.Bytes, Stored: before.Stored + p.Stored})
	}
}

// backupMember takes the backups that are due for a member. It gives up after a time without progress.
func (r *run) backupMember(ctx context.Context, src Source, limit time.Duration) error {
	if b := r.job.Bandwidth; b > 0 {
		limit += time.Duration(512<<20/b) * time.Second // for the segments that are being uploaded
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(limit, func() { cancel(errStalled) })
	defer watchdog.Stop()
	m, show := r.memberRun(src), r.continueProgress()
	m.onProgress = func(p repository.Progress) {
		watchdog.Reset(limit)
		show(p)
	}
	for first := true; ; first = false { // an unfinished backup may precede the one that is due
		s, err := readState(ctx, m.docs, m.job)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		switch resumes := s.Pending != nil; {
		case m.job.backupDue(&s, r.Now()):
			if m.job.Requests.Prepare != s.Done.Prepare {
				err = m.prepareStore(ctx)
			}
			if err == nil {
				err = m.backup(ctx, s)
			}
			first = first && resumes
		case s.Cleanup != "":
			first, err = false, m.retryCleanup(ctx, &s)
		default:
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err = errors.Join(err, m.update(ctx, m.finish)); err != nil || !first {
			return err
		}
		m.finish = func(*State) {}
	}
}

// verifyMembers verifies the backups of all members. all says that a user has asked for that.
func (r *run) verifyMembers(ctx context.Context, all bool) error {
	keys, states, err := r.memberStates(ctx)
	if err != nil {
		return err
	}
	var first error
	for _, key := range keys {
		m, s := r.memberRun(Source{key: key}), states[key]
		m.onProgress, m.job.Requests.Verify = r.continueProgress(), s.Done.Verify
		if all {
			m.job.Requests.Verify++
		}
		err := m.verify(ctx, s)
		if err == nil {
			err = m.update(ctx, m.finish)
		}
		if err != nil && (ctx.Err() != nil || r.checkStore(ctx) != nil) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(first, r.recordMemberTotals(ctx))
}

// adoptMembers records the deleted volumes and images that an earlier job with the same name and store has
// backed up, so that their backups expire. The proof is a site backup of this cluster that names them. It
// must therefore run before that site backup is pruned.
func (r *run) adoptMembers(ctx context.Context, siteBackups []repository.Backup) error {
	_, states, err := r.memberStates(ctx)
	if err != nil {
		return err
	}
	existing, err := r.existingMembers(ctx)
	if err != nil {
		return err
	}
	for _, b := range siteBackups {
		for _, member := range b.Members {
			if _, known := states[member.Key]; known || existing[member.Key] || b.Source != SiteIdentity(r.Client) {
				continue
			}
			states[member.Key] = State{}
			if err := r.memberRun(Source{key: member.Key}).adopt(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// adopt creates the state and the history of a member from its backups in the store.
func (r *run) adopt(ctx context.Context) error {
	backups, err := r.repo.List(ctx)
	if err != nil || len(backups) == 0 {
		return err
	}
	last := backups[len(backups)-1]
	if err := r.update(ctx, func(s *State) { s.Last, s.SourceID = entryOf(last), last.Source }); err != nil {
		return err
	}
	return r.recordHistory(ctx)
}

// pruneMembers deletes the members' backups that the remaining site backups do not need.
func (r *run) pruneMembers(ctx context.Context) error {
	site, err := readState(ctx, r.docs, r.job)
	if err != nil {
		return err
	}
	keys, states, err := r.memberStates(ctx)
	if err != nil {
		return err
	}
	existing, err := r.existingMembers(ctx) // after the states, so that a new member does not look deleted
	if err != nil {
		return err
	}
	refs, err := r.repo.References(ctx, site.Incomplete)
	if err != nil {
		return err
	}
	var first error
	for _, key := range keys {
		m, s := r.memberRun(Source{key: key}), states[key]
		deleted, empty, err := m.repo.PruneMember(ctx, repository.MemberPruneOptions{
			Deletions: m.deletions(ctx, &s), Key: key, References: refs,
			Gone: !existing[key] && r.Now().Unix()-s.Last.Taken.Unix() >= r.job.Keep,
		})
		if empty {
			err = deleteDocuments(ctx, r.docs, m.job.stateName(), m.job.historyName())
		} else if deleted > 0 {
			err = cmp.Or(err, m.recordHistory(ctx))
		}
		if err != nil && (ctx.Err() != nil || r.checkStore(ctx) != nil) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(first, r.recordMemberTotals(ctx))
}

// existingMembers returns the keys of the cluster's volumes and images.
func (r *run) existingMembers(ctx context.Context) (map[string]bool, error) {
	sources, err := r.members(ctx)
	keys := map[string]bool{}
	for _, src := range sources {
		keys[src.key] = true
	}
	return keys, err
}

func (r *run) recordMemberTotals(ctx context.Context) error {
	keys, states, err := r.memberStates(ctx)
	if err != nil {
		return err
	}
	existing, err := r.existingMembers(ctx)
	if err != nil {
		return err
	}
	var t MemberTotals
	for _, key := range keys {
		s := states[key]
		t.Stored, t.Damage, t.Unverified = t.Stored+s.Stored, append(t.Damage, s.Damage...), t.Unverified || s.Unverified
		if existing[key] { // no full backup can replace the backups of a deleted member
			t.Count, t.NeedsFull, t.Archived = t.Count+1, t.NeedsFull || s.NeedsFull, cmp.Or(t.Archived, s.Archived)
		}
	}
	t.Damage = summarize(t.Damage)
	return r.update(ctx, func(s *State) { s.Members = t })
}

// deleteDocuments deletes the named records in one commit. It ignores missing records.
func deleteDocuments(ctx context.Context, docs ashlar.DocumentStore, names ...string) error {
	var deletions []ashlar.Document
	for _, name := range names {
		d, err := state.Find(ctx, docs, name)
		if err != nil {
			return err
		}
		if d.Version != 0 {
			deletions = append(deletions, ashlar.Document{Name: d.Name, Version: d.Version})
		}
	}
	if len(deletions) == 0 {
		return nil
	}
	return docs.PutDocuments(ctx, deletions...)
}
