package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// DefaultRepairBandwidth is the value of PoolOptions.RepairBandwidth that restores the default.
const DefaultRepairBandwidth = ^uint64(0)

// PoolOptions configure a pool. A zero field selects the default in [Conn.CreatePool], and keeps the
// current value in [Conn.UpdatePool].
type PoolOptions struct {
	// Replicas is the number of replicas, at most ashlar.ReplicasMax. It must not exceed the failure
	// domains of the pool's disks, unless there are no such disks yet. The default rises with them to 3.
	Replicas uint8
	// WriteMin is the number of replicas that must acknowledge a write. If it is zero, it follows
	// Replicas, also in an update: it is 2 with three or more replicas, and otherwise 1.
	WriteMin uint8
	// Domain is the failure domain that two replicas must not share. The default is the node.
	Domain ashlar.Domain
	// Labels restricts the pool to the disks that have all these labels. In an update, nil keeps
	// the labels and an empty slice removes them.
	Labels []string
	// RepairBandwidth limits the repair and rebalancing traffic of each node, in bytes per second.
	RepairBandwidth uint64
	// RepairAfter is how long a disk may be absent before its replicas are recreated elsewhere.
	RepairAfter time.Duration
	// Force allows an update that lowers Replicas, WriteMin or Domain of a pool in use.
	Force bool
	// Provisional keeps the status reporting the pool if Replicas and WriteMin are below their defaults.
	// Without it, such values count as a decision. It also allows more replicas than failure domains.
	Provisional bool
}

// CreatePool creates a pool. Its placement groups are created as soon as enough suitable disks
// exist. It fails with [ashlar.Exist] if the name is in use.
func (c *Conn) CreatePool(ctx context.Context, name string, o PoolOptions) error {
	if err := checkName("pool", name); err != nil {
		return err
	}
	return c.setPool(ctx, name, o, false)
}

// UpdatePool changes the settings of a pool. The cluster adds or removes replicas in the
// background. It fails with [ashlar.NotExist] if there is no such pool, and with [ashlar.Busy] if the
// change needs PoolOptions.Force.
func (c *Conn) UpdatePool(ctx context.Context, name string, o PoolOptions) error {
	return c.setPool(ctx, name, o, true)
}

func (c *Conn) setPool(ctx context.Context, name string, o PoolOptions, update bool) error {
	if err := checkName("label", o.Labels...); err != nil {
		return err
	}
	if o.RepairAfter < 0 {
		return ashlar.E("pool", ashlar.Invalid, name, errors.New("the pool's repair delay (RepairAfter) must not be negative"))
	}
	m := wire.SetPool{
		Name: name, Update: update, Replicas: o.Replicas, WriteMin: o.WriteMin, Domain: o.Domain,
		Labels: o.Labels, Relabel: update && o.Labels != nil,
		RepairBytes: o.RepairBandwidth, RepairAfter: uint64(o.RepairAfter.Milliseconds()),
	}
	return confirmable(c.wire().Do(ctx, &wire.ChangePool{SetPool: m, Force: o.Force, Provisional: o.Provisional}, nil))
}

// DeletePool deletes a pool. It fails with [ashlar.Busy] if the pool has volumes, images or files, even in
// the trash, or is assigned to a directory.
func (c *Conn) DeletePool(ctx context.Context, name string) error {
	_, err := c.deletePool(ctx, name, false)
	return err
}

// DeletePoolAndTrash is [Conn.DeletePool], but it first erases the pool's deleted volumes and images from the
// trash. It describes those that it has erased, even if it fails.
func (c *Conn) DeletePoolAndTrash(ctx context.Context, name string) (erased []string, err error) {
	return c.deletePool(ctx, name, true)
}

