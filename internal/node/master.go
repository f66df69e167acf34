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
			n.log.Error("the metadata disk failed: this process ends, others go on; mend the disk, or empty "+
				filepath.Join(c.Data, "master")+" so that this master rebuilds itself from the others", "err", err)
			os.Exit(1)
		},
		OnRemoved: func() {
			n.fatal <- cmderr.Hintf(ashlar.E("serve", ashlar.Fenced, c.Name, errors.New("this master was taken out of the cluster")),
				"take master out of its roles; to have it back, empty %s and run `ashlar node add %s %s`", filepath.Join(c.Data, "master"), c.Name, c.Advertise)
		},
	}
	for _, m := range c.Masters {
		conf.Masters = append(conf.Masters, master.Peer{Name: m.Name, Addr: m.Addr})
	}
	n.master, err = master.Start(conf)
	return err
}
