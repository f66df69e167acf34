package wire

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/sys/release"
)

const (
	kindGetBuild Kind = 1000
	kindBuild    Kind = 1001
	kindActivate Kind = 1002

	kindGetCapability    Kind = 1140
	kindActiveCapability Kind = 1141
)

var (
	_ = register[GetBuild]()
	_ = register[Build]()
	_ = register[Activate]()
	_ = register[GetCapability]()
	_ = register[ActiveCapability]()
)

// Capability is a rule or format that works only if every node knows it. Capabilities are ordered:
// each includes all lower ones. See docs/internals/protocol/capabilities.md.
type Capability uint8

// The capabilities. Their numbers are stored and sent, so only append to the list.
const (
	// CapabilityS3Rights covers data-only S3 keys and the maximum retention of object locks.
	CapabilityS3Rights Capability = iota + 1
	// CapabilityImageWriters covers the record of an image's last writer and unsynced writes.
	CapabilityImageWriters
	// CapabilityMergeDown covers downward merges and base layers.
	CapabilityMergeDown
	// CapabilityContentDigests covers the content digests in the catalogs of disks.
	CapabilityContentDigests
	// CapabilityLogArchive covers the archive of the Raft log on the data disks.
	CapabilityLogArchive
	// CapabilityServerSID covers the stored SID of the SMB server.
	CapabilityServerSID
	// CapabilityBackupFormat2 covers version 2 of the backup format, and the policies of backup jobs.
	CapabilityBackupFormat2
	// CapabilityBucketSnapshots covers the buckets in volume snapshots, and imported buckets.
	CapabilityBucketSnapshots
	// CapabilityS3Access covers the ACLs of S3, the public access block, trusted proxies and [S3Client].
	CapabilityS3Access
	// CapabilityDirectoryPools covers volumes whose data is in several pools.
	CapabilityDirectoryPools
	// CapabilityEncryption covers the requirement of encryption at rest, and the recovery keys.
	CapabilityEncryption
	// CapabilityOwnerQuotas covers user and group quotas.
	CapabilityOwnerQuotas
	// CapabilityProvisioning covers provisioning keys and published images.
	CapabilityProvisioning
	// CapabilityTruncationRecords lets disks store truncations in their catalogs.
	CapabilityTruncationRecords
	// CapabilityBlockMaps lets disks store the block maps of downward merges in their catalogs.
	CapabilityBlockMaps
	// CapabilityTiers covers cold tiers: shard sets, stripes and the references to them.
	CapabilityTiers

	// LatestCapability is the highest capability of this binary.
	LatestCapability = CapabilityTiers
)

// Since returns the first release that has the capability.
func (c Capability) Since() string {
	if c <= CapabilityBucketSnapshots {
		return "0.12.0"
	}
	if c <= CapabilityOwnerQuotas {
		return "0.13.0"
	}
	if c <= CapabilityBlockMaps {
		return "0.14.0"
	}
	if c <= LatestCapability {
		return "0.15.0"
	}
	return "a later release"
}

// Build describes a binary. It is zero for releases before 0.12.0.
type Build struct {
	Major, Minor, Patch uint8
	Capability          Capability
}

// ThisBuild describes the running binary.
func ThisBuild() Build { return Build{release.Major, release.Minor, release.Patch, LatestCapability} }

// String returns the release number.
func (b Build) String() string {
	if b == (Build{}) {
		return "before 0.12.0"
	}
	return fmt.Sprintf("%d.%d.%d", b.Major, b.Minor, b.Patch)
}

// Features returns the bits of Hello.Features that announce the build. Older releases ignore them.
func (b Build) Features() uint64 {
	return uint64(b.Major)<<48 | uint64(b.Minor)<<40 | uint64(b.Patch)<<32 | uint64(b.Capability)<<24
}

// BuildOf is the inverse of [Build.Features].
func BuildOf(features uint64) Build {
	return Build{uint8(features >> 48), uint8(features >> 40), uint8(features >> 32), Capability(features >> 24)}
}

// Kind implements Message.
func (*Build) Kind() Kind { return kindBuild }

// Fields implements Message.
func (b *Build) Fields(c *Codec) {
	U8(c, &b.Major)
	U8(c, &b.Minor)
	U8(c, &b.Patch)
	U8(c, &b.Capability)
}

// GetBuild asks any node for its release. Answer: Build.
type GetBuild struct{}

// Kind implements Message.
func (*GetBuild) Kind() Kind { return kindGetBuild }

// Fields implements Message.
func (*GetBuild) Fields(*Codec) {}

// Activate permanently requires a capability of all nodes. 0 is the leader's latest capability.
// It needs no session. Answer: Empty.
type Activate struct {
	Capability Capability
}

// Kind implements Message.
func (*Activate) Kind() Kind { return kindActivate }

// Fields implements Message.
func (m *Activate) Fields(c *Codec) { U8(c, &m.Capability) }

// GetCapability asks the leader for the cluster's active capability. Answer: ActiveCapability.
type GetCapability struct{}

// Kind implements Message.
func (*GetCapability) Kind() Kind { return kindGetCapability }

// Fields implements Message.
func (*GetCapability) Fields(*Codec) {}

// ActiveCapability is the capability that all nodes must have.
type ActiveCapability struct {
	Capability Capability
}

// Kind implements Message.
func (*ActiveCapability) Kind() Kind { return kindActiveCapability }

// Fields implements Message.
func (m *ActiveCapability) Fields(c *Codec) { U8(c, &m.Capability) }
