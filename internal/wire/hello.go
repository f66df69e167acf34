package wire

import "github.com/ashlarfs/ashlar"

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
