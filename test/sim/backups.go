package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// With the feature "backups", the leader backs up the metadata every few seconds, under all faults.
// At the end of the run all masters lose their directories, and one of those backups is restored.

const (
	withBackups    = "backups"
	backupInterval = 3 * time.Second
	backupsKept    = 100
	backupsPruned  = 5 // at most, between listing the backups and stopping the masters
)

// ask sends a request as the administrator to the master of a machine, once.
func (r *run) ask(m *Machine, req, reply wire.Message) error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	return r.admin.rpc.Call(ctx, m.addr, req, reply)
}

// askLeader repeats a request until the leader has answered it.
func (r *run) askLeader(req, reply wire.Message) error {
	return eventually(repairTimeout, func() error {
		m := r.c.Leader()
		if m == nil {
			return errors.New("there is no leader")
		}
		return r.ask(m, req, reply)
	})
}

func (r *run) startBackups() error {
	if !r.c.conf.has(withBackups) {
		return nil
	}
	return r.askLeader(&wire.SetMetadataBackup{SetInterval: true, Interval: int64(backupInterval), Keep: backupsKept}, &wire.Empty{})
}

// restoreBackup restores an old backup. Every item must keep its data, under its inode or in lost+found.
func (r *run) restoreBackup() error {
	if !r.c.conf.has(withBackups) {
		return nil
	}
	exIdleClusterOnly.count()
	before := map[*item][][]byte{}
	err := r.eachItem(func(ctx context.Context, w *worker, it *item) (err error) {
		before[it], err = w.readItem(ctx, it)
		return err
	})
	if err != nil {
		return err
	}
	backups, err := r.findableBackups()
	if err != nil || len(backups) == 0 {
		return errors.Join(errors.New("no backup of the metadata was taken"), err)
	}
	if err := r.restoreMasters(r.c.masters(), make([]*vfs.Mem, r.c.conf.Masters)); err != nil {
		return err
	}
	if err := startAndWait(r.c.machines, noticeTime); err != nil {
		return err
	}
	// Most backups are from the idle end of the run, so prefer the older ones.
	oldest := len(backups) - 1 - r.admin.rng.IntN(min(len(backups), int(faultsFor/backupInterval)))
	for i := oldest; ; i-- {
		if err = r.restoreOne(backups[i].ID); err == nil || i == 0 || !errors.Is(err, errCopiesUnusable) && !errors.Is(err, errDiskDestroyed) {
			break
		}
		exRestoreNewerBackup.count()
	}
	// The backup may have pool settings under which the cluster does not repair itself.
	if err = errors.Join(err, r.restorePool(), r.awaitRedundancy("the restore"), eventually(repairTimeout, r.mastersCurrent), r.awaitMerges()); err != nil {
		return fmt.Errorf("restore of the metadata: %w", err)
	}
	return errors.Join(r.checkRestored(before), r.scrub())
}

// findableBackups returns the backups that a restore will find, newest first. Without metadata,
// it knows only the masters' nodes and the nodes that have replicas.
func (r *run) findableBackups() (backups []ashlar.MetadataBackup, err error) {
	var status *wire.Status
	if err := eventually(repairTimeout, func() (err error) { status, err = r.status(); return err }); err != nil {
		return nil, err
	}
	known := map[string]bool{}
	for _, m := range r.c.masters() {
		known[m.name] = true
	}
	for _, d := range status.Disks {
		known[d.Node] = known[d.Node] || d.Groups > 0
	}
	var list wire.MetadataBackups
	if err := errors.Join(r.askLeader(&wire.ListMetadataBackups{}, &list), json.Unmarshal(list.JSON, &backups)); err != nil {
		return nil, err
	}
	// In a long run, the leader may prune the oldest backups after it has listed them.
	if exRestoreNewerBackup.applies(len(backups) > backupsKept-backupsPruned) {
		backups = backups[:backupsKept-backupsPruned]
	}
	return slices.DeleteFunc(backups, func(b ashlar.MetadataBackup) bool {
		return exRestoreFindableBackup.applies(!slices.ContainsFunc(b.Copies, func(c ashlar.MetadataCopy) bool { return known[c.Node] }))
	}), nil
}

// These errors are correct refusals of a backup. A newer backup must then be restorable.
var (
	errCopiesUnusable = errors.New("faults have damaged every copy of the backup")
	errDiskDestroyed  = errors.New("the backup has groups whose last replica was destroyed later")
)

