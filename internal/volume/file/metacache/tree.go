package metacache

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Meta carries operations to the leader. masterconn.Conn is one.
type Meta interface {
	// Do sends body and receives reply; it retries until ctx ends.
	Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error
	// Session is the present session, 0 while there is none, and DoIn is Do in
	// that session only.
	Session() ashlar.SessionID
	DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error
}

// Reader reads objects. object.Store is one.
type Reader interface {
	ReadAt(ctx context.Context, ref *object.Ref, p []byte, off uint64) error
	// StartRead begins ReadAt if that can be done at once, and tells whether it
	// did. then is told when p is filled, or that it is not; it must not block.
	StartRead(ref *object.Ref, p []byte, off uint64, then func(error)) bool
}

// Options are what a Tree is made of. What package file has, too, it describes.
type Options struct {
	Meta        Meta
	Data        Reader
	Files       Files
	Work        *background.Work
	Volume      wire.VolumeReply
	Clock       clock.Clock
	Logger      *slog.Logger
	Lease       func() time.Duration
	WriteBehind bool
	SyncNames   bool
	Drop        func(ino ashlar.Inode, off, n uint64)
}

// Tree is the names and attributes of a volume, as one client has them.
type Tree struct {
	o        Options
	files    Files
	work     *background.Work
	leader   Meta         // Options.Meta, which is asked in order after the change buffer
	skew     atomic.Int64 // leader's clock minus ours, when they are far apart
	tracking atomic.Bool  // trackSkew is running
	leases   leases
	drops    drops
	read     accesses
	onMove   atomic.Pointer[func(wire.Moving)]
	onReturn atomic.Pointer[func(ashlar.Inode)]
}

// New returns one of which nothing is known yet.
func New(o Options) *Tree {
	t := &Tree{o: o, files: o.Files, work: o.Work, leader: o.Meta}
	t.o.Meta = &ordered{o.Meta, t}
	t.leases.init()
	t.leases.records.init(&t.leases, &o.Volume)
	t.drops.init()
	if o.Lease != nil && o.Drop != nil {
		t.work.Go(t.watchLease)
	}
	return t
}

// Ordered returns the leader, who knows what was changed here before it is asked for
// something that depends on it.
func (t *Tree) Ordered() Meta { return t.o.Meta }

// Volume returns the volume as it was found.
func (t *Tree) Volume() wire.VolumeReply { return t.o.Volume }

// Root returns the inode of the volume's root directory.
func (t *Tree) Root() ashlar.Inode { return t.o.Volume.Root }
