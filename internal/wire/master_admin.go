package wire

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// GetStatus asks the leader for the state of the cluster. Answer:
// StatusReply.
//
//wire:message 192
type GetStatus struct{}

// StatusReply is a Status as JSON, packed by gzip if it is long: it is for people and scripts, grows with
// every release, and is what the -json option prints.
//
//wire:message 193
type StatusReply struct {
	JSON []byte `wire:"BodyMax-64"`
}

// Set replaces the reply's content by s.
func (m *StatusReply) Set(s *Status) (err error) {
	if m.JSON, err = json.Marshal(s); err != nil || len(m.JSON) <= statusPlain {
		return err
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err = z.Write(m.JSON); err == nil {
		err = z.Close()
	}
	m.JSON = b.Bytes()
	return err
}

// Limits of a Status: it is sent as it is up to statusPlain bytes, and packed
// by gzip above; StatusMax is the most it may unfold to.
const (
	statusPlain = 256 << 10
	StatusMax   = 64 << 20
)

// unpacked returns the JSON as it was before it was packed.
func (m *StatusReply) unpacked() ([]byte, error) {
	if !bytes.HasPrefix(m.JSON, []byte{0x1f, 0x8b}) {
		return m.JSON, nil
	}
	z, err := gzip.NewReader(bytes.NewReader(m.JSON))
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(z, StatusMax+1))
	if err == nil && len(b) > StatusMax {
		err = fmt.Errorf("the decompressed cluster status exceeds the limit of %d bytes", StatusMax)
	}
	return b, err
}

// Get parses the reply's content.
func (m *StatusReply) Get() (*Status, error) {
	s := new(Status)
	b, err := m.unpacked()
	if err == nil {
		err = json.Unmarshal(b, s)
	}
	if err != nil {
		return nil, ashlar.E("status", ashlar.Corrupt, "", err)
	}
	return s, nil
}

// SetPool creates a pool, or with Update changes one. Answer: Empty.
//
//wire:message 194 change
type SetPool struct {
	Name     string `wire:"nameMax"`
	Update   bool
	Replicas uint8         // 1 to ashlar.ReplicasMax; 0 leaves it
	WriteMin uint8         // 0 leaves it
	Domain   ashlar.Domain // 0 leaves it
	Labels   []string      `wire:"LabelsMax,labelTextMax"` // every one must be on a disk for it to be used
	Relabel  bool          // Labels replaces those of an existing pool
	// RepairBytes is how many bytes a second each chunkserver may send for
	// repair and movement; 0 leaves it, RepairDefault sets the default.
	RepairBytes uint64
	Pause       bool   // stop repair and movement
	Resume      bool   // let them go on
	RepairAfter uint64 // milliseconds a disk may be away before it is replaced; 0 leaves it
}

// RepairDefault as SetPool.RepairBytes sets the default.
const RepairDefault = ^uint64(0)

// DeletePool removes a pool that no volume uses. Answer: Empty.
//
//wire:message 195 change
type DeletePool struct {
	Name string `wire:"nameMax"`
}

// SetVolume creates a volume, or with Update changes one: Rename if set, and
// the policy for new files if its ChunkSize is set. Answer: VolumeReply.
//
//wire:message 196 change
type SetVolume struct {
	Name   string `wire:"nameMax"`
	Update bool
	Rename string `wire:"nameMax"`
	Pool   string `wire:"nameMax"` // "" for the default pool; only at creation
	Policy ashlar.Policy
	Mode   uint16 // of the root directory, at creation
	UID    uint32
	GID    uint32
}

// DeleteVolume removes a volume: an empty one, or with Force all its content
// too, in the background. Answer: Empty.
//
//wire:message 197 change
type DeleteVolume struct {
	Name  string `wire:"nameMax"`
	Force bool
}

// SetDisk changes a disk: Drain moves its data to others (Undrain stops
// that), Remove forgets a drained or dead one, Relabel replaces its labels, Accept
// has one that is older than it was be gone on with when it comes next.
// Answer: Empty.
//
//wire:message 198 change
type SetDisk struct {
	Disk    ashlar.DiskID
	Drain   bool
	Undrain bool
	Remove  bool
	Force   bool // remove although groups still name it, or accept although it missed a restore
	Relabel bool
	Labels  []string `wire:"LabelsMax,labelTextMax"`
	Accept  bool
}

