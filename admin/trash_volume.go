package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// DeletedVolumes lists the volumes in the trash, the most recently deleted first.
func (c *Conn) DeletedVolumes(ctx context.Context) ([]report.DeletedVolume, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return nil, err
	}
	list := append([]report.DeletedVolume{}, st.DeletedVolumes...)
	slices.SortFunc(list, func(a, b report.DeletedVolume) int { return b.Deleted.Compare(a.Deleted) })
	return list, nil
}

func notInTrash(noun string, id uint64) error {
	if id != 0 {
		return fmt.Errorf("the trash has no %s of this name with the ID %d", noun, id)
	}
	return fmt.Errorf("the trash has no %s of this name", noun)
}

// deletedVolumes returns the deleted volumes of one name, at least one. The ID 0 matches all of them.
func (c *Conn) deletedVolumes(ctx context.Context, name string, id uint64) ([]report.DeletedVolume, error) {
	list, err := c.DeletedVolumes(ctx)
	if list = slices.DeleteFunc(list, func(v report.DeletedVolume) bool { return v.Name != name || id != 0 && uint64(v.ID) != id }); err == nil && len(list) == 0 {
		err = ashlar.E("volume", ashlar.NotExist, name, notInTrash("volume", id))
		err = cmderr.Hintf(err, "`ashlar trash list --volumes` lists the deleted volumes")
	}
	return list, err
}

// RestoreVolume restores the most recently deleted volume of a name, with its snapshots, quotas and
// trash. If to is not empty, the volume gets that name. It fails with [ashlar.Exist] if the name is in use.
func (c *Conn) RestoreVolume(ctx context.Context, name, to string) error {
	return c.RestoreVolumeByID(ctx, name, 0, to)
}

// RestoreVolumeByID is [Conn.RestoreVolume] for the volume with an ID. The ID 0 means the most recently deleted volume.
func (c *Conn) RestoreVolumeByID(ctx context.Context, name string, id uint64, to string) error {
	to = cmp.Or(to, name)
	if err := checkName("volume", to); err != nil {
		return err
	}
	list, err := c.deletedVolumes(ctx, name, id)
	if err != nil {
		return err
	}
	return c.trashDo(ctx, &wire.RestoreVolume{Volume: ashlar.VolumeID(list[0].ID), Name: to}, &wire.Empty{})
}

// EraseDeletedVolume permanently deletes all volumes of a name that are in the trash.
func (c *Conn) EraseDeletedVolume(ctx context.Context, name string) error {
	return c.EraseDeletedVolumeByID(ctx, name, 0)
}

// EraseDeletedVolumeByID is [Conn.EraseDeletedVolume] for the volume with an ID. The ID 0 matches all volumes of the name.
func (c *Conn) EraseDeletedVolumeByID(ctx context.Context, name string, id uint64) error {
	list, err := c.deletedVolumes(ctx, name, id)
	for n := 0; n < len(list) && err == nil; n++ {
		err = c.trashDo(ctx, &wire.EraseVolume{Volume: ashlar.VolumeID(list[n].ID)}, &wire.Empty{})
	}
	return err
}
