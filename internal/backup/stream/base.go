package stream

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CheckVolumeBase fails with ashlar.Conflict if a recovery has invalidated a snapshot as the base of increments.
func CheckVolumeBase(ctx context.Context, c *client.Client, s client.VolumeSnapshot) error {
	return state.CheckBase(ctx, plumbing.Wire(c.Admin()).Do, s.Name, &wire.CheckBase{Inode: s.Root, Snapshot: s.ID})
}

// CheckImageBase is [CheckVolumeBase] for the snapshot of an image, whose data is in the given file.
func CheckImageBase(ctx context.Context, c *client.Client, name string, data ashlar.Inode) error {
	return state.CheckBase(ctx, plumbing.Wire(c.Admin()).Do, name, &wire.CheckBase{Inode: data})
}
