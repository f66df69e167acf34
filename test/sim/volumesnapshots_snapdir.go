package sim

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// chooseSnapdir makes /.snapshots of the shared volume visible in every second run.
func (r *run) chooseSnapdir(ctx context.Context) error {
	return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.SetSnapdir{Volume: volumeName, Visible: r.c.conf.Seed%2 == 1}, nil)
}

// useSnapdir may change the setting of a volume that has snapshots. Both sessions, which have cached the
// root, must then list /.snapshots according to the setting, and still find it by name.
func (r *rolledVolume) useSnapdir(ctx context.Context) error {
	if r.rng.IntN(2) == 0 {
		r.visible = !r.visible
		err := r.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.SetSnapdir{Volume: r.v.Name(), Visible: r.visible}, nil)
		if r.c.trace.add("client %d makes /.snapshots of %s visible=%v: %v", r.id, r.v.Name(), r.visible, err); err != nil {
			return errors.Join(errNoSnapshot, err)
		}
	}
	for _, v := range []*sdk.Volume{r.v, r.other} {
		list, err := v.ReadDir(".")
		if err == nil {
			_, err = v.Lstat(wire.SnapshotsDir)
		}
		if err != nil {
			return err
		}
		if listed := slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() == wire.SnapshotsDir }); listed != r.visible {
			r.wrong("volume %s has visible=%v, but a session has listed=%v for /.snapshots at %v", v.Name(), r.visible, listed, r.c.trace.Now())
		}
	}
	return nil
}
