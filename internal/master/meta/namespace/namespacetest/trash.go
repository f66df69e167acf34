package namespacetest

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NewTrashWorld returns a volume whose trash is on.
func NewTrashWorld(t *testing.T) *SnapshotWorld {
	w := NewSnapshotWorld(t)
	w.Must(&wire.SetTrash{Volume: "v", Retention: 1e12})
	t.Cleanup(func() {
		if problems := CheckInvariants(&w.Mem); len(problems) > 0 {
			t.Error(problems)
		}
	})
	return w
}

// Trash lists the entries of the trash at or below a path.
func (w *SnapshotWorld) Trash(path string) (all []wire.TrashEntry) {
	for m := (&wire.ListTrash{Volume: w.Volume.ID, Path: path}); ; {
		page := w.Must(m).(*wire.TrashPage)
		if all, m.Before = append(all, page.Entries...), page.Next; m.Before == 0 {
			return all
		}
	}
}

// Batch returns the request for some entries.
func (w *SnapshotWorld) Batch(entries []wire.TrashEntry) wire.TrashBatch {
	b := wire.TrashBatch{Volume: w.Volume.ID}
	for _, e := range entries[:min(len(entries), wire.TrashBatchMax)] {
		b.IDs = append(b.IDs, e.ID)
	}
	return b
}

// Restore restores entries of the trash.
func (w *SnapshotWorld) Restore(entries []wire.TrashEntry) (results []wire.TrashResult) {
	for len(results) < len(entries) {
		results = append(results, w.Must(&wire.RestoreTrash{TrashBatch: w.Batch(entries[len(results):])}).(*wire.TrashResults).Results...)
	}
	return results
}

// UseTrash restores or purges a random part of the trash.
func (w *SnapshotWorld) UseTrash(r *rand.Rand) {
	some := slices.DeleteFunc(w.Trash("/"), func(wire.TrashEntry) bool { return r.IntN(3) > 0 })
	switch r.IntN(6) {
	case 0, 1:
		w.Restore(some)
	case 2:
		w.Must(&wire.EmptyTrash{TrashBatch: w.Batch(some)})
	case 3:
		w.Purge(trash.PurgeLimits{Entries: 2, SpareOpen: r.IntN(2) == 0})
	}
}

// Purge purges one batch of entries.
func (w *SnapshotWorld) Purge(p trash.PurgeLimits) trash.Purged {
	defer w.Mem.Commit()
	done, err := trash.Purge(w.Tx, w.Env.Now, w.Volume.ID, p)
	w.Check(err)
	return done
}

// RemoveAll deletes the contents of a directory.
func (w *SnapshotWorld) RemoveAll(dir ashlar.Inode) {
	for _, e := range w.Must(&wire.Readdir{Inode: dir}).(*wire.ReaddirReply).Entries {
		if e.Type == ashlar.TypeDir {
			w.RemoveAll(e.Inode)
		}
		w.Must(&wire.Remove{Parent: dir, Name: e.Name, Dir: e.Type == ashlar.TypeDir})
	}
}

// Quotas returns the quotas of the volume.
func (w *SnapshotWorld) Quotas() (all []wire.Quota) {
	all = w.Must(&wire.GetQuotas{Inode: w.Volume.Root, All: true}).(*wire.QuotasReply).List
	for n := range all {
		all[n].ID = 0
	}
	return all
}

// TrashItems returns the items of the volume's trash.
func (w *SnapshotWorld) TrashItems() []trash.Item {
	all, err := trash.All(w.Tx)
	w.Check(err)
	items, err := all[0].Items(w.Tx, 0, 100)
	w.Check(err)
	return items
}
