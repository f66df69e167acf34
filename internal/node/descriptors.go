package node

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// descriptors limits the open files and connections of each kind, so that their sum fits the process's
// limit.
type descriptors struct {
	connections, halfOpen int // of the node's server
	chunks                int // per disk; open disks borrow the share that is reserved for future disks
	disks                 int // that can be open with that many chunks
	tables                int // of the masters' store
	sessions              int // of initiators
	s3                    int // connections of S3 clients; half as many more may be half-open
}

// ownDescriptors is the most that is reserved for outgoing connections, logs and briefly opened files.
const ownDescriptors = 1024

// s3Connections is the most connections of S3 clients.
const s3Connections = 2048

// spareDisks is the least number of disks that can be added to a running node.
const spareDisks = 4

// share divides limit among the roles of a node. The remainder goes to incoming connections, and then to further disks.
func share(limit int, c *config.Serve) descriptors {
	rest := limit - min(ownDescriptors, limit/4)
	d := descriptors{halfOpen: min(rpc.HalfOpenMax, rest/8)}
	left := rest - d.halfOpen
	d.tables = min(kv.TablesDefault, rest/8) // every node can become a master while it runs
	left -= d.tables
	perDisk := 0
	if len(c.Disks) > 0 || c.Chunkserver {
		d.disks = len(c.Disks) + spareDisks
		each := max(rest/3/d.disks, 1)
		catalog := min(2*pebbleenv.OpenFiles, each/8) // only large catalogs and their mirrors have many tables
		d.chunks = min(chunkstore.HandlesDefault, each-catalog)
		perDisk = d.chunks + catalog
		left -= d.disks * perDisk
	}
	if c.Gateway != nil {
		each := max(c.Gateway.Connections, 1)
		d.sessions = min(iscsi.SessionsDefault, max(rest/8/each, 1))
		d.s3 = min(s3Connections, max(rest/16, 2))
		left -= each*d.sessions + d.s3 + d.s3/2
	}
	d.connections = min(rpc.ConnectionsMax, max(left, 1))
	if perDisk > 0 {
		d.disks = min(d.disks+max(left-d.connections, 0)/perDisk, wire.DisksMax)
	}
	return d
}

// descriptorsOf divides the limit of this process. It warns if the limit is too low.
func descriptorsOf(c *config.Serve, log *slog.Logger) descriptors {
	limit := socket.OpenFilesMax()
	d, ample := share(limit, c), share(1<<30, c)
	if ample.disks = d.disks; d != ample {
		log.Warn("the open file limit is low, so this node accepts fewer connections; "+raiseFileLimit,
			"files", limit, "connections", d.connections)
	}
	return d
}

const raiseFileLimit = "set LimitNOFILE=1048576 in its systemd unit, or raise `ulimit -Hn`"

// checkNewDisk fails if no descriptors remain for a disk in dir. A replacement in the same directory reuses
// the old disk's descriptors.
func (d descriptors) checkNewDisk(current []config.Disk, dir string) error {
	if len(current) < d.disks || d.disks == wire.DisksMax || slices.ContainsFunc(current, func(o config.Disk) bool { return o.Path == dir }) {
		return nil
	}
	return fmt.Errorf("the node has file descriptors for only %d disks; %s, and restart it", d.disks, raiseFileLimit)
}
