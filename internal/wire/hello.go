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
const (
	kindHello      Kind = 2
	kindHelloReply Kind = 3
	kindEmpty      Kind = 5
	kindGreeting   Kind = 320
	kindWelcome    Kind = 321
)

var (
	_ = register[Hello]()
	_ = register[HelloReply]()
	_ = register[Empty]()
	_ = register[Greeting]()
	_ = register[Welcome]()
)

// CommandLineMax is the longest Greeting.Command, in bytes.
const CommandLineMax = 1024

// Greeting opens a connection after the handshake of TLS, which makes nonces and proofs
// needless: they are zero. Answer: Welcome.
type Greeting struct {
	Hello   Hello
	Command string // what the process was started for
	Records bool   // after Welcome, frames travel in records and not in TLS
}

// Kind implements Message.
func (*Greeting) Kind() Kind { return kindGreeting }

// Fields implements Message.
func (m *Greeting) Fields(c *Codec) {
	m.Hello.Fields(c)
	Text(c, &m.Command, CommandLineMax)
	Bool(c, &m.Records)
}

// Welcome answers a Greeting.
type Welcome struct {
	Reply   HelloReply
	Encrypt bool // the server wants payloads in records to be encrypted
}

// Kind implements Message.
func (*Welcome) Kind() Kind { return kindWelcome }

// Fields implements Message.
func (m *Welcome) Fields(c *Codec) {
	m.Reply.Fields(c)
	Bool(c, &m.Encrypt)
}

// Hello says who connects, as part of a Greeting. A zero Cluster (a client that was given only
// addresses) matches any. A server refuses a Hello outside of TLS, and its error tells the sender
// whether the cluster is the wrong one.
type Hello struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	VersionMin  uint16
	VersionMax  uint16
	Features    uint64
	Role        Role
	Node        ashlar.NodeID
	Name        string
	Incarnation ashlar.Incarnation
	Nonce       [NonceSize]byte
}

// Kind implements Message.
func (*Hello) Kind() Kind { return kindHello }

// Fields implements Message.
func (m *Hello) Fields(c *Codec) {
	Fixed(c, m.Cluster[:])
	U32(c, &m.History)
	U16(c, &m.VersionMin)
	U16(c, &m.VersionMax)
	U64(c, &m.Features)
	U8(c, &m.Role)
	U32(c, &m.Node)
	Text(c, &m.Name, ashlar.NameMax)
	U64(c, &m.Incarnation)
	Fixed(c, m.Nonce[:])
}

// HelloReply answers a Hello. Version is the one both will speak.
type HelloReply struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	Version     uint16
	Features    uint64
	Node        ashlar.NodeID
	Name        string
	Incarnation ashlar.Incarnation
	Nonce       [NonceSize]byte
	Proof       [ProofSize]byte
}

// Kind implements Message.
func (*HelloReply) Kind() Kind { return kindHelloReply }

// Fields implements Message.
func (m *HelloReply) Fields(c *Codec) {
	Fixed(c, m.Cluster[:])
	U32(c, &m.History)
	U16(c, &m.Version)
	U64(c, &m.Features)
	U32(c, &m.Node)
	Text(c, &m.Name, ashlar.NameMax)
	U64(c, &m.Incarnation)
	Fixed(c, m.Nonce[:])
	Fixed(c, m.Proof[:])
}

// Empty is the answer that says only that it was done.
type Empty struct{}

// Kind implements Message.
func (*Empty) Kind() Kind { return kindEmpty }

// Fields implements Message.
func (*Empty) Fields(*Codec) {}
