package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// TrashEntry is a deleted name in the trash of a volume.
type TrashEntry struct {
	ID        uint64    `json:"id"`         // rises with each deletion in the volume
	Path      string    `json:"path"`       // in the volume
	Type      string    `json:"type"`       // "file", "directory", "symlink" or "special"
	Size      uint64    `json:"size"`       // of a file, in bytes
	Owner     uint32    `json:"owner"`      // user ID
	Deleted   time.Time `json:"deleted"`    // time of deletion
	DeletedBy uint32    `json:"deleted_by"` // user ID
	// Damaged is set if part of the file was in a placement group that was given up as lost.
	Damaged bool `json:"damaged,omitempty"`
	// Temporary is set for a lock file, a database journal, or a working file of a restore.
	Temporary bool `json:"temporary,omitempty"`
}

// TrashFilter selects entries in the trash of a volume.
type TrashFilter struct {
	// Volume is the name of the volume.
	Volume string
	// Path selects the entries at or below a path. Empty selects the whole volume. In a bucket,
	// "//", "." and ".." are part of an object's key and have no special meaning.
	Path string
	// Since and Until bound the time of deletion. A zero time is no bound.
	Since, Until time.Time
	// ID, unless 0, selects one of the entries at Path. A directory is restored or deleted with its contents.
	ID uint64
}

// path returns Path with a leading slash.
func (f *TrashFilter) path() string { return "/" + strings.TrimPrefix(f.Path, "/") }

// request returns the request for the first page of the filter's entries.
func (f *TrashFilter) request(id ashlar.VolumeID) wire.ListTrash {
	m := wire.ListTrash{Volume: id, Path: f.path()}
	if !f.Since.IsZero() {
		m.Since = f.Since.UnixNano()
	}
	if !f.Until.IsZero() {
		m.Until = f.Until.UnixNano()
	}
	return m
}

// isAt reports whether an entry has the filter's own path, with or without a trailing slash.
func (f *TrashFilter) isAt(e *wire.Removal) bool {
	return e.Path == f.path() || e.Path+"/" == f.path()
}

// String returns VOLUME:/PATH.
func (f TrashFilter) String() string { return f.Volume + ":" + f.path() }

// resolveTrashFilter returns the ID of a filter's volume, and cleans the filter's path. It leaves the path
// of an S3 object as it is: the keys a//b and ../b name other objects than a/b and b.
func (c *Conn) resolveTrashFilter(ctx context.Context, f *TrashFilter) (ashlar.VolumeID, error) {
	v, err := c.Volume(ctx, f.Volume)
	if err != nil {
		return 0, err
	}
	id, clean := ashlar.VolumeID(v.ID), path.Clean(f.path())
	if f.path() == clean || f.path() == clean+"/" && clean != "/" {
		return id, nil
	}
	buckets, err := c.Buckets(ctx)
	if err != nil || slices.ContainsFunc(buckets, func(b BucketInfo) bool {
		return b.Volume == f.Volume && strings.HasPrefix(f.path(), strings.TrimSuffix(b.Path, "/")+"/")
	}) {
		return id, err
	}
	for _, err := range c.trashEntries(ctx, id, TrashFilter{Path: f.Path}) { // an object of a removed bucket
		return id, err
	}
	f.Path = clean
	return id, nil
}

// TrashProgress receives the number of entries that a job has handled so far.
type TrashProgress func(done, total uint64)

// RestoreOptions are the options of [Conn.RestoreTrash].
type RestoreOptions struct {
	// To, if set, is a free path in the same volume. The newest entry at the filter's path is
	// restored there, a directory together with its deleted contents.
	To string
	// All also restores the entries that were deleted before their directory, and old journals and lock files.
	All bool
	// Progress may be nil.
	Progress TrashProgress
}

