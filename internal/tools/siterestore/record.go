package siterestore

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/state"
)

const (
	siteDocument    = "backup-restore/site"
	memberDocuments = "backup-restore/member/" // followed by the member's key
)

// siteRecord fixes the backup before the first change, because the restored job adds newer backups to the store.
type siteRecord struct {
	Backup string `json:"backup"`
	// Applied has the stages of the configuration that are complete. A repetition leaves them to the administrator.
	Applied []siteconfig.Stage `json:"applied,omitempty"`
	// Pending has the services that an earlier command has left out (true), or has restored in part (false).
	// If it is set, a repetition changes no others, so that a key or user that was removed since stays removed.
	Pending map[string]bool `json:"pending,omitempty"`
}

// skips reports whether an earlier command has already made a change of the services.
func (r *siteRecord) skips(c *siteconfig.Change) bool {
	mayCreate, pending := r.Pending[c.Item()]
	return len(r.Pending) > 0 && (!pending || c.Action == siteconfig.Create && !mayCreate)
}

// notePending records the services that remain. whole and restricted are the items before and after
// [siteconfig.File.Restrict], and changes are the outcome of applying the restricted ones.
func (r *siteRecord) notePending(whole, restricted map[string]string, changes []siteconfig.Change) {
	pending := map[string]bool{}
	for item, settings := range whole {
		if mayCreate, was := r.Pending[item]; restricted[item] != settings && (was || len(r.Pending) == 0) {
			pending[item] = restricted[item] == "" && (mayCreate || !was)
		}
	}
	for _, c := range changes {
		if mayCreate, was := r.Pending[c.Item()]; c.Error != "" {
			pending[c.Item()] = c.Action != siteconfig.Update && (mayCreate || !was)
		}
	}
	r.Pending = pending
}

func (r *siteRecord) has(stage siteconfig.Stage) bool { return slices.Contains(r.Applied, stage) }

// step is how far the restore of a member has come. It is empty at the start.
type step string

const (
	// stepDamaged leaves the member's name unused. An administrator may put another copy there.
	stepDamaged step = "damaged"
	// stepSent follows the last record of a volume, and precedes the removal of the restore's journal.
	stepSent step = "sent"
	// stepWritten leaves only the buckets of a volume, or the snapshot of an image.
	stepWritten step = "written"
	stepDone    step = "done"
)

type memberRecord struct {
	Step step `json:"step,omitempty"`
	// Loss summarizes the files and objects that are missing in a written volume.
	Loss string `json:"loss,omitempty"`
}

// readRecord leaves v unchanged if the document does not exist.
func readRecord(ctx context.Context, docs ashlar.DocumentReader, name string, v any) error {
	d, err := state.Find(ctx, docs, name)
	if err != nil || d.Version == 0 {
		return err
	}
	return state.Decode(d, v)
}

func writeRecord[T any](ctx context.Context, docs ashlar.DocumentStore, name string, v T) error {
	return state.Change(ctx, docs, name, func(stored *T) { *stored = v })
}
