package chunkserver

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// openDisks opens the node's disks, and keeps their order. Disks that were open before are opened in
// parallel. The others may need formatting and take turns, because two paths may lead to one directory.
func (s *Server) openDisks() error {
	current := s.diskList.current(s.cfg.Disks)
	disks, errs := make([]*disk, len(current)), make([]error, len(current))
	var opening sync.WaitGroup
	var fresh []int
	for i, c := range current {
		if s.diskList.missing(c.Path) == nil {
			fresh = append(fresh, i)
		} else {
			opening.Go(func() { disks[i], errs[i] = s.openDisk(c) })
		}
	}
	opening.Wait()
	for _, i := range fresh {
		if errors.Join(errs...) == nil {
			disks[i], errs[i] = s.openDisk(current[i])
		}
	}
	s.openMu.Lock()
	defer s.openMu.Unlock()
	s.disks = slices.DeleteFunc(disks, func(d *disk) bool { return d == nil })
	return errors.Join(errs...)
}

// openSuccessors opens the disks that have taken the place of removed disks in configured directories.
// A removal applies to one disk, and not to its directory.
func (s *Server) openSuccessors() {
	for _, c := range s.cfg.Disks {
		if s.diskList.isRemoved(c.Path) {
			go s.openSuccessor(c.Path) // The removed drive may hang, so nothing waits for it.
		}
	}
}

func (s *Server) openSuccessor(dir string) {
	removed, _ := s.diskList.uuidAt(dir)
	m := &wire.OpenDisk{Path: dir}
	found, err := s.examine(m)
	if err != nil || found.UUID == (wire.UUID{}) || found.UUID == removed {
		s.log.Info("a configured disk was removed from the cluster, and is not opened; to use its directory again, run `ashlar disk add`", "disk", dir)
		return
	}
	m.Adopt = found.UUID
	open := func() {
		if err := s.addDisk(m, &found); err != nil {
			s.log.Error("cannot open the disk in the directory of a removed disk; restart the node to try again", "disk", dir, "err", err)
		}
	}
	select {
	case s.changes <- open:
	case <-s.ctx.Done():
	}
}

// OpenDisk identifies a disk that the chunkserver has opened.
type OpenDisk struct {
	ID     ashlar.DiskID // 0 until the disk is registered
	UUID   string        // as in report.DiskStatus
	Path   string
	Failed bool // the disk has failed or stalled since it was opened
}

// OpenDisks lists the disks that the chunkserver has opened. It does no I/O.
func (s *Server) OpenDisks() (out []OpenDisk) {
	s.openMu.Lock()
	defer s.openMu.Unlock()
	for _, d := range s.disks {
		if d.store != nil {
			uuid := d.store.UUID()
			out = append(out, OpenDisk{ID: d.number(), UUID: fmt.Sprintf("%x", uuid[:]), Path: d.path, Failed: d.failed() != nil})
		}
	}
	return out
}
