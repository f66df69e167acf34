// Package service is the role of a node that serves iSCSI targets: it has the
// configuration that package client keeps in the masters become targets of
// package scsi over images, and package iscsi carry their commands.
//
// All gateways serve all targets. Of each image one gateway is the owner; it alone
// writes to it and changes the state of its logical units. The others keep what belongs to
// the nexuses they have, read while the owner lets them, and send it all other commands:
//
//	initiator --> iscsi --> scsi ------------------> image --> object     owner
//	initiator --> iscsi --> scsi --> route --+---------------> object     READ
//	                                         | wire.Forward
//	              guests <-------------------+                            owner
//	                 +----> scsi.Unit.Serve ------> image --> object
//
//	fleet     who answers, who has what; passes
//	image     takes and gives an image as the fleet's state asks for
//	route     sends commands to the owner
//	readers   who may read an image beside its owner
//	guests    executes the commands of others
//	logins    decides by all gateways who is let in, and where
//	published serves published images, each in one session and without the fleet
//
// What a target has to remember, reservations and all, is a document of the masters,
// as is what it is: the next owner of an image goes on where the last one ended.
//
// # No late write (I-9)
//
// A command that an initiator has given up must not be executed after it was sent again
// by another path. What was read by a gateway whose lease has run out is not acted
// upon: it closes every connection and begins a new life (I-6). What it had sent to an
// owner carries a pass, which the owner gave and judges by its own clock; commands of a
// former life, of a connection that has ended or with a pass older than passMax are
// refused. Writes that overlap and came by different ways go one after the other, and of
// one before which others came, after it was sent, its initiator is asked: see waits.go and
// docs/internals/decisions/0012-initiators-are-asked-about-overtaken-writes.md.
//
// # Lock order
//
//	serving.mu
//	    image.mu
//	        scsi.Target, scsi.Unit
//	        fleet.mu
//	readers.mu
//	states.mu
//	guests.mu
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
	// Life numbers the session with the masters: a later one has a higher number. It
	// is 0 while there is none.
	Life() uint64
	// Own waits until no former life of the gateway is left. lost is closed when this
	// one may soon be over; release ends it.
	Own(ctx context.Context, name string) (lost <-chan struct{}, release func(), err error)
	// Others returns the names of the other gateways that live, or did until a moment
	// ago. Nobody else is told before release is called.
	Others(ctx context.Context, name string) (others []string, release func(), err error)
	// PutIn is PutDocuments in one life only: it fails with ashlar.NoSession when
	// that is over, and nothing is written.
	PutIn(ctx context.Context, life uint64, docs ...ashlar.Document) error
	// Describe tells what is behind a logical unit, whatever it is called. It fails
	// with ashlar.NotExist.
	Describe(ctx context.Context, source string) (About, error)
	// Open opens an image or a file of a volume as its one owner, waiting until who
	// was it has given it up or is fenced. Snapshots are opened for reading only. It
	// fails with ashlar.NotExist, and with ashlar.Busy if something else than what was
	// described with that UUID has the name by now.
	Open(ctx context.Context, source, uuid string, readOnly bool) (Image, error)
	// OpenBeside opens what another gateway has opened, to read what that one writes as
	// soon as it is written. It fails as Open does, and does not wait.
	OpenBeside(ctx context.Context, source, uuid string) (Image, error)
	// Share acquires a named lock in shared mode.
	Share(ctx context.Context, name string) (release func(), err error)
	// WatchDocumentNames is like WatchDocuments, but also reports which documents have changed.
	WatchDocumentNames(ctx context.Context, prefix string, revision uint64) (*wire.DocumentNames, error)
	// OpenTargetSecret decrypts the CHAP secret in the record of a published image.
	OpenTargetSecret(ctx context.Context, record string, sealed []byte) ([]byte, error)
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
	// Object numbers the data: images that are open and say the same have the same. 0:
	// nobody may read it beside its owner.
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

	settled, hold, back time.Duration // instead of settledAfter, holdMax and returnAfter, for tests
}
