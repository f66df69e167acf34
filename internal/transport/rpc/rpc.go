// Package rpc carries messages of package wire between processes: one TCP
// port per node, connections on which both sides show who they are by TLS,
// requests pipelined and answered in any order, with deadlines,
// bounded queues and bulk data that is neither parsed nor copied. It knows no
// message's meaning and no placement, session or leader; who may ask what is
// decided by Server.Allow and by handlers, from Request.Peer and Request.Conn.
//
// docs/internals/protocol/framing.md describes what is on the wire.
//
// # Who owns which memory
//
// A request and its payload are read by Call until it returns, never after,
// whatever way it ends: a frame that is being written when the caller gives
// up is taken over into private memory first. A reply and the buffer that its
// PayloadBuffer returned are written by Call until it returns, never after.
// On the serving side the payload of a request lives in a pooled buffer that
// is valid until the handler has returned; the payload of a reply must stay
// unchanged until it is sent, which Request.Buffer and Request.OnSent help
// with. A call to a server in the same process has the same rules: bodies
// pass through the codec and payloads are copied, so that nothing is shared.
//
// # Lock order
//
//	Client.mu
//	    target.mu
//	        clientConn.mu
//	            writer.mu
//	Server.mu
//	    ServerConn.mu
//	        writer.mu
//	        ledger.mu
//
// Nothing here survives a crash.
package rpc

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits. Each is per connection unless it says otherwise.
const (
	// InflightMax is the most requests that a server works on, and the most
	// calls that a client has waiting. A server at it stops reading; a client
	// at it makes callers wait.
	InflightMax = 1024
	// PayloadBytesMax is the most request payload that a server holds, and
	// the most reply payload out of Request.Buffer.
	PayloadBytesMax = 64 << 20
	// SendQueueMax is the most bytes that Send leaves queued.
	SendQueueMax = 64 << 20
	// ConnectionsMax is the most connections of a Server, HalfOpenMax how many more may
	// be in their handshake, unless its options say less.
	ConnectionsMax = 8192
	HalfOpenMax    = 1024
	// handshakeMax is the largest body of a handshake message.
	handshakeMax = 4096
	// HandshakeTimeout is how long a handshake may take.
	HandshakeTimeout = 5 * time.Second
	// DialTimeout is how long a connection attempt may take.
	DialTimeout = time.Second
	// backoffMin and the two maxima bound how long a failed address is not
	// dialed again: one that refuses is up and merely not serving yet.
	backoffMin     = 50 * time.Millisecond
	backoffRefused = 200 * time.Millisecond
	backoffSilent  = time.Second
	// backoffPause is how long a call to an address in backoff is held before
	// it fails, so that a caller without a pause of its own does not spin.
	backoffPause = 10 * time.Millisecond
	// aliveEvery is how often a server with work in hand says so, and
	// silentMax how long a client with calls waiting puts up with nothing.
	aliveEvery = 2 * time.Second
	silentMax  = 6 * time.Second
	// stalledMax is how long a server waits for a peer to take what is being written
	// to it. The kernel tells after owedMax that a peer takes nothing at all, from Linux
	// 5.11 on. This is for others, and longer: bytes are counted when all of a batch
	// are written, which takes a while on a slow link.
	stalledMax = 60 * time.Second
	// inlinePayload is the largest payload that is copied behind its body
	// rather than sent from where it is.
	inlinePayload = 4 << 10
	// heldMax is how many answers that were found at once leave together, if the
	// requests came together.
	heldMax = 8
	// batchMax is how many bytes of frames are encoded at a time, unless one is larger.
	batchMax = 1 << 20
	// readBuffer is the size of a connection's read buffer.
	readBuffer = 64 << 10
)

// kindAlive is the kind of the empty frame, with FlagResponse and id 0, by
// which a server tells that it is working.
const kindAlive wire.Kind = 0

// Identity is what a process says of itself in handshakes. Secret is the
// cluster's shared secret, if it has that. Cluster may be zero for a
// client that knows only addresses, History zero for whoever does not know
// it yet.
type Identity struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	Role        wire.Role
	Node        ashlar.NodeID
	Name        string
	Incarnation ashlar.Incarnation
	Secret      []byte
	KeyRing     *trust.KeyRing // nil for one of Secret alone
	Command     string         // what the process was started for, for the event log
	Build       *wire.Build    // nil for the running binary. Tests set it
}

func (id *Identity) build() wire.Build {
	if id.Build != nil {
		return *id.Build
	}
	return wire.ThisBuild()
}

// withKeyRing returns an identity that has a key ring.
func (id Identity) withKeyRing() Identity {
	if id.KeyRing == nil {
		id.KeyRing = trust.NewKeyRing(id.Secret, nil)
	}
	return id
}

// encrypts tells whether the process has a key whose data is always encrypted.
func (id *Identity) encrypts() bool {
	c := id.KeyRing.Credential()
	return c != nil && c.Principal.Encrypt
}

// Peer is the other side of a connection. Holder is proven, and that it may have its Role,
// as a node under its Name; for the rest it is taken at its word. Addr is where the
// connection comes from.
type Peer struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	Role        wire.Role
	Node        ashlar.NodeID
	Name        string
	Incarnation ashlar.Incarnation
	Version     uint16
	Build       wire.Build
	Addr        string
	Principal   wire.Principal
	Command     string
	Local       bool // in this process
}

// class separates traffic into connections, so that a heartbeat does not wait
// behind bulk data. It follows from the conversation that a kind belongs to.
type class uint8

const (
	classControl  class = iota
	classData           // clients with chunkservers; OnConnect applies
	classReplica        // chunkservers among themselves
	classRaft           // consensus messages
	classTransfer       // checkpoints, and other large transfers in the background
	classForward        // SCSI commands between gateways
	classShard          // pages of shards, for which replicated writes can wait
	classes
)

// classWidth is how many connections each class has to one address.
var classWidth = [classes]int{classControl: 1, classData: 2, classReplica: 2, classRaft: 1, classTransfer: 1, classForward: 2, classShard: 2}

// bulk tells whether the payloads of a class are the contents of files and images.
func (k class) bulk() bool {
	return k == classData || k == classReplica || k == classForward || k == classShard
}

func classOf(m wire.Message) class {
	switch m.(type) {
	case *wire.ReadDirect, *wire.LastLoss, *wire.SyncBatch:
		return classData
	case *wire.ReplicaSyncBatch:
		return classReplica
	case *wire.WriteShard, *wire.ReadShard:
		return classShard
	case *wire.CopyBatch, *wire.ReadBlocks, *wire.StoreBlocks, *wire.WriteBackupFile, *wire.ReadBackupFile, *wire.AppendLog, *wire.ReadLog,
		*wire.ListShards, *wire.ChangeShards, *wire.VerifyShard:
		return classTransfer
	}
	switch k := m.Kind(); {
	case k >= 80 && k < 88:
		return classData
	case k >= 96 && k < 128:
		return classReplica
	case k == 160:
		return classRaft
	case k > 160 && k < 176:
		return classTransfer
	case k >= 230 && k < 232:
		return classForward
	}
	return classControl
}
