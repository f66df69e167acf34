package chunkserver

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestDisksOnOneFileSystemOrDriveAreReportedAsShared(t *testing.T) {
	got := sharedDisks(map[ashlar.DiskID]Location{
		1: {}, 2: {}, // unknown
		3: {FileSystem: "tmpfs"}, 4: {FileSystem: "tmpfs"},
		5: {"a1", []string{"sda"}}, 6: {"b1", []string{"sdb"}}, 7: {"volume", []string{"sda", "sdb"}},
		8: {"c1", []string{"sdc"}},
	})
	var want []wire.SharedDisk
	for _, d := range [][3]ashlar.DiskID{{3, 3, 3}, {4, 3, 3}, {5, 5, 5}, {6, 6, 5}, {7, 7, 5}} {
		want = append(want, wire.SharedDisk{Disk: d[0], FileSystem: d[1], Drive: d[2]})
	}
	if !slices.Equal(got, want) {
		t.Errorf("the shared disks are %v, want %v", got, want)
	}
}
