package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/test/released"
)

// playPowerLoss cuts the power of all nodes while files have unsynced writes, and others are being synced.
func playPowerLoss(_ context.Context, s *scene) error {
	const size, filesOfEachKind = 512 * kib, 3
	files := map[string][]*os.File{}
	for _, kind := range []string{"unchanged", "overwritten", "appended", "sparse", "empty", "cloned", "syncing"} {
		for i := range filesOfEachKind {
			name := fmt.Sprintf("%s-%d", kind, i)
			switch kind {
			case "empty":
				s.truncate(name, 0)
			case "sparse":
				s.write(name, size-ashlar.BlockSize, ashlar.BlockSize)
			case "cloned":
				s.write(name, 0, size)
				s.clone(name, name+"-clone")
			default:
				s.write(name, 0, size)
			}
			f, err := s.open(name)
			if err = errors.Join(s.err, err); err != nil {
				return err
			}
			defer f.Close()
			files[kind] = append(files[kind], f)
		}
	}
	for _, d := range s.devices { // `dev up` does not sync the configuration.
		if _, err := released.FreeSpace(d.Path()); err != nil {
			return err
		}
	}

	var started, writers sync.WaitGroup
	defer writers.Wait()
	defer s.killMount()
	for _, f := range files["syncing"] {
		started.Add(1)
		writers.Go(func() {
			err := s.tryWrite(f, 0, 64*kib, released.Synced)
			for started.Done(); err == nil; {
				err = s.tryWrite(f, 0, 64*kib, released.Synced)
			}
		})
	}
	started.Wait()
	for kind, offset := range map[string]int64{"overwritten": 32 * kib, "appended": size, "sparse": 0, "empty": 0, "cloned": 32 * kib} {
		for _, f := range files[kind] {
			// Some blocks are written twice.
			if err := errors.Join(s.tryWrite(f, offset, 192*kib, released.Acknowledged), s.tryWrite(f, offset+128*kib, 192*kib, released.Acknowledged)); err != nil {
				return err
			}
		}
	}
	return s.cutPower()
}

// cutPower cuts the power of all nodes at one instant, and mounts their file systems again.
func (s *scene) cutPower() error {
	var pids []int
	for _, node := range released.ScenarioNodes {
		pid, err := s.PID(node)
		if err != nil {
			return err
		}
		pids = append(pids, pid)
	}
	err := s.signal(syscall.SIGSTOP, released.ScenarioNodes...)
	for i, node := range released.ScenarioNodes {
		// With each of these seeds, the device keeps another half of the sectors in its cache.
		err = errors.Join(err, writeBack(released.DiskDir(s.Dir, node)), s.devices[node].Cut(uint64(i+1)))
	}
	for _, pid := range pids { // The files with the IDs are unreadable now.
		err = errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
	}
	s.killMount()
	s.Stop()
	for _, d := range s.devices {
		err = errors.Join(err, d.Mount())
	}
	return err
}

// writeBack does what the kernel may do at any time: a third of the chunk files reach the medium, and the
// others reach the device's cache. Otherwise the power loss would drop all unsynced writes, and tear none.
func writeBack(disk string) error {
	names, err := filepath.Glob(filepath.Join(disk, "chunks/*/*/*"))
	rand.Shuffle(len(names), reflect.Swapper(names))
	for i, name := range names {
		f, openErr := os.Open(name)
		if openErr != nil {
			return openErr
		}
		if i < len(names)/3 {
			err = errors.Join(err, f.Sync())
		}
		err = errors.Join(err, unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT), f.Close())
	}
	return err
}

func checkPowerLoss(all disks) error {
	for node, d := range all {
		diff, torn := all.compare(node, everyChunk), 0
		for _, c := range d.chunks {
			torn += c.torn
		}
		state := fmt.Sprintf("%s is unclean: %v, has %d torn blocks, and differs by these chunks: %+v", node, d.unclean(), torn, diff)
		if !d.unclean() || torn == 0 || diff.changed == 0 {
			return errors.New(state)
		}
		log.Print(state)
	}
	return nil
}
