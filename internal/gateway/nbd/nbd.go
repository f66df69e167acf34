// Package nbd is a server of block devices for NBD clients: qemu, nbd-client,
// nbdcopy and whatever else speaks the protocol of
// https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md, whose
// sections are cited here by their titles. It stores nothing: an Export says
// how its device is opened.
//
//	listener -> handshake -> conn     one per client's connection
//	               |           |
//	            exports     workers: one reads the next request while the
//	               |           |     others carry theirs out; replies leave
//	               +--> Device <+    in the order in which they are ready;
//	                                 bytewise cuts what is no whole blocks
//
// What is spoken: fixed newstyle negotiation, structured replies, block status
// (base:allocation), block sizes, FUA, flush, trim, write zeroes, cache, several
// connections to one export, TLS. Extended headers are refused, as the protocol
// allows, and clients go on without.
//
// Lock order: share.lock, then nothing; conn.mu, then nothing; bytewise.mu, then nothing. Only lossReport.mu is held
// during a call to a Device.
package nbd

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"
)

// Device is what an export shows. Offsets and lengths are bytes and multiples
// of BlockSize. Calls may overlap; who sends overlapping writes at once gets
// one of them.
type Device interface {
	// Size returns the size in bytes. It may change between calls.
	Size() uint64
	// BlockSize returns the size of a logical block: 512 or 4096.
	BlockSize() uint32
	// ReadAt fills p.
	ReadAt(ctx context.Context, p []byte, off uint64) error
	// WriteAt stores p on every copy; with sync on stable storage, too (FUA).
	// It does not keep p.
	WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error
	// Zero zeroes a range, and deallocates it where it can.
	Zero(ctx context.Context, off, n uint64) error
	// ZeroSync zeroes ranges, given as start and end, on stable storage. It leaves the report of
	// lost writes to the next Sync.
	ZeroSync(ctx context.Context, ranges ...[2]uint64) error
	// Sync returns when everything that was written is on stable storage.
	Sync(ctx context.Context) error
	// Data returns the runs of [off, off+n) that hold data, in order, as start
	// and end; what is between them reads as zeros.
	Data(ctx context.Context, off, n uint64) ([][2]uint64, error)
	// Throttle counts a request that transfers n bytes, and returns how long its reply must wait.
	Throttle(n int) time.Duration
	// LimitsChanged returns a channel that is closed when the earlier results of Throttle no longer apply.
	LimitsChanged() <-chan struct{}
}

// Export is a device under the name that clients ask for. The empty name means
// the only export of a server.
type Export struct {
	Name        string // at most stringMax bytes
	Description string // for people; may be empty
	ReadOnly    bool
	// WriteThrough treats every request as if it had the FUA flag.
	WriteThrough bool
	// Open returns the device, and how to give it up. It is called when a
	// client comes and no other has the export open; the device is given up
	// when its last client is gone.
	//
	// resume means that an earlier connection was interrupted. Its client may reconnect and
	// resend old writes, so Open must fail if another writer has changed the device since.
	Open func(ctx context.Context, resume bool) (Device, func(), error)
	// Join, if set, replaces Open for an export that tells its clients apart. It returns the client to which a
	// connection belongs. The server calls leave after the connection's last request. goodbye means
	// that the client has disconnected cleanly, and will not resend requests.
	Join func(ctx context.Context, c net.Conn) (client *Client, leave func(goodbye bool), err error)
}

// Config is what a server offers, and to whom.
type Config struct {
	Exports []Export
	// TLS has the server's certificate, and how clients prove themselves; nil
	// is a server without TLS.
	TLS *tls.Config
	// TLSRequired refuses everything but STARTTLS until TLS is there.
	TLSRequired bool
	// ConnectionsMax is how many clients may have an export open, if not 1,024.
	ConnectionsMax int
	Logger         *slog.Logger
}

// The limits of a server. Together they bound its memory: buffers to
// memoryMax, handshakes to handshakesMax * optionMax.
const (
	// connectionsMax limits the clients that have an export open. Further clients are refused. handshakesMax limits the
	// clients in the handshake. A further client evicts the oldest idle one.
	connectionsMax = 1024
	handshakesMax  = 128
	// handshakeMax is how long a client may take until it has chosen an export,
	// whatever it sends meanwhile.
	handshakeMax = 15 * time.Second
	// optionMax is how much data an option may have; of more than that nothing
	// is kept, and it is refused.
	optionMax = 64 << 10
	// stringMax is the longest name (Conventions).
	stringMax = 4096
	// payloadMax is the most that one request reads or writes: what the
	// protocol wants every server to take (Block size constraints).
	payloadMax = 32 << 20
	// payloadBest is what clients are told to prefer: larger requests are no
	// faster.
	payloadBest = 1 << 20
	// memoryMax is what the buffers of all requests hold together. Whoever
	// needs more waits for others to finish.
	memoryMax = 512 << 20
	// connMemoryMax is the same for one connection, so that none can take it
	// all, and connRequestsMax how many requests it may have in progress.
	connMemoryMax   = 64 << 20
	connRequestsMax = 128
	// stallMax is how long a client may take over its replies, or the data of a
	// write. Beyond that, its connection is closed; slow links have a second more
	// for each MiB.
	stallMax = 60 * time.Second
	// stopMax is how long requests in flight may take to finish when the server
	// stops.
	stopMax = 10 * time.Second
)
