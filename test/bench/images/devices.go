package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	loopControl = "/dev/loop-control"
	// Each device has spare space for journals, metadata and the small writes. BlueStore allocates
	// 280 MiB for each of its log files.
	ashlarSpareMiB = 400
	cephSpareMiB   = 480
	// flushField is the index of the flush count in a block device's file stat.
	flushField = 15
)

// device is a server's disk: a loop device that bypasses the page cache. It lasts until this process exits.
type device struct {
	path string
	dir  string // the mount point, if it gets a file system
}

func (d device) attribute(name string) string {
	return filepath.Join("/sys/block", filepath.Base(d.path), name)
}

// devices has one device for each server.
type devices []device

func (s *session) newDevices(ctx context.Context, name string, spareMiB int) (devices, error) {
	all := make(devices, serverCount)
	for i := range all {
		all[i].dir = filepath.Join(s.dir, fmt.Sprint(name, i+1))
		if err := all[i].create(ctx, 2*s.mib+spareMiB); err != nil {
			return nil, fmt.Errorf("cannot create a loop device in %s: %w", s.dir, err)
		}
	}
	return all, nil
}

func (d *device) create(ctx context.Context, mib int) error {
	// In a sparse or preallocated file, a first write would also commit the journal of the machine's file system.
	file := d.dir + ".img"
	if err := harness.Exec(ctx, "dd", "if=/dev/zero", "of="+file, "bs=1M", fmt.Sprint("count=", mib), "oflag=direct", "conv=fsync"); err != nil {
		return err
	}
	attach := exec.Command("losetup", "--direct-io=on", "--show", "--find", file) // An interruption would leak the device.
	attach.Stderr = os.Stderr
	out, err := attach.Output()
	if err != nil {
		return fmt.Errorf("losetup failed: %w", err)
	}
	d.path = strings.TrimSpace(string(out))
	// The kernel postpones the detachment until the last close, so this descriptor stays open.
	_, err = syscall.Open(d.path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err := errors.Join(err, harness.ExecLines("losetup --detach "+d.path)); err != nil {
		return err
	}
	// Virtual disks often claim to rotate, and both systems would then use their settings for hard disks.
	return os.WriteFile(d.attribute("queue/rotational"), []byte("0"), 0)
}

// mount creates and mounts an ext4 file system on each device.
func (all devices) mount(ctx context.Context) error {
	for _, d := range all {
		// Discarding or zeroing blocks would deallocate them in the backing file. The type and the
		// journal's size override the defaults for small devices.
		err := harness.Exec(ctx, "mke2fs", "-t", "ext4", "-T", "default", "-J", "size=64", "-m", "0", "-E", "nodiscard,lazy_itable_init,lazy_journal_init", d.path)
		if err != nil {
			return err
		}
		if err := harness.Exec(ctx, "mount", "-t", "ext4", "-o", "noinit_itable,X-mount.mkdir", d.path, d.dir); err != nil {
			return err
		}
	}
	return nil
}

func (all devices) flushes() (sum int, err error) {
	for _, d := range all {
		stat, err := os.ReadFile(d.attribute("stat"))
		if err != nil {
			return 0, err
		}
		fields := strings.Fields(string(stat))
		if len(fields) <= flushField {
			return 0, fmt.Errorf("cannot count the flushes of %s: this needs Linux 5.5 or later", d.path)
		}
		n, err := strconv.Atoi(fields[flushField])
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}
