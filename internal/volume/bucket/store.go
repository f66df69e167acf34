package bucket

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of memory. Each transfer has one piece, and more while the shared budget lasts.
const (
	pieceSize      = 1 << 20
	transferPieces = 4
	sharedPieces   = 128
)

var buffers = bufpool.New(pieceSize, 0)

// Config says how a Store reaches the cluster.
type Config struct {
	// RPC must authenticate as an administrator. The Store owns it from Dial on.
	RPC     *rpc.Client
	Masters []string
	Name    string             // of the session
	Process ashlar.Incarnation // of the node that contains the Store, if any
	Clock   clock.Clock
	Logger  *slog.Logger
	// OpenFile enables direct reads of chunks on this machine. It may be nil.
	OpenFile func(name string, m *wire.DirectFiles) (object.ChunkFile, error)
	// ObjectLifetime replaces wire.ObjectLifetime unless it is 0.
	ObjectLifetime time.Duration
}

// Store is a connection to the buckets of a cluster. Its methods may be called concurrently.
type Store struct {
	conf   Config
	conn   *masterconn.Conn
	data   *object.Store
	pieces *semaphore.Weighted // sharedPieces
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	session *Session
}

// Dial opens a session with the masters. It tries until ctx ends.
func Dial(ctx context.Context, conf Config) (*Store, error) {
	if conf.Clock == nil {
		conf.Clock = clock.Real
	}
	if conf.Logger == nil {
		conf.Logger = slog.New(slog.DiscardHandler)
	}
	conf.ObjectLifetime = cmp.Or(conf.ObjectLifetime, wire.ObjectLifetime)
	s := &Store{conf: conf, pieces: semaphore.NewWeighted(sharedPieces)}
	conn, err := masterconn.Dial(ctx, masterconn.Config{
		RPC: conf.RPC, Masters: conf.Masters, Name: conf.Name, Process: conf.Process, Clock: conf.Clock, Logger: conf.Logger,
		Opens: s.opens,
	})
	if err != nil {
		conf.RPC.Close()
		return nil, err
	}
	s.conn = conn
	s.data = object.New(conn, conf.RPC, object.Options{Clock: conf.Clock, Logger: conf.Logger, OpenFile: conf.OpenFile})
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Close ends the session. Transfers in progress fail.
func (s *Store) Close(ctx context.Context) error {
	s.cancel()
	s.data.Close()
	defer s.conf.RPC.Close()
	return s.conn.Close(ctx, s.data.Unsure())
}

// LeaseValid reports whether the session is certainly still alive (I-6).
func (s *Store) LeaseValid() bool { return s.conn.LeaseValid() }

// Do sends an operation that names no object, such as wire.CreateBucket or wire.ListDocuments, as root.
func (s *Store) Do(ctx context.Context, body, reply wire.Message) error {
	return s.conn.Do(ctx, ashlar.Cred{}, body, reply)
}

// Route returns a route for administrative requests through the Store's session.
func (s *Store) Route() adminconn.Route { return adminconn.InSession(s.conf.RPC, s.conn) }

// Session returns the current session. It waits while an expired session is being replaced.
func (s *Store) Session(ctx context.Context) (*Session, error) {
	id, expired, err := s.conn.WaitSession(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.session == nil || s.session.id < id {
		s.session = newSession(s, id, expired)
	}
	return s.session, nil
}

// opens returns the open files, for a new leader.
func (s *Store) opens() []ashlar.Inode {
	s.mu.Lock()
	session := s.session
	s.mu.Unlock()
	if session == nil {
		return nil
	}
	return session.opens()
}
