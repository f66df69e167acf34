// Package ashlar defines the types that all parts of Ashlar share: identifiers, limits, file
// attributes, layouts, locks and errors. Ashlar is a highly available store for files and
// block devices.
//
// This package does not connect to a cluster, and it imports only the standard library. Use
// [github.com/ashlarfs/ashlar/client] to read and write files and images, and
// [github.com/ashlarfs/ashlar/admin] to administer a cluster. The status of a cluster and the other
// reports are in [github.com/ashlarfs/ashlar/report].
//
// # Errors
//
// Errors from both packages carry a [Kind], which you can test with [errors.Is]:
//
//	if errors.Is(err, ashlar.NotExist) {
//		// The volume, image or file does not exist.
//	}
//
// Do not match the text of an error. It can change between releases.
//
// # Terms
//
//   - A master stores the metadata. The masters form a Raft group and elect a leader.
//   - A chunkserver stores file and image data on its disks.
//   - An object is the data of one file or image. It is divided into chunks.
//   - A placement group is a set of disks that hold the replicas of the same chunks.
//   - A layer is one copy-on-write level of an object. Snapshots and clones share layers.
//   - A session is a client's registration with the masters. It owns the client's locks and expires
//     when the client stops renewing it.
//   - A document is a configuration record that the masters store.
package ashlar

import (
	"encoding/hex"
	"fmt"
)

// ClusterID is the UUID of a cluster, assigned when the cluster is created. Ashlar records it in
// its on-disk files and checks it on every connection.
type ClusterID [16]byte

// String formats the ID as a UUID: hexadecimal digits in groups of 8-4-4-4-12.
func (id ClusterID) String() string {
	h := hex.EncodeToString(id[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// IsZero reports whether the ID is unset.
func (id ClusterID) IsZero() bool { return id == ClusterID{} }

// ParseClusterID parses the format that [ClusterID.String] returns.
func ParseClusterID(s string) (ClusterID, error) {
	var id ClusterID
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return id, fmt.Errorf("invalid cluster ID %q: expected a UUID (hexadecimal digits in groups of 8-4-4-4-12)", s)
	}
	b, err := hex.DecodeString(s[:8] + s[9:13] + s[14:18] + s[19:23] + s[24:])
	if err != nil {
		return id, fmt.Errorf("invalid cluster ID %q: %w", s, err)
	}
	copy(id[:], b)
	return id, nil
}

// Identifiers are never reused. An identifier that belongs to a metadata partition has the
// partition number in its top [PartitionBits] bits.
type (
	// Partition identifies a metadata partition. Partition 0 holds the state of the cluster itself.
	Partition uint16
	// History counts the restores and forced recoveries of a cluster. Servers reject anything that
	// was issued under an earlier history.
	History uint32
	// MemberID identifies a master in the Raft group.
	MemberID uint64
	// NodeID identifies a node. The masters assign it when the node first registers.
	NodeID uint32
	// DiskID identifies a disk. It is stored in the disk's identity file.
	DiskID uint32
	// PGID identifies a placement group.
	PGID uint32
	// Epoch is the version of a placement group's membership. Chunkservers reject requests that
	// carry another epoch.
	Epoch uint64
	// Generation is the version of an object. It increases when the object changes its owner, is
	// truncated, or is frozen for a snapshot.
	Generation uint64
	// Inode identifies a file, directory or special file.
	Inode uint64
	// LayerID identifies a copy-on-write layer. The ID of an object's top layer also identifies the
	// object.
	LayerID uint64
	// VolumeID identifies a volume.
	VolumeID uint32
	// SessionID identifies a session with the masters.
	SessionID uint64
	// Incarnation identifies one run of a process, or one registration of a chunkserver. It is never zero.
	// The registrations of one process have rising numbers.
	Incarnation uint64
)

// PartitionBits is the number of top bits of an [Inode], [LayerID] or [SessionID] that hold its
// metadata partition.
const PartitionBits = 12

// PartitionOf returns the partition that issued an Inode, LayerID or
// SessionID.
func PartitionOf[T ~uint64](id T) Partition { return Partition(uint64(id) >> (64 - PartitionBits)) }

// InPartition returns the identifier with sequence number n in partition p.
func InPartition[T ~uint64](p Partition, n uint64) T {
	return T(uint64(p)<<(64-PartitionBits) | n&(1<<(64-PartitionBits)-1))
}

// RootInode is the lowest inode number in use. Each volume has its own root inode, which
// [VolumeStatus] reports in Root.
const RootInode Inode = 1

// Limits and fixed sizes.
const (
	// NameMax is the maximum length of a file name, in bytes. A longer name fails with
	// ENAMETOOLONG.
	NameMax = 255
	// PathMax is the maximum length of a path that a client resolves, in bytes.
	PathMax = 4096
	// SymlinkMax is the maximum length of a symbolic link's target, in bytes.
	SymlinkMax = 4095
	// XattrNameMax and XattrValueMax limit the name and the value of an extended attribute, in
	// bytes.
	XattrNameMax  = 255
	XattrValueMax = 64 << 10
	// LinkMax is the maximum number of hard links to a file.
	LinkMax = 1 << 20
	// FileSizeMax is the maximum size of a file, in bytes (16 TiB).
	FileSizeMax = 16 << 40
	// BlockSize is the size of a block, in bytes. Chunkservers keep a checksum and an allocation
	// state for each block.
	BlockSize = 4096
	// RegionSize is the size of a region, in bytes. A chunk records the epoch of the last change to
	// each region.
	RegionSize = 64 << 10
	// ChunkSizeMin and ChunkSizeMax are the minimum and maximum chunk size of a layout, in bytes.
	ChunkSizeMin = 64 << 10
	ChunkSizeMax = 64 << 20
	// ChunkSizeFile is the default chunk size of files, in bytes.
	ChunkSizeFile = 64 << 20
	// StripeWidthMax is the maximum number of placement groups in one segment of a layout.
	StripeWidthMax = 8
	// ReplicasMax is the maximum number of replicas in a pool.
	ReplicasMax = 5
	// IOMax is the maximum payload of one read or write request, in bytes.
	IOMax = 1 << 20
	// SessionWindow is the maximum number of metadata operations that a session can have in flight.
	SessionWindow = 1024
	// WriteWindow is the maximum number of data writes that a session can have in flight.
	WriteWindow = 1024
	// GroupsMax is the maximum number of supplementary groups in a [Cred].
	GroupsMax = 1024
)
