// Package service is the role of a node that serves iSCSI targets: it has the
// configuration that package client keeps in the masters become targets of
// package scsi over images, and package iscsi carry their commands.
//
// All gateways serve all targets. Each image has one owner, which alone writes to it and changes the
// state of its logical units. The other gateways keep the state of their own nexuses, read under a
// delegation from the owner, and forward all other commands:
//
//	initiator --> iscsi --> scsi ------------------> image --> object     owner
//	initiator --> iscsi --> scsi --> route --+---------------> object     READ
//	                                         | wire.Forward
//	             senders <-------------------+                            owner
//	                 +----> scsi.Unit.Serve ------> image --> object
//
//	clusterView  the gateways that respond, their tokens, and the owners of the images
//	image        acquires and releases an image as the cluster view requires
//	route        forwards commands to the owner
//	readers      the read delegations that the owner has granted
//	senders      executes forwarded commands
//	logins       admits and redirects logins, after asking all gateways
//	published    serves published images, each in one session and without the cluster view
//
// The configuration of a target and its state, including reservations, are configuration records at the masters. The
// next owner of an image therefore continues where the previous owner stopped.
//
// # No late write (I-9)
//
// A command that an initiator has abandoned must not be executed after the initiator has sent it again on another path.
// A gateway whose lease has expired executes nothing that it has received. It closes every connection and begins a new
// incarnation (I-6). A forwarded command carries a token, which the owner has issued and checks against its own clock.
// The owner refuses a command from an earlier incarnation, from a closed connection, or with a token older than
// tokenMax. Overlapping writes from different paths run one after the other. If other writes have overtaken a write,
// the owner asks whether its initiator still waits for it: see waits.go and
// docs/internals/decisions/0012-initiators-are-asked-about-overtaken-writes.md.
//
// # Lock order
//
//	serving.mu
//	    image.mu
//	        scsi.Target, scsi.Unit
//	        clusterView.mu
//	readers.mu
//	states.mu
//	senders.mu
//	limiter.mu
//	published.mu
//
// Nothing here survives a crash.
package service

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cluster is what a gateway needs of its cluster.
type Cluster interface {
	ashlar.DocumentStore
	// Cluster returns its UUID.
	Cluster() ashlar.ClusterID
	// LeaseValid tells whether anything may be answered (I-6).
	LeaseValid() bool
	// Incarnation numbers the session with the masters. A later session has a higher number. It is 0 while there is no
	// session.
	Incarnation() uint64
	// Own waits until all earlier incarnations of the gateway have ended. expired is closed when the session of this
	// incarnation may be about to expire. release ends the incarnation.
	Own(ctx context.Context, name string) (lost <-chan struct{}, release func(), err error)
	// Others returns the names of the other gateways that are running, or were until recently. Other callers wait until
	// release is called.
	Others(ctx context.Context, name string) (others []string, release func(), err error)
	// PutIn is like PutDocuments, but only within one incarnation. After that has ended, PutIn writes nothing and fails
	// with ashlar.NoSession.
	PutIn(ctx context.Context, incarnation uint64, docs ...ashlar.Document) error
	// Describe tells what is behind a logical unit, whatever it is called. It fails
	// with ashlar.NotExist.
	Describe(ctx context.Context, source string) (About, error)
	// Open opens an image or a file of a volume as its one owner, waiting until who
	// was it has given it up or is fenced. Snapshots are opened for reading only. It
	// fails with ashlar.NotExist, and with ashlar.Busy if something else than what was
	// described with that UUID has the name by now.
	Open(ctx context.Context, source, uuid string, readOnly bool) (Image, error)
	// OpenDelegated opens an image that another gateway owns, for reads that see the owner's writes immediately. It
	// fails as Open does, and does not wait.
	OpenDelegated(ctx context.Context, source, uuid string) (Image, error)
	// Share acquires a named lock in shared mode.
	Share(ctx context.Context, name string) (release func(), err error)
	// WatchDocumentNames is like WatchDocuments, but also reports which documents have changed.
	WatchDocumentNames(ctx context.Context, prefix string, revision uint64) (*wire.DocumentNames, error)
	// OpenTargetSecret decrypts the CHAP secret in the record of a published image.
	OpenTargetSecret(ctx context.Context, record string, encrypted []byte) ([]byte, error)
	// Ask asks another node.
	Ask(ctx context.Context, addr string, m, reply wire.Message) error
}

// About is what is behind a logical unit.
type About struct {
	UUID      string
	Size      uint64
	BlockSize uint32
}

// Image is what is behind a logical unit.
type Image interface {
	scsi.Device
	// Object identifies the data. Open images with the same number have the same data. 0 forbids delegated reads.
	Object() uint64
	// Throttle counts a command of n bytes against the limits of the image, and returns its delay.
	Throttle(n int) time.Duration
	// Backlog returns the delay of the next command, without counting one.
	Backlog() time.Duration
	// Limited reports whether the image has limits.
	Limited() bool
	// Close gives it up when nothing is being written any more, also if ctx ends first.
	Close(ctx context.Context) error
}

// Config is what a gateway is started with.
type Config struct {
	Name string // of the node
	Addr string // where the node answers, host:port
	// Portals are addresses to listen at, host:port.
	Portals []string
	// Announce are the addresses that initiators are told of; without any they are
	// told of that by which they came.
	Announce []string
	// Connections and Recovery are the most connections of an iSCSI session and the
	// highest error recovery level that are agreed to; 0 are 1 and 0.
	Connections, Recovery int
	Sessions              int // the most iSCSI sessions at once, 0 for iscsi.SessionsDefault
	Cluster               Cluster
	Store                 *admin.TargetStore
	Logger                *slog.Logger
	Meter                 *meter.Node // nil: nothing is counted
	// Report, if not nil, adds to the event log what an administrator has had this gateway do.
	Report func(context.Context, wire.Event)
	// Clock and Listen are the machine's clock and network in a simulated cluster, nil
	// in any other.
	Clock  clock.Clock
	Listen func(ctx context.Context, addr string) (net.Listener, error)

	stable, hold, back time.Duration // replace stableAfter, holdMax and returnAfter in tests
}
