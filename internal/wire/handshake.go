package wire

import (
	"crypto/sha256"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/release"
)

// Preface begins a connection without TLS. One Hello or DeathNotice follows it.
const Preface = "ASHLAR1\n"

// NonceSize and ProofSize are the sizes of a nonce and of an HMAC-SHA256, in bytes.
const (
	NonceSize = 32
	ProofSize = 32
)

// Role is what a connecting process is.
type Role uint8

// The roles.
const (
	RoleClient Role = 1 // a mount, an SDK user, a command
	RoleNode   Role = 2 // a master, a chunkserver, or both in one process
)

// Kind 4 is reserved.

// CommandLineMax is the longest Greeting.Command, in bytes.
const CommandLineMax = 1024

// Greeting opens a connection after the handshake of TLS, which makes nonces and proofs
// needless: they are zero. Answer: Welcome.
//
//wire:message 320
type Greeting struct {
	Hello   Hello
	Command string `wire:"CommandLineMax"` // what the process was started for
	Records bool   // after Welcome, frames travel in records and not in TLS
}

// Welcome answers a Greeting.
//
//wire:message 321
type Welcome struct {
	Reply   HelloReply
	Encrypt bool // the server wants payloads in records to be encrypted
}

// Hello says who connects, as part of a Greeting. A zero Cluster (a client that was given only
// addresses) matches any. A server refuses a Hello outside of TLS, and its error tells the sender
// whether the cluster is the wrong one.
//
//wire:message 2
type Hello struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	VersionMin  uint16
	VersionMax  uint16
	Features    uint64
	Role        Role
	Node        ashlar.NodeID
	Name        string `wire:"ashlar.NameMax"`
	Incarnation ashlar.Incarnation
	Nonce       [NonceSize]byte
}

// HelloReply answers a Hello. Version is the one both will speak.
//
//wire:message 3
type HelloReply struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	Version     uint16
	Features    uint64
	Node        ashlar.NodeID
	Name        string `wire:"ashlar.NameMax"`
	Incarnation ashlar.Incarnation
	Nonce       [NonceSize]byte
	Proof       [ProofSize]byte
}

// Empty is the answer that says only that it was done.
//
//wire:message 5
type Empty struct{}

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

// AnnounceProcess announces the process of the handshake to a master. It is the only request on a
// connection that the process keeps open, so that it notices when the master restarts.
// Answer: Empty.
//
//wire:message 1970
type AnnounceProcess struct {
	// Addr is where the process listens.
	Addr string `wire:"textMax"`
	// Member is the process's member of the consensus group, or 0. Starts counts that member's starts.
	Member ashlar.MemberID
	Starts uint64
	// Digest is the digest of the process's DeathNotice, or zero if no notice will be sent.
	Digest [sha256.Size]byte
}

// DeathNotice proves that the process of a node has exited. The process's watchdog sends it after
// the Preface, without TLS, and gets no answer. The random token authenticates it: only the process
// and its watchdog know the token until then.
//
//wire:message 1971
type DeathNotice struct {
	Process ashlar.Incarnation
	Token   [32]byte
}

// Digest returns the value with which a master verifies the notice. It does not reveal the token.
func (m *DeathNotice) Digest() [sha256.Size]byte { return sha256.Sum256(m.Token[:]) }
