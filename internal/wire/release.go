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

// The capabilities. Their numbers are stored and sent. Those up to BaseCapability are always on.
const (
	// CapabilityContentDigests lets disks store content digests in their catalogs.
	CapabilityContentDigests Capability = 4
	// CapabilityProvisioning lets disks use fast digests.
	CapabilityProvisioning Capability = 13
	// CapabilityTruncationRecords lets disks store truncations in their catalogs.
	CapabilityTruncationRecords Capability = 14
	// CapabilityBlockMaps lets disks store the block maps of downward merges in their catalogs.
	CapabilityBlockMaps Capability = 15

	// MinPeerCapability is the lowest capability that the handshake accepts, that of release 0.15.0.
	MinPeerCapability Capability = 16
	// BaseCapability covers the formats and messages of release 0.16.0. A leader activates it before it serves.
	BaseCapability Capability = 17
	// LatestCapability is the highest capability of this binary.
	LatestCapability = BaseCapability
)

// Since returns the first supported release that has the capability.
func (c Capability) Since() string {
	switch {
	case c <= MinPeerCapability:
		return "0.15.0"
	case c <= BaseCapability:
		return "0.16.0"
	}
	return "a later release"
}

// Build describes a binary. It is zero for a peer that does not announce its release.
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

// Features returns the bits of Hello.Features and HelloReply.Features that announce the build.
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
