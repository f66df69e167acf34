package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/ashlarfs/ashlar/test/bench/loop"
)

const (
	loopControl = "/dev/loop-control"
	// Each device has spare space for journals, metadata and the small writes. BlueStore allocates
	// 280 MiB for each of its log files.
	ashlarSpareMiB = 400
	cephSpareMiB   = 480
)

// devices has one device for each server.
type devices []loop.Device

func (s *session) newDevices(ctx context.Context, name string, spareMiB int) (all devices, err error) {
	all = make(devices, serverCount)
	for i := range all {
		if all[i], err = loop.New(ctx, filepath.Join(s.dir, fmt.Sprint(name, i+1)), 2*s.mib+spareMiB); err != nil {
			return nil, fmt.Errorf("cannot create a loop device in %s: %w", s.dir, err)
		}
	}
	return all, nil
}

// mount creates and mounts an ext4 file system on each device.
func (all devices) mount(ctx context.Context) error {
	for _, d := range all {
		if err := d.Mount(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (all devices) flushes() (sum int, err error) {
	for _, d := range all {
		counts, err := d.Counts()
		if err != nil {
			return 0, err
		}
		sum += counts.Flushes
	}
	return sum, nil
}