func (r *run) restoreOne(id string) error {
	q := &wire.RestoreMetadata{Nonce: r.c.random(), Backup: id, Apply: true}
	for {
		var state wire.JobState
		err := r.ask(r.c.masters()[0], q, &state)
		switch {
		case err != nil && strings.Contains(err.Error(), "every copy is unusable"):
			return errors.Join(errCopiesUnusable, err)
		case err != nil && r.c.conf.has(withLoss) && strings.Contains(err.Error(), "these data disks do not respond"):
			return errors.Join(errDiskDestroyed, err)
		case err != nil && ashlar.KindOf(err) == ashlar.Unreachable: // a connection from before the restart
			time.Sleep(time.Second)
		case err != nil || len(state.Result) > 0:
			r.c.trace.add("restored backup %s: %v", id, err)
			return err
		}
	}
}

// checkRestored compares the items with their contents before the restore. Afterwards the oracle
// knows each item by the inode that has its data.
func (r *run) checkRestored(before map[*item][][]byte) error {
	var recovered []ashlar.Inode
	emptied := map[ashlar.Inode]bool{}
	for q := new(wire.ListChangedFiles); ; {
		var page wire.ChangedFiles
		if err := r.askLeader(q, &page); err != nil || len(page.Files) == 0 {
			if err != nil {
				return err
			}
			break
		}
		for _, f := range page.Files {
			if emptied[ashlar.Inode(f.Inode)] = slices.Contains(f.Changes, ashlar.ChangeDeleted); slices.Contains(f.Changes, ashlar.ChangeRecovered) {
				recovered = append(recovered, ashlar.Inode(f.Inode))
			}
		}
		q.From += uint64(len(page.Files))
	}
	return r.eachItem(func(_ context.Context, w *worker, it *item) error {
		if exRestoreIgnoresNames.applies(it.dir != 0) {
			it.dir = 0
		}
		same, err := w.hasBlocks(it.inode, it.offsets, before[it])
		if gone := errors.Is(err, ashlar.Stale); !gone && !emptied[it.inode] {
			if err == nil && !same {
				err = errors.New("it has other data")
			}
			if err != nil {
				return fmt.Errorf("%s after the restore: %w", it.name, err)
			}
			return nil
		}
		it.removed = true
		for _, ino := range recovered {
			if same, err := w.hasBlocks(ino, it.offsets, before[it]); exRestoreLostFound.applies(same) || err != nil {
				return err
			}
		}
		if same, err := w.removedSourceHas(it, before[it]); exRestoreLosesClone.applies(same) || err != nil {
			return err
		}
		if slices.ContainsFunc(before[it], func(b []byte) bool { return !bytes.Equal(b, zeros[:len(b)]) }) {
			return fmt.Errorf("the data of %s is nowhere after the restore", it.name)
		}
		exRestoreLosesZeros.count()
		return nil
	})
}

// removedSourceHas reports whether a removed file is back with the data of a clone. The disks cannot
// tell a clone that was never written from its source, once the source is removed.
func (w *worker) removedSourceHas(clone *item, blocks [][]byte) (bool, error) {
	if clone.taken == 0 {
		return false, nil
	}
	for _, source := range w.c.items {
		if !source.removed || source.dir == 0 || !slices.Equal(source.offsets, clone.offsets) {
			continue
		}
		same, err := w.hasBlocks(source.inode, clone.offsets, blocks)
		if !errors.Is(err, ashlar.Stale) && (same || err != nil) {
			w.c.trace.add("the data of %s is in %s: %v", clone.name, source.name, err)
			return same, err
		}
	}
	return false, nil
}

// hasBlocks reports whether a file has the given blocks. It counts as zeros beyond its size.
func (w *worker) hasBlocks(ino ashlar.Inode, offsets []uint64, blocks [][]byte) (bool, error) {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	ref, size, err := w.locate(ctx, &item{inode: ino, removed: true})
	for i := 0; err == nil && i < len(offsets); i++ {
		b := make([]byte, history.BlockSize)
		if offsets[i] < size {
			err = w.store.ReadAt(ctx, ref, b[:min(size-offsets[i], history.BlockSize)], offsets[i])
		}
		if err == nil && !bytes.Equal(b, blocks[i]) {
			return false, nil
		}
	}
	exRestoreIgnoresSize.applies(err == nil && size != offsets[len(offsets)-1]+history.BlockSize)
	return err == nil, err
}
