package node

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
)

func TestEverythingANodeKeepsOpenFitsItsLimit(t *testing.T) {
	for _, limit := range []int{256, 1024, 4096, 20_000, 524_288, 1 << 20} {
		for _, disks := range []int{0, 1, 12, 256} {
			c := &config.Serve{Master: true, Disks: make([]config.Disk, disks), Gateway: &config.Gateway{Connections: 4}}
			d := share(limit, c)
			if sum := d.connections + d.halfOpen + disks*d.chunks + d.tables + 4*d.sessions + d.s3*3/2; sum > limit && disks < limit/4 {
				t.Errorf("%d of %d descriptors with %d disks: %+v", sum, limit, disks, d)
			}
			if d.connections < limit/8 && d.connections < rpc.ConnectionsMax && disks < limit/4 {
				t.Errorf("%d connections of %d descriptors with %d disks: %+v", d.connections, limit, disks, d)
			}
			if limit == 1<<20 && d != share(1<<30, c) {
				t.Errorf("what packaging/ashlar.service sets is too little for %d disks: %+v", disks, d)
			}
		}
	}
}

func TestAddedDisksFitTheLimit(t *testing.T) {
	for _, limit := range []int{1024, 4096, 20_000, 65_536} {
		disks := []config.Disk{{Path: "/first"}}
		d := share(limit, &config.Serve{Chunkserver: true, Disks: disks})
		for len(disks) < 200 && d.checkNewDisk(disks, "/new") == nil {
			disks = append(disks, config.Disk{})
		}
		if sum := d.connections + d.halfOpen + d.tables + len(disks)*d.chunks; sum > limit || len(disks) <= spareDisks {
			t.Errorf("%d disks need %d of %d descriptors", len(disks), sum, limit)
		}
		if err := d.checkNewDisk(disks, "/first"); err != nil {
			t.Errorf("a replacement at the same path: %v", err)
		}
	}
}
