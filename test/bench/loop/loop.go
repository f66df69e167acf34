// Package loop gives a benchmark a disk of its own: a loop device that bypasses the page cache, and counts
// its writes and flushes. It needs root.
package loop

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

// The indexes of the counts in a block device's file stat.
const (
	readSectorsField    = 2
	writtenSectorsField = 6
	flushField          = 15
)

// Device is a loop device. It lasts until this process exits.
type Device struct {
	Path string
	Dir  string // the mount point, if it gets a file system
}

func (d Device) attribute(name string) string {
	return filepath.Join("/sys/block", filepath.Base(d.Path), name)
}

// New creates a device on the file dir.img.
func New(ctx context.Context, dir string, mib int) (Device, error) {
	// In a sparse or preallocated file, a first write would also commit the journal of the machine's file system.
	file := dir + ".img"
	if err := harness.Exec(ctx, "dd", "if=/dev/zero", "of="+file, "bs=1M", fmt.Sprint("count=", mib), "oflag=direct", "conv=fsync"); err != nil {
		return Device{}, err
	}
	attach := exec.Command("losetup", "--direct-io=on", "--show", "--find", file) // An interruption would leak the device.
	attach.Stderr = os.Stderr
	out, err := attach.Output()
	if err != nil {
		return Device{}, fmt.Errorf("losetup failed: %w", err)
	}
	d := Device{Path: strings.TrimSpace(string(out)), Dir: dir}
	// The kernel postpones the detachment until the last close, so this descriptor stays open.
	_, err = syscall.Open(d.Path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err := errors.Join(err, harness.ExecLines("losetup --detach "+d.Path)); err != nil {
		return Device{}, err
	}
	// Virtual disks often claim to rotate, and storage systems would then use their settings for hard disks.
	return d, os.WriteFile(d.attribute("queue/rotational"), []byte("0"), 0)
}

// Mount creates and mounts an ext4 file system.
func (d Device) Mount(ctx context.Context) error {
	// Discarding or zeroing blocks would deallocate them in the backing file. The type and the
	// journal's size override the defaults for small devices.
	err := harness.Exec(ctx, "mke2fs", "-F", "-t", "ext4", "-T", "default", "-J", "size=64", "-m", "0", "-E", "nodiscard,lazy_itable_init,lazy_journal_init", d.Path)
	if err != nil {
		return err
	}
	return harness.Exec(ctx, "mount", "-t", "ext4", "-o", "noinit_itable,X-mount.mkdir", d.Path, d.Dir)
}

// Counts is what a device has received.
type Counts struct{ ReadBytes, WrittenBytes, Flushes int }

// Counts returns the device's counts.
func (d Device) Counts() (Counts, error) {
	stat, err := os.ReadFile(d.attribute("stat"))
	if err != nil {
		return Counts{}, err
	}
	fields := strings.Fields(string(stat))
	if len(fields) <= flushField {
		return Counts{}, fmt.Errorf("cannot count the flushes of %s: this needs Linux 5.5 or later", d.Path)
	}
	read, readErr := strconv.Atoi(fields[readSectorsField])
	written, writtenErr := strconv.Atoi(fields[writtenSectorsField])
	flushes, err := strconv.Atoi(fields[flushField])
	return Counts{read * 512, written * 512, flushes}, errors.Join(readErr, writtenErr, err)
}
