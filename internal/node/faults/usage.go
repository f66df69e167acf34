package faults

import (
	"errors"
	"slices"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// shownFS shows a disk that a rule fills up, or makes scarce, as the system
// would.
type shownFS struct {
	vfs.FS
	set *Set
}

func (f shownFS) Usage(name string) (vfs.Usage, error) {
	u, err := f.FS.Usage(name)
	if err == nil {
		u.Free = f.set.free(name, u.Free)
	}
	return u, err
}

// Finished implements vfs.Counter: a disk works unless a rule has it stall.
func (f shownFS) Finished(name string) func() uint64 {
	n := uint64(0)
	return func() uint64 {
		if !f.set.stalls(name) {
			n++
		}
		return n
	}
}

// stalls tells whether a rule has operations below a path stall, or on the disk
// that holds it.
func (s *Set) stalls(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.rules, func(r *rule) bool {
		return r.stall > 0 && (r.under(name) || strings.HasPrefix(r.prefix, absolute(name)+"/"))
	})
}

// free is what is shown as free of the disk that holds name.
func (s *Set) free(name string, free uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.rules {
		if !r.under(name) {
			continue
		}
		if errors.Is(r.err, syscall.ENOSPC) {
			s.strike(r)
			free = 0
		}
		if r.scarce && r.free < free {
			s.strike(r)
			free = r.free
		}
	}
	return free
}
