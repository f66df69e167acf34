package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DeletedVolumes lists the volumes in the trash, the most recently deleted first.
func (c *Conn) DeletedVolumes(ctx context.Context) ([]ashlar.DeletedVolume, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return nil, err
	}
	list := append([]ashlar.DeletedVolume{}, st.DeletedVolumes...)
	slices.SortFunc(list, func(a, b ashlar.DeletedVolume) int { return b.Deleted.Compare(a.Deleted) })
	return list, nil
}

// deletedVolumes returns the deleted volumes of one name, at least one.
func (c *Conn) deletedVolumes(ctx context.Context, name string) ([]ashlar.DeletedVolume, error) {
	list, err := c.DeletedVolumes(ctx)
	if list = slices.DeleteFunc(list, func(v ashlar.DeletedVolume) bool { return v.Name != name }); err == nil && len(list) == 0 {
		err = ashlar.E("volume", ashlar.NotExist, name, errors.New("the trash has no volume of this name"))
		err = cmderr.Hintf(err, "`ashlar trash list --volumes` lists the deleted volumes")
	}
	return list, err
}

// RestoreVolume restores the most recently deleted volume of a name, with its snapshots, quotas and
// trash. If to is not empty, the volume gets that name. It fails with [ashlar.Exist] if the name is in use.
func (c *Conn) RestoreVolume(ctx context.Context, name, to string) error {
	to = cmp.Or(to, name)
	if err := checkName("volume", to); err != nil {
		return err
	}
	list, err := c.deletedVolumes(ctx, name)
	if err != nil {
		return err
	}
	return c.trashDo(ctx, &wire.RestoreVolume{Volume: ashlar.VolumeID(list[0].ID), Name: to}, &wire.Empty{})
}

// EraseDeletedVolume permanently deletes all volumes of a name that are in the trash.
func (c *Conn) EraseDeletedVolume(ctx context.Context, name string) error {
	list, err := c.deletedVolumes(ctx, name)
	for n := 0; n < len(list) && err == nil; n++ {
		err = c.trashDo(ctx, &wire.EraseVolume{Volume: ashlar.VolumeID(list[n].ID)}, &wire.Empty{})
	}
	return err
}
