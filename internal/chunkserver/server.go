package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Times and limits.
const (
	// memberTimeout is how long a member may take to answer before it is
	// asked whether it is alive, and then reported.
	memberTimeout = time.Second
	// memberSlow is how long a member that is alive may take for one request without making progress.
	memberSlow = 15 * time.Second
	// admitWait is how long a request waits for a group that is not ready.
	admitWait = 2 * time.Second
	// retryMin and retryMax bound the pauses between attempts.
	retryMin = 20 * time.Millisecond
	retryMax = time.Second
	// agingDefault is how often the registration number of a disk in use is raised. The masters
	// do not recognize a snapshot of the disk that is newer than that.
	agingDefault = time.Minute
	// reopenEvery is how often a disk that did not open is tried again.
	reopenEvery = 2 * time.Second
	// commitIdle is how long after the last write members are told that it
	// is committed.
	commitIdle = 100 * time.Millisecond
	// resyncParallel is how many groups a node with one disk catches up at a time; see mayStart.
	resyncParallel = 4
	// budgetDefault is how many bytes a second resyncs may send.
	budgetDefault = 200 << 20
	// stopWait is how long a stopping server waits for its requests.
	stopWait = 10 * time.Second
)

// Leader is the masters' leader, wherever it is.
type Leader interface {
	// Call makes a request of the leader and retries until ctx ends.
	Call(ctx context.Context, req, reply wire.Message) error
}

// Caller makes requests of other chunkservers.
type Caller interface {
	Call(ctx context.Context, addr string, req, reply wire.Message) error
	// Begin is the first half of a Call; nil if only Call can make it.
	Begin(addr string, req, reply wire.Message) *rpc.Pending
	Start(addr string, req, reply wire.Message, then func(error)) *rpc.Started
}

// Handlers is where requests come from.
type Handlers interface {
	Handle(k wire.Kind, h rpc.Handler)
	HandleQuick(k wire.Kind, q rpc.Quick)
	HandleDirect(k wire.Kind, q rpc.Quick)
	Allow(k wire.Kind, vet func(*rpc.Request) error)
	HandleHere(k wire.Kind, short func(wire.Message) bool)
}

// DiskConfig is one disk of a chunkserver.
type DiskConfig struct {
	Path    string
	Labels  []string
	Reserve uint64 // bytes that new data leaves free on it, 0 for Config.Reserve
	Catalog string // directory for the tables of its catalog, "" for the disk itself
}

// Config is a chunkserver's configuration.
type Config struct {
	Name    string // of the node
	Addr    string // where others reach it
	Rack    string
	DataDir string // its identity, and which disks it had
	Disks   []DiskConfig
	Cluster ashlar.ClusterID
	Secret  []byte         // that tickets are signed with
	Ring    *trust.KeyRing // the node's
	// Process is the incarnation by which the masters' witness connections
	// know this process; 0 if there are none.
	Process ashlar.Incarnation
	// BootID changes when the machine loses its memory; "" assumes it did.
	BootID  string
	Reserve uint64 // bytes that new data leaves free on each disk, 0 for the default
	Budget  uint64 // bytes a second for resyncs, 0 for the default
	Limits  Limits
	// Descriptors limits the open chunks of all disks. If it is nil, each disk has the default limit.
	Descriptors *chunkstore.DescriptorPool
	// Checkpoint is the number of changes that the catalog of a disk keeps in memory, 0 for the default.
	Checkpoint int

	Server Handlers
	RPC    Caller
	Leader Leader
	FS     vfs.FS
	Clock  clock.Clock
	Logger *slog.Logger
	Meter  *meter.Node // nil: nothing is counted
	// Rotational reports whether a path is on a spinning disk; nil if none is.
	Rotational func(path string) bool
	// Locate returns the file system and the drives under a path; nil if every disk has its own.
	Locate func(path string) Location
	// CheckNewDisk can refuse the mount of a disk that is added at run time; nil accepts all. See wire.AddDisk.
	CheckNewDisk func(path string, systemDisk bool) error
	// CheckDir returns why no data may be stored in a directory; nil if all are allowed.
	CheckDir func(dir string) error
	// Registering, unless nil, is called before each attempt to register.
	Registering func()

	// aging is how often the number of a disk's registration is raised while that
	// lasts, 0 for agingDefault.
	aging time.Duration
	// audit is how often each disk is searched for deleted chunk files, 0 for auditDefault.
	audit time.Duration
	// patience is how long a resync waits for a member that may have blocks which are
	// damaged on all that are in-sync, before it copies them as lost; 0 for startPatience.
	patience time.Duration
}

// Server is a running chunkserver.
type Server struct {
	catalogs *pebbleenv.Engine

	cfg      Config
	clk      clock.Clock
	log      *slog.Logger
	id       *identity
	diskList *diskList
	openMu   sync.Mutex // guards disk.opened, disk.broken, and disks once it runs
	disks    []*disk
	joins    chan struct{} // a disk has opened that no incarnation has yet
	refused  sync.Map      // wire.RefusedDisk by UUID
	changes  chan func()   // for changeLoop
	claimed  string        // the directory in which a disk is being added; guarded by openMu
	// failedDisks has the failed disks that this process has closed. openMu guards it.
	failedDisks map[wire.UUID]bool
	budget      *budget
	ctx         context.Context
	cancel      context.CancelFunc
	tasks       sync.WaitGroup
	// keepers watch disks, and open those that are left out. They may have to wait for
	// a disk that stalls.
	keepers      sync.WaitGroup
	dataDirUsage atomic.Pointer[vfs.Usage] // nil until it is known

	// incarnation is the one that serves, nil while there is none.
	incarnation atomic.Pointer[incarnation]
	// lastAttempt is the incarnation of the last attempt to register. Only run uses it.
	lastAttempt ashlar.Incarnation
	// firstSession is the first this process held: sessions below it may have
	// written before power was lost.
	firstSession atomic.Uint64
	// term is the latest of a leader that this process has heard of.
	term       atomic.Uint64
	synced     atomic.Uint64 // bytes sent to syncing members
	localReads localReadHost
	restacking sync.Mutex // serializes wire.RestoreStacks

	scrub  scrub.Manual
	events atomic.Uint64 // sent to the event log
}

