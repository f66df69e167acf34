package wire

import (
	"crypto/sha256"

	"github.com/ashlarfs/ashlar"
)

// Kind 25 was the Witness of releases up to 0.15.0, which had no digest.
const (
	kindWitness     Kind = 1970
	kindDeathNotice Kind = 1971
)

var (
	_ = register[Witness]()
	_ = register[DeathNotice]()
)

// Witness announces the process of the handshake to a master. It is the only request on a
// connection that the process keeps open, so that it notices when the master restarts.
// Answer: Empty.
type Witness struct {
	// Addr is where the process listens.
	Addr string
	// Member is the process's member of the consensus group, or 0. Life counts that member's starts.
	Member ashlar.MemberID
	Life   uint64
	// Digest is the digest of the process's DeathNotice, or zero if no notice will be sent.
	Digest [sha256.Size]byte
}

// Kind implements Message.
func (*Witness) Kind() Kind { return kindWitness }

// Fields implements Message.
func (m *Witness) Fields(c *Codec) {
	Text(c, &m.Addr, textMax)
	U64(c, &m.Member)
	U64(c, &m.Life)
	Fixed(c, m.Digest[:])
}

// DeathNotice proves that the process of a node has exited. The process's watchdog sends it after
// the Preface, without TLS, and gets no answer. The random token authenticates it: only the process
// and its watchdog know the token until then.
type DeathNotice struct {
	Process ashlar.Incarnation
	Token   [32]byte
}

// Kind implements Message.
func (*DeathNotice) Kind() Kind { return kindDeathNotice }

// Fields implements Message.
func (m *DeathNotice) Fields(c *Codec) {
	U64(c, &m.Process)
	Fixed(c, m.Token[:])
}

// Digest returns the value with which a master verifies the notice. It does not reveal the token.
func (m *DeathNotice) Digest() [sha256.Size]byte { return sha256.Sum256(m.Token[:]) }