// TrashRestore is the result of [Conn.RestoreTrash].
type TrashRestore struct {
	Restored uint64 `json:"restored"` // entries that have their names back
	// Skipped counts the entries that stay in the trash because their path is in use, or because their
	// directory was recreated and now admits more users.
	Skipped      uint64   `json:"skipped"`
	SkippedPaths []string `json:"skipped_paths,omitempty"` // the first ten of them
	// Earlier counts the entries that stay in the trash because they were deleted or replaced earlier than the
	// restored ones. They do not make the restore incomplete.
	Earlier      uint64   `json:"earlier"`
	EarlierPaths []string `json:"earlier_paths,omitempty"` // the first ten of them
	// Journals counts the SQLite journals among the earlier entries. Restoring one would undo changes of its database.
	Journals uint64 `json:"journals,omitempty"`
	// Purged counts the entries that were deleted permanently while the restore was running.
	Purged uint64 `json:"purged"`
	// Missing is a lower bound for the selected entries that had been purged before the restore began.
	Missing uint64 `json:"missing"`
	// Damaged counts the restored files that have lost data.
	Damaged uint64 `json:"damaged"`
}

// pathsShown is the length of the lists in a TrashRestore.
const pathsShown = 10

// trashDo sends an operation on the trash. A read needs a session too, because it may recall leases.
func (c *Conn) trashDo(ctx context.Context, req, reply wire.Message) error {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	return c.wire().WithSession(ctx, func(s *masterconn.Conn) error { return s.Do(ctx, ashlar.Cred{Checked: true}, req, reply) })
}

// SetTrashRetention sets how long a volume keeps deleted files. 0 turns its trash off. The masters
// permanently delete the entries that are older than the new retention.
func (c *Conn) SetTrashRetention(ctx context.Context, volume string, retention time.Duration) error {
	return c.trashDo(ctx, &wire.SetTrash{Volume: volume, Retention: int64(retention)}, &wire.Empty{})
}

// trashEntries yields the selected entries, newest first.
func (c *Conn) trashEntries(ctx context.Context, id ashlar.VolumeID, f TrashFilter) iter.Seq2[*wire.Removal, error] {
	return func(yield func(*wire.Removal, error) bool) {
		for m := f.request(id); ; {
			var page wire.RemovalPage
			if err := c.trashDo(ctx, &wire.ListRemovals{ListTrash: m}, &page); err != nil {
				yield(nil, err)
				return
			}
			for n := range page.Entries {
				// The leader ignores a trailing slash, so it also lists the key a/ for the key a//.
				if strings.HasSuffix(m.Path, "//") && !strings.HasPrefix(page.Entries[n].Path, m.Path) {
					continue
				}
				if !yield(&page.Entries[n], nil) {
					return
				}
			}
			if m.Before = page.Next; m.Before == 0 {
				return
			}
		}
	}
}

// Trash lists entries in the trash of a volume, newest first. A limit of 0 lists all of them.
func (c *Conn) Trash(ctx context.Context, f TrashFilter, limit int) ([]TrashEntry, error) {
	volume, err := c.resolveTrashFilter(ctx, &f)
	if err != nil {
		return nil, err
	}
	list := []TrashEntry{}
	for e, err := range c.trashEntries(ctx, volume, f) {
		if err != nil {
			return nil, err
		}
		if f.ID != 0 && (e.ID != f.ID || !f.isAt(e)) {
			continue
		}
		list = append(list, TrashEntry{
			ID: e.ID, Path: e.Path, Type: typeWord(e.Type), Size: e.Size, Owner: e.Owner, Deleted: time.Unix(0, e.Deleted).UTC(),
			DeletedBy: e.DeletedBy, Damaged: e.Damaged, Temporary: isTemporary(e),
		})
		if len(list) == limit {
			break
		}
	}
	return list, nil
}

func typeWord(t ashlar.FileType) string {
	switch t {
	case ashlar.TypeFile:
		return "file"
	case ashlar.TypeDir:
		return "directory"
	case ashlar.TypeSymlink:
		return "symlink"
	}
	return "special"
}

// trashJob is a list of entries to restore or delete.
type trashJob struct {
	volume  ashlar.VolumeID
	subject string // for the event log
	entries []*wire.Removal
}