// Start opens the identity and the disks, sets the handlers on the server and
// begins to register with the masters, for ever. It refuses a data directory
// or disk that is in use, of another cluster or of a newer format; a disk
// that does not open for another reason is left out and tried again.
func Start(ctx context.Context, c Config) (*Server, error) {
	if c.Clock == nil {
		c.Clock = clock.Real
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Budget == 0 {
		c.Budget = budgetDefault
	}
	c.Limits.setDefaults()
	if c.aging == 0 {
		c.aging = agingDefault
	}
	if c.audit == 0 {
		c.audit = auditDefault
	}
	if c.patience == 0 {
		c.patience = startPatience
	}
	if len(c.Disks) == 0 || len(c.Disks) > wire.DisksMax {
		return nil, ashlar.E("start chunkserver", ashlar.Invalid, c.Name, fmt.Errorf("%d disks are configured, but a chunkserver needs between 1 and %d", len(c.Disks), wire.DisksMax))
	}
	id, err := openIdentity(c.FS, c.DataDir, c.Cluster, c.Logger)
	if err != nil {
		return nil, err
	}
	list, err := openDiskList(c.FS, c.DataDir, c.Disks)
	if err != nil {
		return nil, errors.Join(err, id.lock.Close())
	}
	if list.damage != nil {
		c.Logger.Warn("the node's list of disks is damaged and will be rewritten when all disks are open", "err", list.damage)
	}
	s := &Server{cfg: c, clk: c.Clock, log: c.Logger, id: id, diskList: list, joins: make(chan struct{}, 1), budget: newBudget(c.Clock, c.Budget)}
	s.changes, s.failedDisks = make(chan func()), map[wire.UUID]bool{}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.catalogs = pebbleenv.NewEngine(catalogCache)
	if err := s.openDisks(); err != nil {
		s.cancel()
		return nil, errors.Join(err, s.closeDisks(ctx), id.lock.Close())
	}
	s.registerHandlers()
	s.allowKeys()
	s.keepers.Go(s.dataDirLoop)
	s.keepers.Go(s.changeLoop)
	s.openSuccessors()
	s.tasks.Go(s.run)
	return s, nil
}

// Stop ends service, makes everything durable and closes the disks. One that stalls
// holds up no other, but Stop, until ctx ends.
func (s *Server) Stop(ctx context.Context) error {
	s.awaitCommits(ctx)
	s.cancel()
	if !within(ctx, &s.tasks) {
		return ashlar.E("stop chunkserver", ashlar.Timeout, s.cfg.Name, ctx.Err())
	}
	s.localReads.close()
	return errors.Join(s.closeDisks(ctx), s.id.lock.Close())
}

// within waits for a group of goroutines until ctx ends, and reports whether they did.
func within(ctx context.Context, g *sync.WaitGroup) bool {
	done := make(chan struct{})
	go func() {
		g.Wait()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// closeDisks closes every disk and ends the keepers, in a server that stops.
func (s *Server) closeDisks(ctx context.Context) error {
	disks := s.listDisks()
	errs := make([]error, len(disks))
	var closing sync.WaitGroup
	for i, d := range disks {
		closing.Go(func() { errs[i] = d.close() })
	}
	if !within(ctx, &closing) || !within(ctx, &s.keepers) {
		return ashlar.E("close disks", ashlar.Timeout, s.cfg.Name, ctx.Err())
	}
	return errors.Join(errs...)
}

// run is one incarnation after the other: register, serve until the session is lost.
func (s *Server) run() {
	pause := newBackoff()
	for s.ctx.Err() == nil {
		if s.cfg.Registering != nil {
			s.cfg.Registering()
		}
		l, err := s.register()
		if err != nil {
			if s.ctx.Err() == nil && !s.explainRefusal(err) {
				s.log.Warn("cannot register the chunkserver with the masters; retrying", "err", err)
			}
			pause.Wait(s.ctx, s.clk)
			continue
		}
		pause.Reset()
		s.log.Info("chunkserver registered with the masters", "id", l.node, "session", uint64(l.session), "groups", len(l.replicas))
		err = l.serve()
		s.incarnation.Store(nil)
		l.end()
		if s.ctx.Err() == nil {
			s.log.Warn("the chunkserver's registration ended; registering with the masters again", "err", err)
		}
	}
}

// newBackoff returns the pauses between the attempts of one operation.
func newBackoff() backoff.Backoff { return backoff.Backoff{Min: retryMin, Max: retryMax} }

// sleep waits for d or the end of ctx.
func (s *Server) sleep(ctx context.Context, d time.Duration) { clock.Sleep(ctx, s.clk, d) }

// errStopped is what requests get that come before or after an incarnation.
var errStopped = ashlar.E("chunkserver", ashlar.NotReady, "", errors.New("the chunkserver is not registered with the masters"))

// current returns the incarnation that serves and counts the caller in it; the
// caller calls leave.
func (s *Server) current() (*incarnation, error) {
	if l := s.incarnation.Load(); l != nil && l.enter() {
		return l, nil
	}
	return nil, errStopped
}
