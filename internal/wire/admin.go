package wire

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"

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
