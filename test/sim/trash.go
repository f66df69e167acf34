package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// The volume of all workloads has a trash with a short retention and few entries, so their deleted files
// pass through it and are purged. The clients also delete and restore the entries of one tree. A restored
// file must be the inode that was deleted.

const (
	withTrash      = "trash"
	trashRetention = 8 * time.Second
	trashEntries   = 24
	trashPause     = time.Second
)

// trash returns the masters' settings for the trash.
func (conf *Config) trash() trash.Config {
	if !conf.has(withTrash) {
		return trash.Config{Retention: -1}
	}
	return trash.Config{Retention: trashRetention, Entries: trashEntries, Headroom: 1}
}

func (r *run) makeTrashTree(ctx context.Context) error {
	_, err := r.makeDir(ctx, r.c.volume.Root, withTrash)
	return err
}

// deleteAndRestore creates a directory with a file, deletes both, and restores the file. Other clients and
// the leader use the same trash meanwhile.
func (w *worker) deleteAndRestore() {
	w.linger(trashPause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	var err error
	do := func(m, reply wire.Message) bool {
		if err == nil {
			err = w.conn.Do(ctx, ashlar.Cred{Checked: true}, m, reply)
			tolerate(err)
		}
		return err == nil
	}
	name := fmt.Sprintf("%d-%x", w.id, w.rng.Uint64())
	defer func() { w.c.trace.add("client %d deletes and restores %s: %v", w.id, name, err) }()
	var top, dir, file, back wire.Entry
	var page wire.RemovalPage
	deleter := uint32(w.id) + 1
	var reply wire.TrashResults
	do(&wire.Lookup{Parent: w.c.volume.Root, Name: withTrash}, &top)
	do(&wire.Make{Parent: top.Attr.Inode, Name: name, Type: ashlar.TypeDir, Mode: 0o750}, &dir)
	do(&wire.Make{Parent: dir.Attr.Inode, Name: "file", Type: ashlar.TypeFile, Mode: 0o640}, &file)
	do(&wire.Remove{Parent: dir.Attr.Inode, Name: "file", Deleter: deleter}, &wire.Entry{})
	do(&wire.Remove{Parent: top.Attr.Inode, Name: name, Dir: true}, &wire.Entry{})
	list := &wire.ListRemovals{ListTrash: wire.ListTrash{Volume: w.c.volume.ID, Path: "/" + withTrash + "/" + name + "/file"}}
	for do(list, &page) && len(page.Entries) == 0 && page.Next != 0 {
		list.Before = page.Next
	}
	if err != nil || exTrashEntryMissing.applies(len(page.Entries) == 0) { // the trash has given way
		return
	}
	if e := page.Entries[0]; e.Deleter != deleter || e.Replaced || e.Siblings != 0 || !e.ParentDeleted {
		w.wrong("%s/file was removed by deleter %d before its directory, but has the entry %+v", name, deleter, e)
	}
	batch := wire.TrashBatch{Volume: list.Volume, IDs: []uint64{page.Entries[0].ID}}
	do(&wire.LeaveInTrash{TrashBatch: batch}, &reply) // a marked entry must still return whole
	if !do(&wire.RestoreTrash{TrashBatch: batch}, &reply) || exTrashEntryMissing.applies(reply.Results[0] != wire.TrashDone) {
		return
	}
	if do(&wire.Lookup{Parent: dir.Attr.Inode, Name: "file"}, &back) {
		a, b := &file.Attr, &back.Attr
		if a.Inode != b.Inode || a.Mode != b.Mode || a.Mtime != b.Mtime || a.Flags != b.Flags || b.Nlink != 1 {
			w.wrong("%s/file was deleted as %+v, and restored as %+v", name, a, b)
		}
	}
	do(&wire.Remove{Parent: dir.Attr.Inode, Name: "file"}, &wire.Entry{})
	do(&wire.Remove{Parent: top.Attr.Inode, Name: name, Dir: true}, &wire.Entry{})
}

// endTrash turns the trash off, and checks that its totals return to zero.
func (r *run) endTrash() error {
	if !r.c.conf.has(withTrash) {
		return nil
	}
	if err := r.administer(&wire.SetTrash{Volume: volumeName}); err != nil {
		return fmt.Errorf("turn the trash off: %w", err)
	}
	return eventually(repairTimeout, func() error {
		st, err := r.status()
		if err != nil {
			return err
		}
		for _, v := range st.Volumes {
			if v.Name == volumeName && v.Trash != (report.TrashStatus{}) {
				err = errors.Join(err, fmt.Errorf("the trash is off, but is not empty: %+v", v.Trash))
			}
		}
		return err
	})
}
