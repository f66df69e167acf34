package placement

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Disks of one node can be directories of one file system, or file systems on one drive. Such disks
// are one failure domain. Disks of different nodes are never compared.

// devices is the record of a node that has such disks.
type devices struct {
	node   ashlar.NodeID
	shared []wire.SharedDisk
}

func (d *devices) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &d.node)
	wire.CodeSharedDisks(c, &d.shared)
}

// SetDevices records which disks of a node share a file system or a drive. It ignores a report from
// an earlier session of the node.
func SetDevices(tx Tx, id ashlar.NodeID, m *wire.ReportDevices) error {
	n, ok, err := getNode(tx, id)
	if err != nil || !ok || n.Session != m.Session {
		return err
	}
	if len(m.Shared) > 0 {
		key.Store(tx, key.Devices(id), &devices{id, m.Shared})
	} else if _, ok := tx.Get(key.Devices(id)); ok {
		tx.Delete(key.Devices(id))
	}
	return nil
}

// loadDevices reads the records. It skips the disks that have left their node since its report.
func (v *View) loadDevices(tx Tx) error {
	records, err := loadAll[devices](tx, key.KindDevices)
	v.shared = map[ashlar.DiskID]wire.SharedDisk{}
	for _, r := range records {
		for _, s := range r.shared {
			if d := v.Disks[s.Disk]; d != nil && d.Node == r.node {
				v.shared[s.Disk] = s
			}
		}
	}
	return err
}

// driveDomain returns the failure domain of a disk in a pool whose replicas must be on different disks.
func (v *View) driveDomain(d *Disk) domainKey {
	if s, ok := v.shared[d.ID]; ok {
		return domainKey{node: d.Node, disk: s.Drive}
	}
	return domainKey{disk: d.ID}
}

// FileSystemID identifies a file system of the cluster.
type FileSystemID struct {
	node ashlar.NodeID
	disk ashlar.DiskID
}

// FileSystem returns the file system of a disk. Disks on the same file system have the same free space.
func (v *View) FileSystem(id ashlar.DiskID) FileSystemID {
	if s, ok := v.shared[id]; ok {
		return FileSystemID{v.Disks[id].Node, s.FileSystem}
	}
	return FileSystemID{disk: id}
}

// SharedDrives names the drives that hold more than one usable disk of a pool.
func (v *View) SharedDrives(p *Pool) (names []string) {
	count := map[domainKey]int{}
	for _, id := range v.DiskIDs() {
		if !v.usable(p, id) {
			continue
		}
		d := v.driveDomain(v.Disks[id])
		if count[d]++; count[d] == 2 {
			names = append(names, v.nameOf(d))
		}
	}
	slices.Sort(names)
	return names
}

// part returns one of n equal parts of a file system.
func (u Usage) part(n uint64) Usage {
	u.Total, u.Free, u.Reserve, u.Inodes, u.FreeInodes = u.Total/n, u.Free/n, u.Reserve/n, u.Inodes/n, u.FreeInodes/n
	return u
}