func (c *Conn) deletePool(ctx context.Context, name string, force bool) (erased []string, err error) {
	// This request has no timeout, because the leader may read all inodes.
	err = c.wire().WithSession(ctx, func(s *masterconn.Conn) error {
		return s.Do(ctx, ashlar.Cred{Checked: true}, &wire.ReleasePool{Name: name}, &wire.Empty{})
	})
	if err != nil {
		return nil, err
	}
	st, err := c.Summary(ctx)
	if err != nil {
		return nil, err
	}
	// These checks keep a deletion that must fail from erasing anything. The masters repeat them.
	if err := checkPoolUnused(st, name); err != nil {
		return nil, err
	}
	if erased, err = c.erasePoolTrash(ctx, st, name, force); err != nil {
		return erased, err
	}
	err = c.DeleteVolume(ctx, ashlar.ImageVolume(name), false)
	if errors.Is(err, ashlar.NotEmpty) {
		return erased, poolBusy(name, "the pool still contains images")
	}
	if err != nil && !errors.Is(err, ashlar.NotExist) {
		return erased, err
	}
	return erased, c.wire().Do(ctx, &wire.DeletePool{Name: name}, nil)
}

func poolBusy(name, cause string) error {
	return ashlar.E("delete pool", ashlar.Busy, name, errors.New(cause))
}

// checkPoolUnused fails if a pool has more than its trash.
func checkPoolUnused(st *report.Status, name string) error {
	var cause string
	switch {
	case slices.ContainsFunc(st.Volumes, func(v report.VolumeStatus) bool { return v.Pool == name }):
		cause = "a volume still uses this pool"
	case slices.ContainsFunc(st.Images, func(i report.ImagesStatus) bool { return i.Pool == name && i.Count > 0 }):
		cause = "the pool still contains images"
	case slices.ContainsFunc(st.Tiers, func(t report.TierStatus) bool { return t.Pool == name }):
		return cmderr.Hintf(poolBusy(name, "the pool has a cold tier"), "run `ashlar tier off %s`, and wait until `ashlar tier status` no longer lists it", name)
	default:
		return nil
	}
	return cmderr.Hintf(poolBusy(name, cause), "run `ashlar volume list` and `ashlar image list %s` to see the contents of the pool", name)
}

// erasePoolTrash erases the deleted volumes and images of a pool. Without force, it fails if there are any.
func (c *Conn) erasePoolTrash(ctx context.Context, st *report.Status, pool string, force bool) (erased []string, err error) {
	images, err := c.DeletedImages(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	var erase []func() error
	for _, v := range st.DeletedVolumes {
		if v.Pool == pool {
			names = append(names, "volume "+v.Name)
			erase = append(erase, func() error { return c.EraseDeletedVolumeByID(ctx, v.Name, uint64(v.ID)) })
		}
	}
	for _, v := range st.Images {
		if v.Pool == pool && v.Trash.Entries > 0 {
			names = append(names, describeDeletedImages(images, pool))
			erase = append(erase, func() error { return c.emptyImageTrash(ctx, v) })
		}
	}
	if len(names) > 0 && !force {
		err := poolBusy(pool, "this would permanently erase from the trash: "+strings.Join(names, ", "))
		return nil, cmderr.NeedsForce(err)
	}
	for n := range erase {
		if err := erase[n](); err != nil {
			return names[:n], err
		}
	}
	return names, nil
}

// describeDeletedImages describes a nonempty trash of images. It can also hold snapshots without their image.
func describeDeletedImages(all []DeletedImage, pool string) string {
	var names []string
	for _, i := range all {
		if i.Pool == pool {
			names = append(names, "image "+i.Path())
		}
	}
	return cmp.Or(strings.Join(names, ", "), "snapshots of deleted images")
}

func (c *Conn) emptyImageTrash(ctx context.Context, v report.ImagesStatus) error {
	job := &trashJob{volume: ashlar.VolumeID(v.Volume), subject: "the images of pool " + v.Pool}
	for e, err := range c.trashEntries(ctx, job.volume, TrashFilter{}) {
		if err != nil {
			return err
		}
		job.entries = append(job.entries, e)
	}
	_, err := c.emptyTrash(ctx, job, nil)
	return err
}

// PauseRepair stops repair and rebalancing in a pool until [Conn.ResumeRepair].
func (c *Conn) PauseRepair(ctx context.Context, pool string) error {
	return c.wire().Do(ctx, &wire.SetPool{Name: pool, Update: true, Pause: true}, nil)
}

// ResumeRepair undoes [Conn.PauseRepair].
func (c *Conn) ResumeRepair(ctx context.Context, pool string) error {
	return c.wire().Do(ctx, &wire.SetPool{Name: pool, Update: true, Resume: true}, nil)
}
