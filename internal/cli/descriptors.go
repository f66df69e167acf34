package cli

import (
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
)

// descriptors are how many files and connections of each kind a node keeps open at most,
// so that all of them together fit what its process may have.
type descriptors struct {
	connections, halfOpen int // of the node's server
	chunks                int // of each disk
	tables                int // of the masters' store
	sessions              int // of initiators
}

// ownDescriptors is what a node needs besides, if there is plenty: connections to others,
// logs, and files that are open for a moment.
const ownDescriptors = 1024

// share divides limit among what a node has. What the others do not need is left to the
// connections of clients and nodes.
func share(limit int, c *config.Serve) descriptors {
	rest := limit - min(ownDescriptors, limit/4)
	d := descriptors{halfOpen: min(rpc.HalfOpenMax, rest/8)}
	left := rest - d.halfOpen
	if c.Master {
		d.tables = min(kv.TablesDefault, rest/8)
		left -= d.tables
	}
	if n := len(c.Disks); n > 0 {
		d.chunks = min(chunkstore.HandlesDefault, max(rest/3/n, 1))
		left -= n * d.chunks
	}
	if c.Gateway != nil {
		each := max(c.Gateway.Connections, 1)
		d.sessions = min(iscsi.SessionsDefault, max(rest/8/each, 1))
		left -= each * d.sessions
	}
	d.connections = min(rpc.ConnectionsMax, max(left, 1))
	return d
}

// openFilesMax is RLIMIT_NOFILE, which package syscall has raised to the hard limit.
func openFilesMax() int {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 1024 // what it is where nobody has set it
	}
	return int(min(l.Cur, 1<<30))
}

// descriptorsOf is share for this process. It says so if the node could use more.
func descriptorsOf(c *config.Serve, log *slog.Logger) descriptors {
	limit := openFilesMax()
	d := share(limit, c)
	if d != share(1<<30, c) {
		log.Warn("this process may open few files, and so takes fewer connections; set LimitNOFILE=1048576 in its systemd unit, or raise `ulimit -Hn`",
			"files", limit, "connections", d.connections)
	}
	return d
}
