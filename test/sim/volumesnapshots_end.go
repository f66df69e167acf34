package sim

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (conf *Config) takesVolumeSnapshots() bool {
	return conf.has(withVolumeSnapshots) || conf.has(withRollbacks)
}

// makeCountersDir makes the directory that every snapshot of the shared volume has.
func (r *run) makeCountersDir(ctx context.Context) (err error) {
	r.c.snapshots.countersDir, err = r.makeDir(ctx, r.c.volume.Root, countersDir)
	return err
}

// endVolumeSnapshots rereads all snapshots in a new session after the last fault, judges their counters,
// and deletes them unless a metadata restore follows.
func (r *run) endVolumeSnapshots() error {
	if !r.c.conf.takesVolumeSnapshots() {
		return nil
	}
	if err := errors.Join(r.awaitRedundancy("the last reads of volume snapshots"), r.readItems()); err != nil {
		return err
	}
	w := &worker{client: r.admin, rng: r.admin.rng}
	err := r.withAdministrator(func(ctx context.Context, c *sdk.Client) error {
		for _, s := range r.c.snapshots.taken {
			v, err := c.Volume(ctx, s.Volume)
			if err == nil && !s.deleted {
				err = r.c.unlessDamaged(w.rereadSnapshot(v.WithContext(ctx), s))
			}
			if err == nil && s.counted != nil {
				r.c.snapshots.judged++
				err = s.checkInstant(r.c.snapshots.counters)
			}
			if s.forget(); err != nil {
				return fmt.Errorf("snapshot %d of %s at the end: %w", s.ID, s.Volume, err)
			}
		}
		return nil
	})
	if err != nil || r.c.conf.has(withBackups) {
		return err
	}
	return r.deleteVolumeSnapshots()
}

// deleteVolumeSnapshots deletes the snapshots of all volumes, and waits until their space is free. That
// includes those that were never acknowledged, and those that a restore of the metadata has brought back.
func (r *run) deleteVolumeSnapshots() error {
	if !r.c.conf.takesVolumeSnapshots() {
		return nil
	}
	if err := eventually(repairTimeout, r.restoreDeletedVolumes); err != nil {
		return err
	}
	err := r.withAdministrator(func(ctx context.Context, c *sdk.Client) error {
		volumes, err := c.Admin().Volumes(ctx)
		for _, v := range volumes {
			if err == nil {
				err = eventually(repairTimeout, func() error { return r.deleteSnapshotsOf(ashlar.VolumeID(v.ID)) })
			}
		}
		return err
	})
	return errors.Join(err, r.awaitMerges())
}

// restoreDeletedVolumes returns an error until the trash has no volumes. They keep their snapshots there.
func (r *run) restoreDeletedVolumes() error {
	st, err := r.status()
	if err != nil || len(st.DeletedVolumes) == 0 {
		return err
	}
	err = fmt.Errorf("the trash still has the volumes %+v", st.DeletedVolumes)
	for _, v := range st.DeletedVolumes {
		err = errors.Join(err, r.administer(&wire.RestoreVolume{Volume: ashlar.VolumeID(v.ID), Name: fmt.Sprint("restored", v.ID)}))
	}
	return err
}

// deleteSnapshotsOf returns an error until a volume has no snapshots left.
func (r *run) deleteSnapshotsOf(volume ashlar.VolumeID) error {
	var list wire.SnapshotList
	err := r.askLeader(&wire.ListSnapshots{Volume: volume}, &list)
	for _, s := range list.List {
		err = errors.Join(err, r.administer(&wire.DeleteSnapshot{Volume: volume, ID: s.ID}))
	}
	if len(list.List) > 0 || list.Deleting > 0 || list.RollingBackTo != 0 {
		return errors.Join(fmt.Errorf("volume %d still has snapshots: %+v", volume, list), err)
	}
	return err
}

// flushMasters makes the masters write their stores to disk, which a clean stop leaves to the log.
func (r *run) flushMasters() (err error) {
	if !r.c.conf.takesVolumeSnapshots() && !r.c.conf.has(withOwnerQuotas) {
		return nil
	}
	for _, m := range r.c.masters() {
		old := setNode(m.proc.node)
		err = errors.Join(err, m.proc.master.Scrub())
		setNode(old)
	}
	return err
}

// checkSnapshotLeftovers reads the most recent store of the stopped masters. Nothing that only
// snapshots need may be left in it.
func (r *run) checkSnapshotLeftovers() error {
	if !r.c.conf.takesVolumeSnapshots() {
		return nil
	}
	var newest uint64
	var left error
	for _, m := range r.c.masters() {
		found := leftovers{heads: map[ashlar.Inode]ashlar.LayerID{}}
		applied, _, err := kv.Read(mount(m.disks), m.masterDir()+"/"+master.StoreDir, found.add)
		if err != nil {
			return fmt.Errorf("read the store of %s: %w", m.name, err)
		}
		if applied > newest && len(found.list) > 0 {
			newest, left = applied, fmt.Errorf("after all volume snapshots were deleted, %s still has %q", m.name, found.list[:min(len(found.list), errorsShown)])
		} else if applied > newest {
			newest, left = applied, nil
		}
	}
	return left
}

// leftovers collects the records that have no use without snapshots.
type leftovers struct {
	list  []string
	heads map[ashlar.Inode]ashlar.LayerID
}

// add takes the records of a store in key order, in which inodes come before layers.
func (l *leftovers) add(k, value []byte) (err error) {
	unused := false
	switch key.KindOf(k) {
	case key.KindSnapshot, key.KindSnapshotWork, key.KindRollback, key.KindSaved, key.KindSavedIndex, key.KindRetained, key.KindSharedData, key.KindLeftXattrs:
		unused = true
	case key.KindInode:
		var i namespace.Inode
		err = key.Decode(value, &i)
		unused, l.heads[key.Owner(k)] = namespace.IsHolder(&i), i.Object.Layer
	case key.KindLayer:
		var layer namespace.Layer
		err = key.Decode(value, &layer)
		unused = len(layer.Children) == 0 && l.heads[layer.Inode] != ashlar.LayerID(key.Tail64(k, 0))
	}
	if unused {
		l.list = append(l.list, key.String(k))
	}
	return err
}
