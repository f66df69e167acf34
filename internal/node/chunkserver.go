package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// bootIDFile holds an identifier that changes at each boot. A new one tells the chunkserver that unsynced
// data is gone.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

func (n *Node) startChunkserver(ctx context.Context) (err error) {
	c := n.conf
	conf := chunkserver.Config{
		Name: c.Name, Addr: c.Advertise, Rack: c.Rack, DataDir: filepath.Join(c.Data, chunkserver.DataDirName),
		Cluster: c.Cluster, Secret: n.firstSecret(), Ring: n.keyRing, FS: n.fs, Server: n.server, RPC: n.client,
		Leader: n.leader, Process: n.process, Meter: &n.meter, Rotational: vfs.Rotational, Locate: locate,
		Clock: n.clock, Logger: n.log, CheckNewDisk: n.checkNewDisk, CheckDir: n.encryption.Check,
		Descriptors: chunkstore.NewDescriptorPool(n.files.disks * n.files.chunks),
	}
	n.supervisor.supervise(&conf)
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		return err
	}
	conf.BootID = strings.TrimSpace(string(boot))
	for _, d := range c.Disks {
		if slices.ContainsFunc(n.disks, func(o config.Disk) bool { return o.Path == d.Path }) { // unless it was removed
			if err := makeDisk(d.Path, n.encryption.Check); err != nil {
				return err
			}
		}
		conf.Disks = append(conf.Disks, chunkserver.DiskConfig{Path: d.Path, Labels: d.Labels, Reserve: d.Reserve, Catalog: d.Catalog})
	}
	n.chunkserver, err = chunkserver.Start(ctx, conf)
	return err
}

// makeDisk creates the directory of a new disk. It ignores a failed disk, on which stat fails (such as XFS
// after a shutdown). The chunkserver then leaves that disk out, and the node starts without it. The same
// applies to a missing directory that check refuses.
func makeDisk(dir string, check func(dir string) error) error {
	if _, err := os.Stat(dir); vfs.OfDisk(err) || err != nil && check(dir) != nil {
		return nil
	}
	return os.MkdirAll(dir, 0o755)
}
