package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// diskJoinTimeout is how long a node may take to register a disk that it has opened.
const diskJoinTimeout = time.Minute

// NewDisk describes a disk for [Conn.AddDisk] and [Conn.ReplaceDisk].
type NewDisk struct {
	// Path is the absolute path of an empty directory on the node, usually a mount point.
	Path string
	// Labels are the labels by which pools select the disk.
	Labels []string
	// SystemDisk allows a directory on the file system of the node's root or data directory.
	// Otherwise such a directory is taken for the mount point of a disk that is not mounted.
	SystemDisk bool
}

// AddDisk puts a directory of a running chunkserver into service, and returns the new disk. The node
// also opens the disk after a restart.
//
// Only an empty directory is formatted. The directory may instead contain one of the node's own disks
// that is offline, or a removed disk without data. AddDisk changes no other directory.
func (c *Conn) AddDisk(ctx context.Context, node string, disk NewDisk) (report.DiskStatus, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return report.DiskStatus{}, err
	}
	for _, d := range st.Disks {
		if d.Node == node && d.Path == path.Clean(disk.Path) && inService(&d) {
			return report.DiskStatus{}, ashlar.E("add disk", ashlar.Exist, node+":"+d.Path, fmt.Errorf("the directory is in service as disk %d", d.ID))
		}
	}
	return c.openDisk(ctx, node, disk)
}

// ReplaceDisk adds a disk to the node of the disk old, as [Conn.AddDisk] does, and returns the new disk.
// Path defaults to that of the old disk, which must then be out of service. Labels default to those
// of the old disk.
//
// The old disk is drained in the background, and the masters remove it when it is empty.
// [Conn.UndrainDisk] cancels that. After an error, you can call ReplaceDisk again.
func (c *Conn) ReplaceDisk(ctx context.Context, old ashlar.DiskID, disk NewDisk) (report.DiskStatus, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return report.DiskStatus{}, err
	}
	was, err := FindDisk(st, old)
	if err != nil {
		return report.DiskStatus{}, err
	}
	if disk.Path = cmp.Or(disk.Path, was.Path); path.Clean(disk.Path) == was.Path && inService(&was) {
		return report.DiskStatus{}, cmderr.Hintf(ashlar.E("replace", ashlar.Busy, fmt.Sprintf("disk %d", old), fmt.Errorf("the disk is still in service at %s", was.Path)),
			"mount the new disk at another directory of %s, and run: ashlar disk replace %d DIRECTORY", was.Node, old)
	}
	added, err := c.openDisk(ctx, was.Node, disk)
	if err == nil {
		err = c.wire().Do(ctx, &wire.ReplaceDisk{Old: old, New: ashlar.DiskID(added.ID)}, nil)
	}
	if err == nil {
		st, err = c.Summary(ctx)
	}
	if err != nil {
		return added, err
	}
	return FindDisk(st, ashlar.DiskID(added.ID))
}

func inService(d *report.DiskStatus) bool {
	return !slices.Contains([]string{"offline", "stalled", "failed"}, d.State)
}

// openDisk makes a node open a disk, waits until the disk is in service, and labels it.
func (c *Conn) openDisk(ctx context.Context, node string, disk NewDisk) (report.DiskStatus, error) {
	if !path.IsAbs(disk.Path) || len(disk.Path) > ashlar.PathMax || strings.ContainsRune(disk.Path, 0) {
		return report.DiskStatus{}, ashlar.E("add disk", ashlar.Invalid, "", fmt.Errorf("%.100q is not an absolute path; give the directory as node %s sees it", disk.Path, node))
	}
	if len(disk.Labels) > wire.LabelsMax {
		return report.DiskStatus{}, ashlar.E("add disk", ashlar.Invalid, "", fmt.Errorf("a disk can have at most %d labels", wire.LabelsMax))
	}
	if err := cmp.Or(checkName("node", node), checkName("label", disk.Labels...)); err != nil {
		return report.DiskStatus{}, err
	}
	q := &wire.AddDisk{Node: node, Path: path.Clean(disk.Path), SystemDisk: disk.SystemDisk}
	var found wire.FoundDisk
	if err := c.wire().Call(ctx, q, &found); err != nil {
		return report.DiskStatus{}, err
	}
	added, err := c.awaitDisk(ctx, q, hex.EncodeToString(found.UUID[:]))
	if err == nil && len(disk.Labels) > 0 {
		added.Labels = disk.Labels
		err = c.SetDiskLabels(ctx, ashlar.DiskID(added.ID), disk.Labels)
	}
	return added, err
}

// awaitDisk waits until a disk that a node has opened is in service.
func (c *Conn) awaitDisk(ctx context.Context, q *wire.AddDisk, uuid string) (added report.DiskStatus, err error) {
	joining, cancel := context.WithTimeout(ctx, diskJoinTimeout)
	defer cancel()
	_, err = c.WaitStatus(joining, func(st *report.Status) (bool, error) {
		i := slices.IndexFunc(st.Disks, func(d report.DiskStatus) bool { return d.UUID == uuid && inService(&d) })
		if i >= 0 {
			added = st.Disks[i]
		}
		return i >= 0, nil
	})
	if err != nil && ctx.Err() == nil && joining.Err() != nil {
		err = cmderr.Hintf(ashlar.E("add disk", ashlar.Timeout, q.Node+":"+q.Path, errors.New("the node has opened the disk, but the disk is not in service yet")),
			"`ashlar status` and the node's log give the reason")
	}
	return added, err
}
