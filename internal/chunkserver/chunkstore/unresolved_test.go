package chunkstore

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// A replaced replica is deleted if the primary lists no unresolved chunk. I-16
func TestAnEntryThatAFullDiskRefusedIsSavedByTheNextRetry(t *testing.T) {
	full := true
	fsys := errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if full && strings.Contains(op.Path, unresolvedName+"/") {
			return syscall.ENOSPC
		}
		return nil
	})
	d, k, awaited := &Disk{fs: fsys, dir: "/disk"}, Key{1, 5, 0}, []ashlar.DiskID{7}
	must(t, d.unresolved.load(d))
	must(t, d.unresolved.Add(k, awaited))
	full = false
	must(t, d.unresolved.Add(k, nil))
	var restarted Unresolved
	must(t, restarted.load(d))
	if got := restarted.Awaited(k); !slices.Equal(got, awaited) {
		t.Errorf("after a restart, the chunk waits for %v, want %v", got, awaited)
	}
}