// selectTrash resolves a filter and lists its entries.
func (c *Conn) selectTrash(ctx context.Context, f *TrashFilter) (*trashJob, error) {
	volume, err := c.resolveTrashFilter(ctx, f)
	if err != nil {
		return nil, err
	}
	job := &trashJob{volume: volume, subject: f.String()}
	for e, err := range c.trashEntries(ctx, job.volume, *f) {
		if err != nil {
			return nil, err
		}
		job.entries = append(job.entries, e)
	}
	if f.ID != 0 {
		job.entries = newestTree(job.entries, *f)
	}
	return job, nil
}

// runTrashJob sends the entries of a job in batches, and passes each result to handle.
func (c *Conn) runTrashJob(ctx context.Context, job *trashJob, request func(wire.TrashBatch) wire.Message,
	handle func(*wire.Removal, wire.TrashResult), progress TrashProgress) error {
	total := uint64(len(job.entries))
	for left := job.entries; len(left) > 0; {
		batch := wire.TrashBatch{Volume: job.volume}
		if len(left) == len(job.entries) {
			batch.Path, batch.Total = job.subject, total
		}
		for _, e := range left[:min(len(left), wire.TrashBatchMax)] {
			batch.IDs = append(batch.IDs, e.ID)
		}
		var reply wire.TrashResults
		if err := c.trashDo(ctx, request(batch), &reply); err != nil {
			return err
		}
		if len(reply.Results) == 0 || len(reply.Results) > len(batch.IDs) {
			return ashlar.E("change trash", ashlar.IO, job.subject, errors.New("the leader's reply does not match the request"))
		}
		for n, result := range reply.Results {
			handle(left[n], result)
		}
		if left = left[len(reply.Results):]; progress != nil {
			progress(total-uint64(len(left)), total)
		}
	}
	return nil
}

// RestoreTrash restores the selected entries, and the deleted directories above them. A deleted directory
// returns as it was when it was deleted, and of several entries for one path the newest returns. It never
// replaces a file. Each batch of entries is restored atomically, so a second call continues an interrupted restore.
// After a complete restore, it restores nothing more.
//
// It fails with [ashlar.NotExist] if no entry matches. An incomplete restore returns its result and an error:
// [ashlar.IO] if entries were purged or have lost data, and otherwise [ashlar.Exist] if paths were in use.
func (c *Conn) RestoreTrash(ctx context.Context, f TrashFilter, o RestoreOptions) (done TrashRestore, err error) {
	job, err := c.selectTrash(ctx, &f)
	if err != nil {
		return done, err
	}
	if o.To != "" && len(job.entries) > 0 {
		if job.entries = newestTree(job.entries, f); len(job.entries) == 0 {
			err := ashlar.E("restore", ashlar.NotExist, f.String(), errors.New("only entries below this directory match, so the directory cannot be restored under a new path"))
			return done, cmderr.Hintf(err, "omit --to to restore the entries in place, or restore each with its own --to; `ashlar trash list %s` lists them", f)
		}
	}
	if len(job.entries) == 0 {
		err := ashlar.E("restore", ashlar.NotExist, f.String(), errors.New("the trash has no matching entry"))
		return done, cmderr.Hintf(err, "`ashlar trash list %s` lists the trash of the volume", f.Volume)
	}
	var top *wire.Removal
	if o.To != "" || f.ID != 0 {
		top = job.entries[0]
	}
	slices.SortFunc(job.entries, func(a, b *wire.Removal) int { return cmp.Compare(b.ID, a.ID) })
	plan := planRestore(job.entries, f.isAt, top, o.All)
	if done.Missing, err = c.countMissing(ctx, job.volume, f, plan, top != nil); err != nil {
		return done, err
	}
	marks := &trashJob{volume: job.volume, subject: job.subject, entries: plan.toMark()}
	if err := c.runTrashJob(ctx, marks, func(b wire.TrashBatch) wire.Message { return &wire.LeaveInTrash{TrashBatch: b} },
		func(*wire.Removal, wire.TrashResult) {}, nil); err != nil {
		return done, err
	}
	if o.To != "" { // the entries that stay in the trash follow their directory
		from, to := top.Path, path.Clean("/"+o.To)
		for _, e := range job.entries {
			e.Path = to + strings.TrimPrefix(e.Path, from)
		}
	}
	job.entries = plan.restore
	err = c.runTrashJob(ctx, job, func(b wire.TrashBatch) wire.Message {
		m := &wire.RestoreTrash{TrashBatch: b}
		if b.Total > 0 {
			m.To = o.To
		}
		return m
	}, func(e *wire.Removal, result wire.TrashResult) {
		asked := e == plan.restore[0] && f.isAt(e)
		done.add(e, result, plan.outdated[e.ID] && !asked)
	}, o.Progress)
	for _, e := range plan.earlier {
		done.addEarlier(e)
	}
	return done, cmp.Or(err, done.failure(f))
}

