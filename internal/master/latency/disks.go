package latency

import (
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// diskFloor is the lowest latency at which a disk can be slow. Healthy SSDs differ widely below it.
	diskFloor = 10 * time.Millisecond
	// readFloor is the lowest read latency that counts. Below it, a disk's reads may only have
	// missed the page cache while those of its peers hit it.
	readFloor = 50 * time.Millisecond
	// loneFloor is the floor for the only disk of its class, which is compared with all disks.
	// No healthy disk of any class is that slow.
	loneFloor = 200 * time.Millisecond
	// idleLoad is a load, in the unit of wire.DiskLatency.Load, that slows no healthy disk down.
	idleLoad = 2 << 20
)

// Disk has the figures of a disk.
type Disk struct {
	wire.DiskLatency
	Labels []string
}

// Latency is the duration of a small synced write, or that of reads if they are slower.
func (d *Disk) Latency() time.Duration {
	if d.Read >= readFloor {
		return max(d.Sync, d.Read)
	}
	return d.Sync
}

// class groups the disks that should be equally fast.
type class struct {
	rotational bool
	labels     string
}

func (d *Disk) class() class {
	return class{d.Rotational, strings.Join(slices.Sorted(slices.Values(d.Labels)), ",")}
}

// slowDisks returns the disks that are now much slower than comparable disks.
func (d *Detector) slowDisks(disks []Disk) (out []Finding) {
	classes := map[class][]Disk{}
	for i := range disks {
		c := disks[i].class()
		classes[c] = append(classes[c], disks[i])
	}
	for _, members := range classes {
		peers, floor := members, diskFloor
		if len(members) == 1 {
			peers, floor = disks, loneFloor
		}
		fastest := members[0].Latency()
		for i := range peers {
			fastest = min(fastest, peers[i].Latency())
		}
		for i := range members {
			disk := &members[i]
			f := Finding{Subject: Subject{Disk: disk.Disk}, Latency: disk.Latency(), Typical: fastest}
			if !d.exceeds(f, floor) {
				continue // which spares most disks a pass over all peers
			}
			var ok bool
			if f.Typical, ok = d.typical(disk, peers); ok && d.exceeds(f, floor) {
				f.Reads = !d.exceeds(Finding{Subject: f.Subject, Latency: disk.Sync, Typical: f.Typical}, floor)
				out = append(out, f)
			}
		}
	}
	return out
}

// typical returns the median latency of the peers that are about as busy as a disk, or busier. It
// returns false if there is no such peer: the disk's load may then explain its latency. Load does
// not excuse a disk that is already known to be slow.
func (d *Detector) typical(disk *Disk, peers []Disk) (time.Duration, bool) {
	least := disk.Load / 3 * 2
	if disk.Load <= idleLoad || d.isSlow(Subject{Disk: disk.Disk}) {
		least = 0
	}
	var all []time.Duration
	for i := range peers {
		if p := &peers[i]; p.Disk != disk.Disk && p.Load >= least {
			all = append(all, p.Latency())
		}
	}
	if len(all) == 0 {
		return 0, false
	}
	return median(all), true
}
