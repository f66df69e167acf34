package node

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// electionTicks is the election timeout in consensus ticks.
const electionTicks = 16

// startMaster starts the master role. On a node that is not a master, the role waits on standby.
func (n *Node) startMaster() (err error) {
	c := n.conf
	conf := master.Config{
		Name: c.Name, Addr: c.Advertise, Rack: c.Rack, Cluster: c.Cluster, Secret: n.firstSecret(), KeyRing: n.keyRing,
		Dir: n.masterDir(), Tables: n.files.tables, FS: n.fs, Server: n.server, RPC: n.client, Clock: n.clock, Logger: n.log,
		Lease: c.Timing.Lease, Dead: c.Timing.Dead, Renew: c.Timing.Renew, Meter: &n.meter,
		Replicas: c.Pool.Replicas, RepairAfter: c.Pool.RepairAfter, NoProofOfDeath: c.Timing.NoProofOfDeath, Chunkserver: c.Chunkserver,
		ConsensusTick: c.Timing.Election / electionTicks, ElectionTicks: electionTicks,
		CacheBytes: cmp.Or(int64(c.MetadataCache), kv.CacheFor(usableMemory(os.DirFS("/")))),
		Fatal: func(err error) {
			n.log.Error("the metadata disk failed, so this node is exiting; repair the disk, or empty "+
				n.masterDir()+" so that this master is rebuilt from the other masters", "err", err)
			os.Exit(1)
		},
		Masters: peersOf(c.Masters), Learned: peersOf(n.storedMasters),
		CheckUnlocked: encryption.ThisMachine().CheckUnlocked, CheckOutside: n.checkBackupDirectory,
	}
	if !c.Chunkserver && c.Gateway == nil { // otherwise the node continues with its other roles
		conf.OnRemoved = func() {
			n.fatal <- cmderr.Hintf(ashlar.E("serve", ashlar.Fenced, c.Name, errors.New("this master was removed from the cluster")),
				"to make this node a master again, run `ashlar node add %s %s` and start it", c.Name, c.Advertise)
		}
	}
	if c.Master {
		n.master, err = master.Start(conf)
		return err
	}
	if n.master, err = master.Standby(conf); err == nil && n.wasMaster() {
		n.master.Activate()
	}
	return err
}

func (n *Node) masterDir() string { return filepath.Join(n.conf.Data, "master") }

func peersOf(masters []config.Master) (peers []master.Peer) {
	for _, m := range masters {
		peers = append(peers, master.Peer{Name: m.Name, Addr: m.Addr})
	}
	return peers
}