// countMissing counts the purged entries that a plan would have restored. With oneTree, it counts only
// those below the plan's own directories.
func (c *Conn) countMissing(ctx context.Context, volume ashlar.VolumeID, f TrashFilter, plan restorePlan, oneTree bool) (missing uint64, err error) {
	var gaps wire.TrashGaps
	if err := c.trashDo(ctx, &wire.ListTrashGaps{ListTrash: f.request(volume)}, &gaps); err != nil {
		return 0, err
	}
	restored := map[ashlar.Inode]bool{}
	for _, e := range plan.earlier {
		restored[e.Inode] = false
	}
	for _, e := range plan.restore {
		restored[e.Inode] = true
	}
	for _, g := range gaps.List {
		if wanted, listed := restored[g.Dir]; wanted || !listed && !oneTree {
			missing += g.Entries
		}
	}
	return missing, nil
}

func (r *TrashRestore) add(e *wire.Removal, result wire.TrashResult, outdated bool) {
	switch {
	case result == wire.TrashDone:
		if r.Restored++; e.Damaged {
			r.Damaged++
		}
	case result == wire.TrashTaken && outdated:
		r.addEarlier(e)
	case result == wire.TrashTaken:
		if r.Skipped++; len(r.SkippedPaths) < pathsShown {
			r.SkippedPaths = append(r.SkippedPaths, e.Path)
		}
	case result == wire.TrashMissing && e.Type != ashlar.TypeDir: // a directory may have been restored for an entry below it
		r.Purged++
	}
}

func (r *TrashRestore) addEarlier(e *wire.Removal) {
	if isJournal(e) {
		r.Journals++
	}
	if r.Earlier++; len(r.EarlierPaths) < pathsShown && !slices.Contains(r.EarlierPaths, e.Path) {
		r.EarlierPaths = append(r.EarlierPaths, e.Path)
	}
}

// failure returns the error of a restore that is incomplete, or nil.
func (r *TrashRestore) failure(f TrashFilter) error {
	fail := func(kind ashlar.Kind, hint, format string, args ...any) error {
		return cmderr.Hintf(ashlar.E("restore", kind, f.String(), fmt.Errorf(format, args...)), "%s", hint)
	}
	const elsewhere = "restore the missing data from a snapshot or a backup; "
	switch {
	case r.Purged+r.Missing > 0:
		return fail(ashlar.IO, elsewhere+"`ashlar events --kind trash` shows early purges",
			"the restore is incomplete: the trash had already purged at least %d of the entries", r.Purged+r.Missing)
	case r.Damaged > 0:
		return fail(ashlar.IO, elsewhere+"`ashlar lost history` shows the loss",
			"the restore is incomplete: %d of the restored files had data in a placement group that was given up", r.Damaged)
	case r.Skipped > 0:
		return fail(ashlar.Exist, "a restore never overwrites; rename the current files and run the command again, or give a free name with --to",
			"the restore is incomplete: %d of the entries stay in the trash and will expire, because a newer file or directory is in their way", r.Skipped)
	case r.Restored == 0 && r.Earlier > 0:
		return fail(ashlar.Exist, "to restore them too, add --all, or restore an entry by its own path",
			"nothing was restored: the trash has only temporary files, and files that were deleted or replaced earlier")
	}
	return nil
}

