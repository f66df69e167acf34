package csi

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

const defaultFileSystem = "ext4"

// fileSystems lists the file systems of block volumes.
var fileSystems = map[string]struct {
	sizeMin int64
	mkfs    []string
	options []string
}{
	// The usage type keeps a small volume from getting blocks of 1 KiB, which it would keep when it grows.
	"ext4": {16 << 20, []string{"mkfs.ext4", "-q", "-T", "default", "-m", "0", "-E", "nodiscard"}, []string{"errors=remount-ro"}},
	// A clone has the UUID of its source, and XFS would refuse to mount both. A repeated mkfs needs -f.
	"xfs": {300 << 20, []string{"mkfs.xfs", "-q", "-f", "-K"}, []string{"nouuid"}},
}

// Exit statuses of programs.
const (
	blkidFoundNothing = 2
	e2fsckRepaired    = 1
)

// mountDisk mounts the file system of a block volume, unless it is mounted. It then grows the file
// system, because a clone can be larger than its source.
func mountDisk(ctx context.Context, h handle, d disk, dir string, o *spec.VolumeCapability_MountVolume) error {
	m, ok, err := drive.MountAt(dir)
	if err == nil && !ok {
		if err := prepareAndMount(ctx, h, d, dir, o); err != nil {
			if busy := d.flushUnused(); busy != nil { // every step fails on such a disk, with misleading advice
				return fmt.Errorf("cannot mount %s: %w", h, busy)
			}
			return err
		}
		m, ok, err = drive.MountAt(dir)
	}
	switch {
	case err != nil:
		return err
	case !ok:
		return fmt.Errorf("%s is not mounted although mount succeeded; check the storage class's mountOptions", dir)
	case !d.holds(m) || m.Type != cmp.Or(o.FsType, m.Type):
		return occupied(m)
	case isReadOnly(m):
		return nil
	}
	return growFileSystem(ctx, d, m.Type, dir)
}

// probe returns the type of the disk's file system, and whether the disk has any signature, such as a partition table.
func probe(ctx context.Context, device string) (fsType string, signature bool, err error) {
	fsType, err = run(ctx, "blkid", "-p", "-s", "TYPE", "-o", "value", device)
	if exitedWith(err, blkidFoundNothing) {
		return "", false, nil
	}
	return fsType, true, err
}

func prepareAndMount(ctx context.Context, h handle, d disk, dir string, o *spec.VolumeCapability_MountVolume) error {
	found, err := d.formatter().formatIfUnused(ctx, cmp.Or(o.FsType, defaultFileSystem))
	if err != nil {
		return fmt.Errorf("cannot prepare the file system of %s: %w", h, err)
	}
	f, known := fileSystems[found]
	if !known || found != cmp.Or(o.FsType, found) {
		return errorf(codes.FailedPrecondition, "%s holds data, so it will not be formatted, but blkid finds %s instead of the fstype %s; "+
			"inspect %s on this node",
			h, cmp.Or(found, "no file system"), cmp.Or(o.FsType, defaultFileSystem), d.path())
	}
	if found == "ext4" {
		if _, err := run(ctx, "e2fsck", "-p", d.path()); err != nil && !exitedWith(err, e2fsckRepaired) {
			return fmt.Errorf("cannot mount %s: %w; take a snapshot, and run `e2fsck %s` on this node", h, err, d.path())
		}
	}
	if err := mount(ctx, found, d.path(), dir, slices.Concat(safeOptions, f.options, o.MountFlags)); err != nil {
		return fmt.Errorf("cannot mount %s: %w; check the storage class's mountOptions and the node's kernel log", h, err)
	}
	return nil
}

// growFileSystem makes a mounted file system fill its disk.
func growFileSystem(ctx context.Context, d disk, fsType, dir string) (err error) {
	if fsType == "xfs" {
		_, err = run(ctx, "xfs_growfs", "-d", dir)
	} else {
		_, err = run(ctx, "resize2fs", d.path())
	}
	return err
}
