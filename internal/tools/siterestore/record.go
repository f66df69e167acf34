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
	// bucketDocuments, followed by a name, has the ID of a bucket that the configuration has created, because
	// the restored data lacked its settings.
	bucketDocuments = "backup-restore/bucket/"
)

// siteRecord fixes the backup before the first change, because the restored job adds newer backups to the store.
type siteRecord struct {
	Backup string `json:"backup"`
	// Applied has the stages of the configuration that are complete. A repetition leaves them to the administrator.
	Applied []siteconfig.Stage `json:"applied,omitempty"`
	// Pending has the services that an earlier command has left out (true), or has restored in part (false).
	// Up to Reached, a repetition changes no others, so that a key or user that was removed since stays removed.
	Pending map[string]bool `json:"pending,omitempty"`
	// Reached is the last item of the configuration that a command has handled. Release 0.12.0 omits it, and
	// sets Pending only after the last item.
	Reached string `json:"reached,omitempty"`
}

func (r *siteRecord) has(stage siteconfig.Stage) bool { return slices.Contains(r.Applied, stage) }

func (r *siteRecord) hasBegunServices() bool {
	return r.Reached != "" || len(r.Pending) > 0 || r.has(siteconfig.Services)
}

// step is how far the restore of a member has come. It is empty at the start.
type step string

const (
	// stepDamaged leaves the member's name unused. An administrator may put another copy there.
	stepDamaged step = "damaged"
	// stepSent follows the list of a volume's lost files, and precedes the removal of the restore's journal.
	stepSent step = "sent"
	// stepWritten leaves only the buckets of a volume, or the snapshot of an image.
	stepWritten step = "written"
	stepDone    step = "done"
)

type memberRecord struct {
	Step step `json:"step,omitempty"`
	// Loss summarizes the files and objects that are missing in a written volume.
	Loss string `json:"loss,omitempty"`
	// LostParts is the number of parts that the list of lost files had at first. Earlier commands may omit it.
	LostParts int `json:"lost_parts,omitempty"`
}

// readRecord leaves v unchanged if the record does not exist.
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
