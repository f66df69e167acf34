package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/report"
)

// This file keeps the node's roles and the cluster's record of them in agreement.

// retryEvery is the pause before the node tries again to store the list of masters.
const retryEvery = 5 * time.Second

// loadMasters reads the list of masters that the node has stored.
func (n *Node) loadMasters() []config.Master {
	stored, err := config.LoadMasters(config.MastersFile(n.conf.Data), n.conf.Cluster)
	if err != nil {
		n.log.Warn("cannot read the stored list of masters; using the list in the configuration until the leader sends a new one", "err", err)
	}
	return stored
}

// isListed reports whether a list of masters has this node's name and address.
func (n *Node) isListed(masters []config.Master) bool {
	return slices.Contains(masters, config.Master{Name: n.conf.Name, Addr: n.conf.Advertise})
}

// wasMaster reports whether the node was a master when it last ran. It cannot wait for a leader to say so, because
// the election may need its vote. A master that has been removed no longer has an identity file.
func (n *Node) wasMaster() bool {
	_, err := os.Stat(filepath.Join(n.masterDir(), master.IdentityName))
	return err == nil || n.isListed(n.storedMasters)
}

// mastersChanged receives the leader's list of masters. It does not block.
func (n *Node) mastersChanged(texts []string) {
	masters, err := config.ParseMasters(texts)
	if err != nil {
		n.log.Warn("cannot use the leader's list of masters", "err", err)
		return
	}
	select {
	case <-n.newMasters: // outdated
	default:
	}
	n.newMasters <- masters
}

// followMasters stores each new list of masters, and starts the master role if the list names this node. The role
// starts only after the list is stored, so that it finds the other masters after a restart.
func (n *Node) followMasters(ctx context.Context) {
	var masters []config.Master
	var retry <-chan time.Time
	for {
		select {
		case masters = <-n.newMasters:
		case <-retry:
		case <-ctx.Done():
			return
		}
		n.master.AddPeers(peersOf(masters))
		if err := config.SaveMasters(config.MastersFile(n.conf.Data), n.conf.Cluster, masters); err != nil {
			n.log.Warn("cannot store the list of masters; retrying", "err", err)
			retry = time.After(retryEvery)
			continue
		}
		if !n.master.Active() && n.isListed(masters) {
			n.log.Info("this node was added to the cluster's masters, and is starting the master role")
			n.master.Activate()
		}
	}
}

// deregisterChunkserver runs on a node without the chunkserver role. If the cluster still lists the node as a
// chunkserver, it removes that entry as soon as the entry's disks hold no replicas.
func (n *Node) deregisterChunkserver(ctx context.Context) {
	for retry := (backoff.Backoff{Min: time.Second, Max: time.Minute}); ; {
		pause := retry.Next()
		st, err := n.conn.Status(ctx)
		if err == nil {
			i := slices.IndexFunc(st.Nodes, func(c report.NodeStatus) bool { return c.Name == n.conf.Name })
			if i < 0 || st.Nodes[i].Addr != n.conf.Advertise { // another machine may have the same name
				return
			}
			if _, err = n.conn.RemoveRoles(ctx, n.conf.Name, admin.NodeRoles{Chunkserver: true}); err == nil {
				n.log.Info("this node no longer has the chunkserver role, and has removed its empty disks from the cluster")
				return
			}
			if pause == 8*time.Second { // the previous process is marked down by now
				n.log.Warn("this node no longer has the chunkserver role, but cannot remove its disks from the cluster yet", "err", err, "next", admin.Hint(err))
			}
		}
		if !clock.Sleep(ctx, n.clock, pause) {
			return
		}
	}
}
