package sim

import "github.com/ashlarfs/ashlar/test/sim/harddisk"

// withHardDisks gives the chunkservers modelled hard disks.
const withHardDisks = "hard-disks"

// reserveShare is the fraction of a small disk that stays in reserve. The product's default of at
// least 1 GiB would exceed the disk.
const reserveShare = 50

// drawHardDisk draws the disks of a seed. Their caches are small enough for a short run to miss them.
func drawHardDisk(seed uint64) *harddisk.Config {
	return &harddisk.Config{Cache: 256 << 10 << newRand(seed, withHardDisks+" values").IntN(6)}
}

// attach gives a machine a new disk. The first disk holds the data directory, and is never a hard disk.
func (m *Machine) attach(d *Disk) {
	if conf := &m.c.conf; len(m.disks) > 0 && conf.HardDisk != nil {
		d.model = harddisk.New(*conf.HardDisk)
		d.mem.SetCapacity(conf.DiskBytes)
	}
	m.disks = append(m.disks, d)
}

// hardDisks returns the modelled disks of all machines.
func (c *Cluster) hardDisks() (out []*Disk) {
	for _, m := range c.machines {
		for _, d := range m.disks {
			if d.model != nil {
				out = append(out, d)
			}
		}
	}
	return out
}
