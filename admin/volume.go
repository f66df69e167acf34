package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// defaultRootMode is the mode of a new volume's root directory.
const defaultRootMode = 0o755

// VolumeOptions configure a new volume. The zero value selects the defaults.
type VolumeOptions struct {
	// Pool is the pool that stores the volume's data. Empty selects the default pool.
	Pool string
	// Policy is the layout of new files. The zero value selects ashlar.DefaultPolicy.
	Policy ashlar.Policy
	// Mode holds the Unix permission bits of the root directory. Nil or zero selects 0o755.
	Mode *uint16
	// UID and GID are the owner and group of the root directory.
	UID, GID uint32
	// Snapdir says whether the root lists /.snapshots. Empty selects report.SnapdirHidden.
	Snapdir report.Snapdir
}

// VolumeChange describes a change of a volume. A zero field changes nothing.
type VolumeChange struct {
	// Rename is the new name.
	Rename string
	// Policy is the layout of new files. Existing files keep their layout.
	Policy ashlar.Policy
	// Snapdir says whether the root lists /.snapshots.
	Snapdir report.Snapdir
	// Pool is the pool of new files, except below directories that have their own. Existing files stay in their pools.
	Pool string
}

// Volumes lists the volumes.
func (c *Conn) Volumes(ctx context.Context) ([]report.VolumeStatus, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return nil, err
	}
	return st.Volumes, nil
}

// Volume describes a volume. It fails with [ashlar.NotExist] if there is no such volume.
func (c *Conn) Volume(ctx context.Context, name string) (report.VolumeStatus, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return report.VolumeStatus{}, err
	}
	return findVolume(st, name)
}

func findVolume(st *report.Status, name string) (report.VolumeStatus, error) {
	for _, v := range st.Volumes {
		if v.Name == name {
			return v, nil
		}
	}
	return report.VolumeStatus{}, cmderr.Hintf(ashlar.E("volume", ashlar.NotExist, name, nil), "`ashlar volume list` lists all volumes")
}

// CreateVolume creates a volume with an empty root directory. It fails with [ashlar.Exist] if the
// name is in use.
func (c *Conn) CreateVolume(ctx context.Context, name string, o VolumeOptions) error {
	if err := cmp.Or(checkName("volume", name), checkSnapdir(o.Snapdir)); err != nil {
		return err
	}
	m := &wire.SetVolume{Name: name, Pool: o.Pool, Policy: cmp.Or(o.Policy, ashlar.DefaultPolicy), Mode: defaultRootMode, UID: o.UID, GID: o.GID}
	if o.Mode != nil {
		m.Mode = *o.Mode
	}
	if err := c.wire().Do(ctx, m, &wire.VolumeReply{}); err != nil || o.Snapdir == "" {
		return err
	}
	if err := c.setSnapdir(ctx, name, o.Snapdir); err != nil {
		return fmt.Errorf("volume %s was created, but: %w", name, err)
	}
	return nil
}

// UpdateVolume renames a volume or changes its settings. It fails with [ashlar.NotExist] if
// there is no such volume.
func (c *Conn) UpdateVolume(ctx context.Context, name string, change VolumeChange) error {
	if change.Rename != "" {
		if err := checkName("volume", change.Rename); err != nil {
			return err
		}
	}
	if change.Pool != "" {
		if err := c.setVolumePool(ctx, name, change.Pool); err != nil || change == (VolumeChange{Pool: change.Pool}) {
			return err
		}
	}
	if change.Snapdir != "" {
		if err := c.setSnapdir(ctx, name, change.Snapdir); err != nil || change == (VolumeChange{Snapdir: change.Snapdir, Pool: change.Pool}) {
			return err
		}
	}
	return c.wire().Do(ctx, &wire.SetVolume{Name: name, Update: true, Rename: change.Rename, Policy: change.Policy}, &wire.VolumeReply{})
}

func (c *Conn) setVolumePool(ctx context.Context, volume, pool string) error {
	v, err := c.Volume(ctx, volume)
	if err != nil || v.Pool == pool {
		return err
	}
	if err := c.wire().Do(ctx, &wire.AssignPool{Inode: ashlar.Inode(v.Root), Pool: pool}, nil); err != nil {
		return fmt.Errorf("cannot change the pool of volume %s: %w", volume, err)
	}
	return nil
}

func (c *Conn) setSnapdir(ctx context.Context, volume string, s report.Snapdir) error {
	if err := checkSnapdir(s); err != nil {
		return err
	}
	return c.wire().Do(ctx, &wire.SetSnapdir{Volume: volume, Visible: s == report.SnapdirVisible}, nil)
}

func checkSnapdir(s report.Snapdir) error {
	if s != "" && !s.Valid() {
		return ashlar.E("snapdir", ashlar.Invalid, strconv.Quote(string(s)), errors.New("the value must be hidden or visible"))
	}
	return nil
}

// DeleteVolume deletes a volume. If the volume contains files, it fails with [ashlar.NotEmpty]
// unless force is set. The volume goes to the trash: see [Conn.RestoreVolume]. If its trash is off,
// the cluster deletes the contents in the background.
func (c *Conn) DeleteVolume(ctx context.Context, name string, force bool) error {
	return c.wire().Do(ctx, &wire.DeleteVolume{Name: name, Force: force}, nil)
}

// checkName fails with [ashlar.Invalid] for a name that commands and configuration files cannot use.
func checkName(kind string, names ...string) error {
	for _, name := range names {
		if !config.ValidName(name) {
			return ashlar.E(kind, ashlar.Invalid, strconv.Quote(name), errors.New(config.NameRule))
		}
	}
	return nil
}
