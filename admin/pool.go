package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DefaultRepairBandwidth is the value of PoolOptions.RepairBandwidth that restores the default.
const DefaultRepairBandwidth = ^uint64(0)

// PoolOptions configure a pool. A zero field selects the default in [Conn.CreatePool], and keeps the
// current value in [Conn.UpdatePool].
type PoolOptions struct {
	// Replicas is the number of replicas, at most ashlar.ReplicasMax. The default is 2.
	Replicas uint8
	// WriteMin is the number of replicas that must acknowledge a write. The default is 1.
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
// background. It fails with [ashlar.NotExist] if there is no such pool.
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
	return c.wire().Do(ctx, &wire.SetPool{
		Name: name, Update: update, Replicas: o.Replicas, WriteMin: o.WriteMin, Domain: o.Domain,
		Labels: o.Labels, Relabel: update && o.Labels != nil,
		RepairBytes: o.RepairBandwidth, RepairAfter: uint64(o.RepairAfter.Milliseconds()),
	}, nil)
}

// DeletePool deletes a pool. It fails with [ashlar.Busy] if the pool has volumes, images or files, or is
// assigned to a directory. The pool's deleted volumes and images leave the trash permanently.
func (c *Conn) DeletePool(ctx context.Context, name string) error {
	volumes, err := c.Volumes(ctx)
	if err != nil {
		return err
	}
	// This request has no timeout, because the leader may read all inodes.
	err = c.wire().WithSession(ctx, func(s *masterconn.Conn) error {
		return s.Do(ctx, ashlar.Cred{Checked: true}, &wire.ReleasePool{Name: name}, &wire.Empty{})
	})
	if masterconn.OldLeader(err) {
		err = nil
	} else if err != nil {
		return err
	}
	// A deletion that the masters will refuse must leave the deleted images in the trash.
	if !slices.ContainsFunc(volumes, func(v ashlar.VolumeStatus) bool { return v.Pool == name }) {
		err = c.DeleteVolume(ctx, ashlar.ImageVolume(name), false)
	}
	if errors.Is(err, ashlar.NotEmpty) {
		return ashlar.E("delete pool", ashlar.Busy, name, errors.New("the pool still contains images"))
	}
	if err != nil && !errors.Is(err, ashlar.NotExist) {
		return err
	}
	return c.wire().Do(ctx, &wire.DeletePool{Name: name}, nil)
}

// PauseRepair stops repair and rebalancing in a pool until [Conn.ResumeRepair].
func (c *Conn) PauseRepair(ctx context.Context, pool string) error {
	return c.wire().Do(ctx, &wire.SetPool{Name: pool, Update: true, Pause: true}, nil)
}

// ResumeRepair undoes [Conn.PauseRepair].
func (c *Conn) ResumeRepair(ctx context.Context, pool string) error {
	return c.wire().Do(ctx, &wire.SetPool{Name: pool, Update: true, Resume: true}, nil)
}
