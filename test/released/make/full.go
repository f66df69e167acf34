package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/released"
)

// playFull writes until every disk has only its reserve left, and stops the nodes cleanly.
func playFull(ctx context.Context, s *scene) error {
	if err := s.fillDisks(ctx); err != nil {
		return err
	}
	return errors.Join(s.stopCleanly(), s.measureSpace())
}

// playOverfull is playFull, but another program then takes the reserve of one disk.
func playOverfull(ctx context.Context, s *scene) error {
	if err := s.fillDisks(ctx); err != nil {
		return err
	}
	// The stop frees a few blocks, which the program takes too.
	disk := released.DiskDir(s.Dir, "n3")
	return errors.Join(released.LeaveFree(disk, 0), s.stopCleanly(), released.LeaveFree(disk, 0), s.measureSpace())
}

func (s *scene) fillDisks(ctx context.Context) error {
	s.write("kept", 0, mib+100)
	s.clone("kept", "kept-clone")
	s.write("kept", 100*kib, 100*kib)
	// Smaller writes take the space that larger ones have left.
	for i, length := range []int64{4 * mib, 64 * kib, 4 * kib} {
		s.truncate(fmt.Sprint(released.Filler, i), 0)
		f, err := s.open(fmt.Sprint(released.Filler, i))
		if err = errors.Join(s.err, err); err != nil {
			return err
		}
		for offset := int64(0); err == nil; offset += length {
			err = s.tryWrite(f, offset, length, released.Synced)
		}
		_ = f.Close() // It may repeat the error.
		if !errors.Is(err, syscall.ENOSPC) {
			return err
		}
	}
	return s.await(ctx, "all disks are full", func(status report.Status) bool {
		return !slices.ContainsFunc(status.Disks, func(d report.DiskStatus) bool { return d.State != "full" })
	})
}

func (s *scene) measureSpace() error {
	s.spaces = map[string]released.Space{}
	for node, d := range s.devices {
		free, err := released.FreeSpace(d.Path())
		if err != nil {
			return err
		}
		s.spaces[node] = released.Space{FileSystem: fileSystem, Size: deviceSize, Free: free}
	}
	return nil
}

// checkFull requires that the files fill the disks, because the archive lacks the ballast.
func checkFull(all disks) error {
	for node, d := range all {
		var bytes int
		for _, c := range d.chunks {
			bytes += len(c.blocks) * ashlar.BlockSize
		}
		state := fmt.Sprintf("%s has %d MiB of data, and has stopped cleanly: %v", node, bytes/mib, d.stopped)
		if bytes < deviceSize/2 {
			return errors.New(state)
		}
		log.Print(state)
	}
	return nil
}
