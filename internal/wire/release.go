package wire

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/sys/release"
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
//
//wire:message 1001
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

// GetBuild asks any node for its release. Answer: Build.
//
//wire:message 1000
type GetBuild struct{}

// Activate permanently requires a capability of all nodes. 0 is the leader's latest capability.
// It needs no session. Answer: Empty.
//
//wire:message 1002
type Activate struct {
	Capability Capability
}

// GetCapability asks the leader for the cluster's active capability. Answer: ActiveCapability.
//
//wire:message 1140
type GetCapability struct{}

// ActiveCapability is the capability that all nodes must have.
//
//wire:message 1141
type ActiveCapability struct {
	Capability Capability
}
