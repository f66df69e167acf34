package bucket

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// sweepInterval is how often a session releases closed files and shrinks its spare files.
	sweepInterval = time.Second
	// strayWriteDelay postpones the release of a file whose write was abandoned. Otherwise the write
	// could recreate a chunk after the file's deletion.
	strayWriteDelay = 10 * time.Second
)

// Session is one session with the masters. Nothing that begins in it takes effect in a later one.
type Session struct {
	store   *Store
	id      ashlar.SessionID
	expired <-chan struct{}
	ctx     context.Context // ends with the session

	mu        sync.Mutex
	open      map[ashlar.Inode]int // references to each file; 0 until the masters are told
	releasing map[ashlar.Inode]bool
	released  chan struct{} // closed when the masters have been told of releasing
	spares    map[spareKey]*spares
	// severalPools has the names of the buckets whose directories need separate spare files.
	severalPools map[string]bool
}

func newSession(store *Store, id ashlar.SessionID, expired <-chan struct{}) *Session {
	ctx, cancel := context.WithCancel(store.ctx)
	s := &Session{store: store, id: id, expired: expired, ctx: ctx, open: map[ashlar.Inode]int{}, spares: map[spareKey]*spares{}, severalPools: map[string]bool{}}
	go func() {
		defer cancel()
		ticker := store.conf.Clock.NewTicker(sweepInterval)
		defer ticker.Stop()
		for {
			select {
			case <-expired:
				return
			case <-ctx.Done():
				return
			case <-ticker.C():
				s.shrinkSpares()
				s.release()
			}
		}
	}()
	return s
}

// Context returns a context that ends when the session expires or the Store is closed.
func (s *Session) Context() context.Context { return s.ctx }

// Bucket returns a view of a bucket for one user. It costs no request.
func (s *Session) Bucket(ref wire.BucketRef, cred ashlar.Cred) *Bucket {
	return &Bucket{s: s, ref: ref, cred: cred}
}

func (s *Session) do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return s.store.conn.DoIn(ctx, s.id, cred, body, reply)
}

// internal is the credential for requests whose permission the masters have already checked.
var internal = ashlar.Cred{Checked: true}

func (s *Session) opens() []ashlar.Inode {
	select {
	case <-s.expired:
		return nil
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.open))
}

// pin keeps a file from being deleted until unpin is called.
func (s *Session) pin(ctx context.Context, ino ashlar.Inode) error {
	s.mu.Lock()
	s.open[ino]++
	releasing, released := s.releasing[ino], s.released
	s.mu.Unlock()
	if releasing { // the release must not overtake the open
		select {
		case <-released:
		case <-ctx.Done():
		}
	}
	err := s.do(ctx, internal, &wire.Open{Inode: ino}, &wire.Entry{})
	if err != nil {
		s.unpin(ino)
	}
	return err
}

// unpin drops a reference to a file. The next sweep tells the masters.
func (s *Session) unpin(ino ashlar.Inode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[ino]--
}

// release tells the masters of the files without references.
func (s *Session) release() {
	s.mu.Lock()
	closed, done := map[ashlar.Inode]bool{}, make(chan struct{})
	for ino, n := range s.open {
		if n == 0 {
			closed[ino] = true
			delete(s.open, ino)
		}
	}
	s.releasing, s.released = closed, done
	s.mu.Unlock()
	defer close(done)
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(closed)), wire.ReleaseMax) {
		if err := s.do(s.ctx, internal, &wire.Release{Inodes: batch}, nil); err != nil {
			return // the session is over, which releases everything
		}
	}
}

// expiry returns the time until which a location that the masters report now may be used.
func (s *Session) expiry() clock.Time {
	return s.store.conf.Clock.Now().Add(s.store.conf.ObjectLifetime)
}
