package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// FindDisk returns the disk with the given ID from st. It fails with [ashlar.NotExist] if there is
// none.
func FindDisk(st *report.Status, id ashlar.DiskID) (report.DiskStatus, error) {
	for _, d := range st.Disks {
		if d.ID == uint32(id) {
			return d, nil
		}
	}
	return report.DiskStatus{}, cmderr.Hintf(ashlar.E("disk", ashlar.NotExist, fmt.Sprint(id), nil), "`ashlar disk list` lists all disks")
}

// SetDiskLabels replaces the labels by which pools select a disk.
func (c *Conn) SetDiskLabels(ctx context.Context, id ashlar.DiskID, labels []string) error {
	if err := checkName("label", labels...); err != nil {
		return err
	}
	return c.wire().Do(ctx, &wire.SetDisk{Disk: id, Relabel: true, Labels: labels}, nil)
}

// DrainDisk starts moving all data off a disk, without reducing redundancy. It fails if too few
// other disks can take the replicas. Use [Conn.WaitDiskDrained] to wait until the disk is empty.
func (c *Conn) DrainDisk(ctx context.Context, id ashlar.DiskID) error {
	return c.wire().Do(ctx, &wire.SetDisk{Disk: id, Drain: true}, nil)
}

// UndrainDisk returns a drained or draining disk to service, so that it receives data again.
func (c *Conn) UndrainDisk(ctx context.Context, id ashlar.DiskID) error {
	return c.wire().Do(ctx, &wire.SetDisk{Disk: id, Undrain: true}, nil)
}

// DrainProgress is called each time [Conn.WaitDiskDrained] or [Conn.WaitNodeDrained] polls the
// cluster. It receives the current status and the number of replicas and shard sets that remain to be moved.
type DrainProgress func(st *report.Status, groupsLeft int)

// WaitDiskDrained waits until a disk holds no replica and no shard. If ctx ends first, it returns ctx.Err().
// It fails with [ashlar.NotExist] for an unknown disk. The progress function may be nil.
func (c *Conn) WaitDiskDrained(ctx context.Context, id ashlar.DiskID, progress DrainProgress) error {
	selected := func(d report.DiskStatus) bool { return d.ID == uint32(id) }
	return c.waitDrained(ctx, selected, progress, func(st *report.Status) error {
		if !slices.ContainsFunc(st.Disks, selected) {
			return ashlar.E("disk", ashlar.NotExist, fmt.Sprint(id), nil)
		}
		return nil
	})
}

// waitDrained waits until the selected disks are empty. It calls exists with the first status only,
// because an empty disk may be removed during the wait.
func (c *Conn) waitDrained(ctx context.Context, selected func(report.DiskStatus) bool, progress DrainProgress, exists func(*report.Status) error) error {
	first := true
	_, err := c.WaitStatus(ctx, func(st *report.Status) (bool, error) {
		if first {
			first = false
			if err := exists(st); err != nil {
				return false, err
			}
		}
		left := 0
		for _, d := range st.Disks {
			if selected(d) {
				left += d.Groups + d.ShardSets
			}
		}
		if progress != nil {
			progress(st, left)
		}
		return left == 0, nil
	})
	return err
}

// AcceptDisk lets the cluster continue with a disk that was restored from an older snapshot or
// backup, although the disk held the last replica of some data. Acknowledged writes that are
// missing from the disk are lost. AcceptDisk first records the affected files: see [Conn.Losses].
// The change takes effect when the disk's node next registers. AcceptDisk fails with [ashlar.Conflict]
// for a disk that needs [Conn.AcceptNewerDisk].
func (c *Conn) AcceptDisk(ctx context.Context, id ashlar.DiskID) error {
	_, err := c.AcceptRestoredDisk(ctx, id, nil)
	return err
}

// AcceptNewerDisk admits a disk that was missing during a metadata restore or a forced quorum. The disk
// deletes its replicas of the groups that other disks serve, although they may have newer data.
func (c *Conn) AcceptNewerDisk(ctx context.Context, id ashlar.DiskID) error {
	_, err := c.PlanRestoredDisk(ctx, id)
	if err == nil { // the consent must not admit an outdated disk without a record of the loss
		return cmderr.Hintf(ashlar.E("accept", ashlar.Conflict, fmt.Sprintf("disk %d", id), errors.New("the masters do not know of a metadata restore that the disk has missed")),
			"if the disk was restored from a backup or snapshot, see `ashlar disk accept --help`")
	}
	if !errors.Is(err, ashlar.Conflict) {
		return err
	}
	return c.wire().Do(ctx, &wire.SetDisk{Disk: id, Accept: true, Force: true}, nil)
}

// RemoveDisk permanently removes a drained disk. It fails with [ashlar.Busy] while the disk holds
// replicas. With force, it also removes a dead disk that holds replicas, unless the disk has the
// last replica of any data. [Conn.AcceptLoss] removes such a disk.
//
// Without force, RemoveDisk waits while the disk deletes its former replicas. It fails with
// [ashlar.Busy] if the disk may have the last intact copy of a block.
func (c *Conn) RemoveDisk(ctx context.Context, id ashlar.DiskID, force bool) error {
	for chunks := uint64(math.MaxUint64); ; {
		refusal := c.wire().Do(ctx, &wire.SetDisk{Disk: id, Remove: true, Force: force}, nil) // the leader waits before it refuses
		if force || !errors.Is(refusal, ashlar.Busy) {
			return refusal
		}
		st, err := c.Summary(ctx)
		if err != nil {
			return refusal
		}
		switch d, err := FindDisk(st, id); {
		case d.Groups > 0:
			return cmderr.Hintf(refusal, "move the data off the disk first: `ashlar disk drain %d --wait`; if no other disk can take the data, see `ashlar disk replace --help`", id)
		case err != nil || !inService(&d) || d.Chunks >= chunks:
			return refusal
		default:
			chunks = d.Chunks
		}
	}
}
