package chunkserver

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
)

// openDisks opens the node's disks, and keeps their order. Disks that were open before are opened in
// parallel. The others may need formatting and take turns, because two paths may lead to one directory.
func (s *Server) openDisks() error {
	current := s.known.current(s.cfg.Disks)
	for _, c := range s.cfg.Disks {
		if !slices.ContainsFunc(current, func(o DiskConfig) bool { return o.Path == c.Path }) {
			s.log.Info("a configured disk was removed from the cluster, and is not opened; to use its directory again, run `ashlar disk add`", "disk", c.Path)
		}
	}
	disks, errs := make([]*disk, len(current)), make([]error, len(current))
	var opening sync.WaitGroup
	var fresh []int
	for i, c := range current {
		if s.known.missing(c.Path) == nil {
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

// OpenDisk identifies a disk that the chunkserver has opened.
type OpenDisk struct {
	ID     ashlar.DiskID // 0 until the disk is registered
	UUID   string        // as in ashlar.DiskStatus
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
