package spool

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// filesAtOnce is how many files a Recovery writes in parallel.
const filesAtOnce = 32

// Masters is a session that is granted leases. masterconn.Conn is one.
type Masters interface {
	Session
	DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error
}

// Writer writes objects. object.Store is one.
type Writer interface {
	WriteAt(ctx context.Context, ref *object.Ref, p []byte, off uint64, flags uint32) error
}

// Recovery is one attempt to complete the changes in a spool. It records its progress in the spool,
// so a failed or killed attempt can be repeated.
//
// It needs a session of its own, which ignores recalls. Other clients then wait for the changes as they
// would have waited for the mount. The caller must therefore limit the time, and close the session afterwards.
type Recovery struct {
	spool   *Spool
	log     *slog.Logger
	masters Masters
	data    Writer
	in      ashlar.SessionID

	mu        sync.Mutex
	exclusive map[ashlar.Inode]bool
}

// NewRecovery prepares an attempt. Only one may run for a spool at a time.
func NewRecovery(s *Spool, log *slog.Logger) *Recovery {
	return &Recovery{spool: s, log: log, exclusive: map[ashlar.Inode]bool{}}
}

// Leases returns the leases on which the recovery relies, for the session's hello to a new leader.
func (r *Recovery) Leases() (held []wire.HeldLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ino := range slices.Sorted(maps.Keys(r.exclusive)) {
		held = append(held, wire.HeldLease{Inode: ino, Mode: wire.LeaseExclusive})
	}
	return held
}

func (r *Recovery) hold(inos ...ashlar.Inode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ino := range inos {
		r.exclusive[ino] = true
	}
}

func (r *Recovery) holds(ino ashlar.Inode) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.exclusive[ino]
}

func (r *Recovery) do(ctx context.Context, body, reply wire.Message) error {
	return r.masters.DoIn(ctx, r.in, ashlar.Cred{Checked: true}, body, reply)
}

// Run completes the changes of a loaded spool, or the abandoned files of a running mount. It never
// overwrites another client's change (I-7). ctx must end when the session has expired.
func (r *Recovery) Run(ctx context.Context, masters Masters, data Writer) error {
	r.masters, r.data, r.in = masters, data, masters.Session()
	s := r.spool
	cluster, history := masters.Cluster()
	if cluster != s.header.cluster {
		return ashlar.E("recover spool", ashlar.Invalid, "", errors.New("the spool belongs to another cluster"))
	}
	if s.session == nil {
		if err := r.takeOver(ctx, history); err != nil {
			return err
		}
	}
	var g errgroup.Group // a file that fails does not stop the others
	g.SetLimit(filesAtOnce)
	for _, e := range s.abandoned() {
		g.Go(func() error { return r.restore(ctx, e) })
	}
	return g.Wait()
}

// takeOver succeeds the session that last used a loaded spool, and replays its metadata changes.
func (r *Recovery) takeOver(ctx context.Context, history ashlar.History) error {
	s := r.spool
	if s.header.history != history {
		// Neither the session nor the numbers of the new inodes mean anything in this history.
		for len(s.changes) > 0 {
			r.skip(1, "the metadata was restored, or this machine has restarted")
		}
		return nil
	}
	inos := map[ashlar.Inode]bool{}
	for _, c := range s.changes {
		inos[c.Inode] = true
		for _, i := range c.Expected.Inodes {
			inos[i.Inode] = true
		}
	}
	for _, e := range s.files {
		inos[e.record.Inode] = true
	}
	var got wire.InheritedLeases
	if err := r.do(ctx, &wire.InheritLeases{Session: s.header.session, Inodes: slices.Sorted(maps.Keys(inos))}, &got); err != nil {
		return err
	}
	r.hold(got.Inodes...)
	s.header.session = r.in
	s.rewrite(0, headerSize, &s.header)
	return r.replay(ctx)
}