// newestTree returns the newest entry with the path and ID of a filter, followed by the entries that were below that very directory.
func newestTree(entries []*wire.Removal, f TrashFilter) []*wire.Removal {
	first := slices.IndexFunc(entries, func(e *wire.Removal) bool { return f.isAt(e) && (f.ID == 0 || e.ID == f.ID) })
	if first < 0 {
		return nil
	}
	return treeOf(entries[first], childrenOf(entries))
}

// selectForDeletion is selectTrash for a path that needs no cleaning. Any other path could be the key of an
// object that has left the trash, and its cleaned form would select other files.
func (c *Conn) selectForDeletion(ctx context.Context, f TrashFilter) (*trashJob, error) {
	given := f
	job, err := c.selectTrash(ctx, &f)
	if err == nil && f.ID == 0 && f.Path != given.Path && f.Path != "/"+strings.Trim(given.Path, "/") {
		err = ashlar.E("empty trash", ashlar.NotExist, given.String(), errors.New("the trash has no entry with exactly this path"))
		return nil, cmderr.Hintf(err, "if you mean %s, give that path", f)
	}
	return job, err
}

// EmptyTrash permanently deletes the selected entries, and returns their number. progress may be nil.
func (c *Conn) EmptyTrash(ctx context.Context, f TrashFilter, progress TrashProgress) (uint64, error) {
	job, err := c.selectForDeletion(ctx, f)
	if err != nil {
		return 0, err
	}
	return c.emptyTrash(ctx, job, progress)
}

// EmptyTrashAndLinks is [Conn.EmptyTrash]. It also returns the paths of the entries outside the filter
// that were deleted too. If all hard links of a file are in the trash, they end with the link that was deleted last.
func (c *Conn) EmptyTrashAndLinks(ctx context.Context, f TrashFilter, progress TrashProgress) (deleted uint64, links []string, err error) {
	job, err := c.selectForDeletion(ctx, f)
	if err != nil {
		return 0, nil, err
	}
	others, err := c.olderLinks(ctx, job)
	if err != nil {
		return 0, nil, err
	}
	if deleted, err = c.emptyTrash(ctx, job, progress); err != nil || len(others) == 0 {
		return deleted, nil, err
	}
	for e, err := range c.trashEntries(ctx, job.volume, TrashFilter{}) { // the links of a file that still has a name remain
		if err != nil {
			return deleted, nil, err
		}
		delete(others, e.ID)
	}
	return deleted, slices.Sorted(maps.Values(others)), nil
}

// olderLinks returns the paths, by ID, of the entries outside a job whose file has a newer entry in the job.
func (c *Conn) olderLinks(ctx context.Context, job *trashJob) (map[uint64]string, error) {
	selected, newest, links := map[uint64]bool{}, map[ashlar.Inode]uint64{}, map[uint64]string{}
	for _, e := range job.entries {
		selected[e.ID], newest[e.Inode] = true, max(newest[e.Inode], e.ID)
	}
	for e, err := range c.trashEntries(ctx, job.volume, TrashFilter{}) {
		if err != nil {
			return nil, err
		}
		if e.ID < newest[e.Inode] && !selected[e.ID] {
			links[e.ID] = e.Path
		}
	}
	return links, nil
}

func (c *Conn) emptyTrash(ctx context.Context, job *trashJob, progress TrashProgress) (deleted uint64, err error) {
	slices.Reverse(job.entries) // oldest first, so that an interruption leaves no file without its directory
	err = c.runTrashJob(ctx, job, func(b wire.TrashBatch) wire.Message { return &wire.EmptyTrash{TrashBatch: b} },
		func(_ *wire.Removal, result wire.TrashResult) {
			if result == wire.TrashDone {
				deleted++
			}
		}, progress)
	return deleted, err
}