// SetNode changes a chunkserver: Drain drains all its disks, Remove forgets a
// node whose disks are all removed. Answer: Empty.
//
//wire:message 199 change
type SetNode struct {
	Name    string `wire:"nameMax"`
	Drain   bool
	Undrain bool
	Remove  bool
}

// AddMaster adds a member to the consensus group, as a learner until it has
// caught up, then as a voter unless Learner is set. The new master is started
// with an empty data directory and finds its member id by its name. Answer:
// Empty, once the membership change is committed.
//
//wire:message 200
type AddMaster struct {
	Name    string `wire:"nameMax"`
	Addr    string `wire:"textMax"`
	Learner bool
}

// RemoveMaster takes a member out of the consensus group. Answer: Empty.
//
//wire:message 201
type RemoveMaster struct {
	Name string `wire:"nameMax"`
}

// TransferLeader asks the leader to hand over, to the named master or to the
// most caught-up one. Answer: Empty.
//
//wire:message 202
type TransferLeader struct {
	Name string `wire:"nameMax"`
}

// The messages for the redundancy of pools.

// ChangePool is SetPool with a check for reduced redundancy. Answer: Empty.
//
//wire:message 1740 change
type ChangePool struct {
	SetPool
	// Force allows a change that reduces the redundancy of a pool in use.
	Force bool
	// Provisional says that Replicas and WriteMin are not an administrator's decision. They may then exceed the failure domains.
	Provisional bool
}

// GetInitialReplicas asks a master for the setting pool.replicas of its configuration. Answer: InitialReplicas.
//
//wire:message 1741
type GetInitialReplicas struct{}

// InitialReplicas answers GetInitialReplicas.
//
//wire:message 1742
type InitialReplicas struct {
	Replicas uint8 // 0 if the setting is absent
}

// With these settings, an acknowledged write is in two failure domains, even while a third is down.
const (
	SafeReplicas = 3
	SafeWriteMin = 2
)

// Redundancy is the settings of a pool that protect its data.
type Redundancy struct {
	Replicas, WriteMin uint8
	Domain             ashlar.Domain
}

// DefaultReplicas returns the number of replicas of a new pool whose disks span a number of failure domains.
func DefaultReplicas(domains int) uint8 {
	if domains == 0 { // the disks are yet to come
		return 2
	}
	return uint8(min(domains, SafeReplicas))
}

// Shortage returns why a pool whose disks span some failure domains cannot get the settings r, or "" if it can.
// lacking is the number of failure domains that the pool lacks already, so a pool can always be improved.
// A pool without any disk passes, because it may be created before its nodes join.
func (r Redundancy) Shortage(domains, lacking int) string {
	if domains == 0 || int(r.Replicas)-domains <= max(lacking, 0) {
		return ""
	}
	unit := r.Domain.String()
	if r.Domain == ashlar.DomainDisk {
		unit = "drive"
	}
	return fmt.Sprintf("%d replicas need %[1]d %[2]ss, but the pool's disks span only %[3]d; first add a disk of another %[2]s, or choose fewer replicas or another failure domain",
		r.Replicas, unit, domains)
}

// WithReplicas returns the settings with another number of replicas, and the write-min that follows from it.
// After a reduction, writes still continue when one replica fails.
func (r Redundancy) WithReplicas(n uint8) Redundancy {
	if n < r.Replicas {
		r.WriteMin = min(r.WriteMin, n-1)
	}
	r.Replicas, r.WriteMin = n, max(r.WriteMin, 1)
	if n >= SafeReplicas {
		r.WriteMin = max(r.WriteMin, SafeWriteMin)
	}
	return r
}

