package node

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// electionTicks is the election timeout in consensus ticks.
const electionTicks = 16

func (n *Node) startMaster() (err error) {
	c := n.conf
	conf := master.Config{
		Name: c.Name, Addr: c.Advertise, Cluster: c.Cluster, Secret: c.Secret, Ring: n.ring,
		Dir: filepath.Join(c.Data, "master"), Tables: n.files.tables, FS: n.fs, Server: n.server, RPC: n.client, Clock: n.clock, Logger: n.log,
		Lease: c.Timing.Lease, Dead: c.Timing.Dead, Renew: c.Timing.Renew, Meter: &n.meter,
		Replicas: c.Pool.Replicas, RepairAfter: c.Pool.RepairAfter, NoWitness: c.Timing.NoWitness, Chunkserver: c.Chunkserver,
		ConsensusTick: c.Timing.Election / electionTicks, ElectionTicks: electionTicks,
		Fatal: func(err error) {
			n.log.Error("the metadata disk failed, so this node is exiting; repair the disk, or empty "+
				filepath.Join(c.Data, "master")+" so that this master is rebuilt from the other masters", "err", err)
			os.Exit(1)
		},
		OnRemoved: func() {
			n.fatal <- cmderr.Hintf(ashlar.E("serve", ashlar.Fenced, c.Name, errors.New("this master was removed from the cluster")),
				"remove the master role from this node's configuration; to make it a master again, empty %s and run `ashlar node add %s %s`", filepath.Join(c.Data, "master"), c.Name, c.Advertise)
		},
	}
	for _, m := range c.Masters {
		conf.Masters = append(conf.Masters, master.Peer{Name: m.Name, Addr: m.Addr})
	}
	n.master, err = master.Start(conf)
	return err
}
