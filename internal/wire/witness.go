package wire

import (
	"crypto/sha256"

	"github.com/ashlarfs/ashlar"
)

// Kind 25 was the Witness of releases up to 0.15.0, which had no digest.

// Witness announces the process of the handshake to a master. It is the only request on a
// connection that the process keeps open, so that it notices when the master restarts.
// Answer: Empty.
//
//wire:message 1970
type Witness struct {
	// Addr is where the process listens.
	Addr string `wire:"textMax"`
	// Member is the process's member of the consensus group, or 0. Life counts that member's starts.
	Member ashlar.MemberID
	Life   uint64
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