// Reduction describes the protection that a change to next removes. It returns "" if there is none.
func (r Redundancy) Reduction(next Redundancy) string {
	var effects []string
	if next.Replicas < r.Replicas {
		effects = append(effects, fmt.Sprintf("lowering replicas from %d to %d deletes replicas of the pool's data", r.Replicas, next.Replicas))
	}
	if next.WriteMin < r.WriteMin {
		effects = append(effects, fmt.Sprintf("lowering write-min from %d to %d lets the pool acknowledge writes that are on fewer disks", r.WriteMin, next.WriteMin))
	}
	if next.Domain < r.Domain && r.Replicas > 1 && next.Replicas > 1 {
		effects = append(effects, fmt.Sprintf("lowering the failure domain from %v to %v lets all replicas share one %[1]v", r.Domain, next.Domain))
	}
	return strings.Join(effects, ", and ")
}

// NeedsForce ends the text of a refusal that the request's Force would override. Only the text and the kind of
// an error cross the network.
const NeedsForce = "; to allow that, add --force"

// The messages for the pools of directories. All requests are bodies of an Operation.

// DirectoryPoolsMax is the most directories that one ListDirectoryPools examines.
const DirectoryPoolsMax = 128

// AssignPool sets the pool for new files below a directory. For the root, it changes the volume's pool.
// An empty Pool removes the assignment. Answer: Empty.
//
//wire:message 1360 change
type AssignPool struct {
	Inode ashlar.Inode
	Pool  string `wire:"nameMax"`
}

// GetPool asks for the pool of a regular file, or for the pool of new files in a directory. Answer: DirectoryPool.
//
//wire:message 1361
type GetPool struct {
	Inode ashlar.Inode
}

// DirectoryPool is a pool, and the directory to which it is assigned.
//
//wire:message 1362
type DirectoryPool struct {
	Path string `wire:"ashlar.PathMax"` // empty for the pool of a regular file, and if the path is too long
	Pool string `wire:"nameMax"`
}

// ListDirectoryPools lists the assignments below the root of a volume. Answer: DirectoryPools.
//
//wire:message 1363
type ListDirectoryPools struct {
	Volume ashlar.VolumeID
	// After is 0 for the first page, and otherwise the Next of the previous page.
	After uint64
}

// DirectoryPools is a page of assignments. Next is 0 on the last page.
//
//wire:message 1364
type DirectoryPools struct {
	List []DirectoryPool `wire:"DirectoryPoolsMax"`
	Next uint64
}

// ReleasePool prepares a DeletePool. It detaches a pool from the volumes that have another pool as their own
// and no longer use this one. It fails with Busy if such a volume still uses the pool. The leader may have to
// read all inodes. Answer: Empty.
//
//wire:message 1365
type ReleasePool struct {
	Name string `wire:"nameMax"`
}

// Messages that add, replace and release the disks of a running node.
// docs/internals/protocol/cluster.md describes their use.

// AddDisk asks the leader to put a directory of a chunkserver into service. It is safe to repeat.
// Answer: FoundDisk.
//
//wire:message 1300
type AddDisk struct {
	Node       string `wire:"nameMax"`
	Path       string `wire:"ashlar.PathMax"`
	SystemDisk bool   // the directory may be on a file system of the node's operating system
}

// OpenDisk makes a chunkserver format and open an empty directory. The chunkserver opens an existing
// disk only if Adopt is its UUID, and otherwise describes it. Answer: FoundDisk.
//
//wire:message 1301
type OpenDisk struct {
	Path       string `wire:"ashlar.PathMax"`
	SystemDisk bool
	Adopt      UUID
}

// FoundDisk describes the disk in a directory.
//
//wire:message 1302
type FoundDisk struct {
	UUID      UUID
	Open      bool // the chunkserver has opened it
	HasChunks bool // it is not open, and contains chunk files
}

// ReplaceDisk drains the disk Old in favor of New. The leader removes Old when it is empty. Answer: Empty.
//
//wire:message 1303 change
type ReplaceDisk struct{ Old, New ashlar.DiskID }

// FindRetiredDisks asks which of a chunkserver's disks an administrator has removed. Answer: RetiredDisks.
//
//wire:message 1304
type FindRetiredDisks struct {
	Disks []UUID `wire:"DisksMax"`
}

// RetiredDisks lists the disks that their chunkserver must close, and not open again.
//
//wire:message 1305
type RetiredDisks struct {
	Disks []UUID `wire:"DisksMax"`
}
