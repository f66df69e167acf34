// Package master runs one member of the Raft group that stores the metadata. It is also the core of
// the leader: the evaluator, sessions, leases, locks, fencing, truncations and membership.
//
// Package meta computes the effect of each operation. The packages below feature add administration
// and background work through package leader. features.go lists them.
//
// # How a change is made
//
// The evaluator of the leader runs one operation after the other against the
// committed state under an overlay of what is already proposed, puts the
// writes of several into one batch and proposes it for exactly one place in
// the log. Masters apply a batch only in that place (I-3). A reply that
// depends on proposed state waits until that is applied (I-1, I-2); any other
// is given while the leader's lease holds. Reads see committed state only and
// run beside the evaluator.
//
// # Lock order
//
//	leaderCore.sessMu
//	    openTable.mu
//	leaderCore.mu          proposals in flight
//	    overlay.mu
//	leaderCore.viewMu
//	Master.mu        who waits for which revision
//	livenessTable.mu    a leaf
//
// # What survives a crash
//
// The log, the store and MASTER, which says which member this directory is.
// Everything of type lead is the leader's own and built anew: who has renewed,
// what is open, how full disks are.
package master

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/feature/logarchive"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Defaults of Config.
const (
	LeaseDefault = 3 * time.Second
	DeadDefault  = 3500 * time.Millisecond
	RenewDefault = 500 * time.Millisecond

	OrphanGraceDefault = 10 * time.Minute
)

// Peer is a master as the configuration names it.
type Peer struct {
	Name, Addr string
}

// Config says what a master is and what it stands on.
type Config struct {
	Name    string // of this master; its member id follows from it
	Addr    string // where its Server is reached
	Rack    string
	Cluster ashlar.ClusterID
	Secret  []byte
	KeyRing *trust.KeyRing // the node's; nil for one of Secret alone
	Dir     string
	FS      vfs.FS // vfs.OS if nil
	// Masters are the masters of a new cluster, this one among them, and where
	// to ask for the members of an old one. None means a cluster of one.
	Masters []Peer
	// Learned are more masters to ask: those that the node knew when it last ran.
	Learned []Peer
	Server  *rpc.Server
	RPC     *rpc.Client
	Clock   clock.Clock // clock.Real if nil
	Logger  *slog.Logger
	Meter   *meter.Node // nil: nothing is counted

	Lease time.Duration // of sessions; 0 means LeaseDefault
	Dead  time.Duration // after which a silent session expires; 0 means DeadDefault
	Renew time.Duration // how often sessions renew; 0 means RenewDefault
	// OrphanGrace is how long open files without a name outlive an expired session; 0 means
	// OrphanGraceDefault.
	OrphanGrace time.Duration
	// Trash has the settings of the trash.
	Trash trash.Config

	Replicas    int           // of the default pool of a new cluster; 0 follows the failure domains
	RepairAfter time.Duration // 0 means placement.RepairAfterDefault
	// Retries of background work; 0 means RenewDefault.
	Tick time.Duration
	// Consensus timing; 0 means its defaults.
	ConsensusTick time.Duration
	ElectionTicks int
	// SnapshotThresholdBytes is the size of the log at which it is compacted; 0
	// means consensus's default.
	SnapshotThresholdBytes int64
	// SegmentBytes is the size of a log segment; 0 means consensus's default.
	SegmentBytes int64
	// CacheBytes bounds the store's cache; 0 means kv.CacheDefault.
	CacheBytes int64
	// Tables is how many files of the store are kept open; 0 means kv.TablesDefault.
	Tables int
	// BucketStepsMax, unless 0, lowers the limits on the work of one operation on a bucket, the
	// size from which a directory is summarized, and the batches that count owners. The simulation sets it.
	BucketStepsMax int
	// NoProofOfDeath makes this master wait for the dead threshold even where the
	// end of a process is proven.
	NoProofOfDeath bool
	// CheckUnlocked, unless it is nil, fails for the extra directory of backups while its device is locked.
	CheckUnlocked func(paths ...string) error
	// CheckOutside, unless it is nil, fails for an extra directory that would be lost with the cluster.
	CheckOutside func(ctx context.Context, dir string) error
	// Chunkserver says that this node also runs a chunkserver on Server. The
	// master then waits for its disks before it founds a cluster.
	Chunkserver bool
	// Fatal is told that the metadata disk failed; it must end the process and
	// not return (kv.Options.Fatal).
	Fatal func(error)
	// OnRemoved, if set, is called once when this master was taken out of the
	// group and has stopped. Otherwise the master waits to be added again.
	OnRemoved func()

	recovery   *recovery           // shared by the masters of one Role
	wrapReader func(reader) reader // lets tests inject read errors
}

func (c *Config) setDefaults() error {
	if c.FS == nil {
		c.FS = vfs.OS
	}
	if c.Clock == nil {
		c.Clock = clock.Real
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.wrapReader == nil {
		c.wrapReader = func(r reader) reader { return r }
	}
	if c.recovery == nil {
		c.recovery = newRecovery()
	}
	c.addPeers(c.Learned)
	if c.KeyRing == nil {
		c.KeyRing = trust.NewKeyRing(c.Secret, nil)
	}
	if c.Lease == 0 {
		c.Lease = LeaseDefault
	}
	if c.Dead == 0 {
		c.Dead = DeadDefault
	}
	if c.OrphanGrace == 0 {
		c.OrphanGrace = OrphanGraceDefault
	}
	if c.Renew == 0 {
		c.Renew = RenewDefault
	}
	if c.Tick == 0 {
		c.Tick = RenewDefault
	}
	bad := func(what string) error { return ashlar.E("start master", ashlar.Invalid, c.Name, errors.New(what)) }
	switch {
	case c.Name == "" || c.Addr == "" || c.Dir == "":
		return bad("a master needs a name, an address and a metadata directory")
	case c.Cluster.IsZero() || len(c.Secret) == 0:
		return bad("a master needs a cluster ID and a cluster secret")
	case c.Server == nil || c.RPC == nil:
		return bad("a master needs an RPC server and an RPC client (a bug in Ashlar)")
	case c.Lease >= c.Dead:
		return bad("the lease duration must be shorter than the time after which a node is declared dead")
	case c.Replicas > ashlar.ReplicasMax:
		return bad("the default number of replicas exceeds the maximum")
	}
	// I-6: a lease must end before its holder is declared dead, even on a clock that is 10 % slower.
	c.Dead = max(c.Dead, c.Lease*10/9)
	return nil
}

// Master is one master, from the opening of its files to their closing.
type Master struct {
	cfg Config
	log *slog.Logger
	clk clock.Clock

	store *kv.Store
	trans *transport

	liveness *livenessTable
	clocks   clusterClock

	recovery   *recovery
	waiting    atomic.Pointer[wire.Problem] // why it takes no part yet
	scrubMu    sync.Mutex                   // one scrub at a time
	readFailed chan struct{}                // asks for a scrub

	failed chan struct{} // closed when it has ended by itself
	err    error         // why, then
	fails  sync.Once

	node        atomic.Pointer[consensus.Node] // nil until the group is joined
	booted      chan struct{}                  // closed once node is set
	core        atomic.Pointer[leaderCore]     // nil while following
	handing     atomic.Bool                    // leadership is being handed on
	leaving     atomic.Bool                    // it has applied its own removal, and is about to stop
	leadership  atomic.Pointer[consensus.Leadership]
	members     atomic.Pointer[[]consensus.Member]
	initialised atomic.Bool // the cluster's record is applied
	id          atomic.Uint64
	replays     applier // the apply goroutine's

	mu      sync.Mutex
	touched uint64        // index of the last change of groups or fences
	moved   chan struct{} // closed when touched grows
	elected chan struct{} // closed when another leads, or nobody

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// newMaster starts a master, which says what it answers to h. Joining the group
// goes on behind it.
func newMaster(cfg Config, h registry) (*Master, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	m := &Master{
		cfg: cfg, log: cfg.Logger.With("master", cfg.Name), clk: cfg.Clock,
		moved: make(chan struct{}), elected: make(chan struct{}), booted: make(chan struct{}), failed: make(chan struct{}),
		recovery: cfg.recovery, readFailed: make(chan struct{}, 1),
	}
	if err := vfs.MakeDir(cfg.FS, cfg.Dir); err != nil {
		return nil, err
	}
	store, err := kv.Open(cfg.storeOptions())
	if errors.Is(err, ashlar.Corrupt) {
		return nil, fmt.Errorf("%w: %w", errStoreDamaged, err)
	}
	if err != nil {
		return nil, err
	}
	m.store = store
	if err := m.checkInitialised(); err != nil {
		return nil, errors.Join(err, m.recovery.damage(), store.Close())
	}
	known, err := m.identify()
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	if err := cfg.FS.SyncDir(cfg.Dir); err != nil { // MASTER may be there and not durable
		return nil, errors.Join(err, store.Close())
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.trans = newTransport(m)
	m.liveness = newLivenessTable(m)
	m.handle(h)
	if known != nil {
		if err := m.boot(known, false); err != nil {
			m.cancel()
			return nil, errors.Join(err, store.Close())
		}
		return m, nil
	}
	m.wg.Go(m.join)
	return m, nil
}

func (c *Config) storeOptions() kv.Options {
	return kv.Options{
		Dir: path.Join(c.Dir, StoreDir), FS: c.FS, Cluster: c.Cluster, CacheBytes: c.CacheBytes, Tables: c.Tables,
		Logger: c.Logger.With("master", c.Name), Fatal: c.Fatal, OnDamage: c.recovery.reportDamage,
		MinApplied: func() uint64 {
			index, _ := consensus.LogStart(c.FS, path.Join(c.Dir, LogDir)) // starting the member reports an error
			return index
		},
	}
}

// consensusConfig is the part of a member's configuration that describes its files.
func (c *Config) consensusConfig() consensus.Config {
	return consensus.Config{Cluster: c.Cluster, Dir: path.Join(c.Dir, LogDir), FS: c.FS, Clock: c.Clock, SegmentBytes: c.SegmentBytes}
}

func (m *Master) checkInitialised() error {
	ok, err := leader.Exists(m, key.Cluster())
	if ok {
		m.initialised.Store(true)
	}
	return err
}

// boot starts the member that the directory is. A founder has just seen that
// all masters and disks are empty, so it needs no start-up check.
func (m *Master) boot(id *identity, founder bool) error {
	m.id.Store(id.ID)
	c := m.cfg.consensusConfig()
	c.ID, c.Bootstrap, c.Limited = id.ID, id.First, !founder
	c.TickInterval, c.ElectionTicks, c.SnapshotThresholdBytes = m.cfg.ConsensusTick, m.cfg.ElectionTicks, m.cfg.SnapshotThresholdBytes
	c.TailBytesMin = logarchive.BacklogBytes
	c.Transport, c.Machine, c.MembersChanged, c.Dropped, c.Logger = m.trans, (*machine)(m), m.membersChanged, m.dropped, m.log
	c.Verify = func(dir string) error { return kv.Verify(m.cfg.storeOptions(), dir) }
	if err := m.loadLogIncomplete(); err != nil {
		return err
	}
	node, err := consensus.Start(c)
	if err != nil {
		return err
	}
	m.node.Store(node)
	close(m.booted)
	damaged := m.recovery.damage() != nil
	if !founder {
		m.wg.Go(func() { m.runStartupCheck(node) })
	}
	m.wg.Go(func() { m.watchStore(node, damaged) })
	m.wg.Go(m.runScrubs)
	m.wg.Go(m.pollClocks)
	m.wg.Go(func() {
		select {
		case <-node.Done():
			if m.ctx.Err() == nil {
				m.leadership.Store(nil) // or it would name itself for ever
				if l := m.core.Swap(nil); l != nil {
					l.stop()
				}
				if err := node.Err(); !errors.Is(err, consensus.ErrStopped) { // it was neither stopped nor removed
					m.log.Error("this master has stopped because of an error", "err", err)
					m.fail(err)
				}
			}
		case <-m.ctx.Done():
		}
	})
	return nil
}

// fail notes that this master has ended by itself.
func (m *Master) fail(err error) {
	m.fails.Do(func() {
		if errors.Is(err, consensus.ErrLogLost) && m.node.Load() != nil {
			m.markLogIncomplete()
		}
		m.err = err
		close(m.failed)
	})
}

// dropped is consensus telling that proposals lost their place.
func (m *Master) dropped(term, _ uint64) {
	if l := m.core.Load(); l != nil && l.term == term {
		l.void()
	}
}

func (m *Master) membersChanged(members []consensus.Member) {
	had := false
	if old := m.members.Load(); old != nil {
		_, had = findMember(*old, m.id.Load())
	}
	m.members.Store(&members)
	m.trans.setMembers(members)
	for _, mem := range members {
		if mem.Name != m.cfg.Name {
			m.recovery.addContact(m.trans.addr(mem.ID), true)
			m.recovery.addContact(mem.Addr, true)
		}
	}
	if _, has := findMember(members, m.id.Load()); had && !has {
		m.log.Warn("this master was removed from the cluster and is stopping; its metadata directory is no longer needed")
		m.leaving.Store(true)
		m.wg.Go(m.removed)
	}
}

// removed stops the member, a moment after it was taken out so that the
// others have the entry too.
func (m *Master) removed() {
	done := make(chan struct{})
	stop := m.clk.AfterFunc(time.Second, func() { close(done) })
	defer stop()
	select {
	case <-done:
	case <-m.ctx.Done():
		return
	}
	if n := m.node.Load(); n != nil {
		if err := n.Kill(); err != nil {
			m.log.Error("cannot stop this master cleanly after its removal from the cluster", "err", err)
		}
	}
	if m.cfg.OnRemoved != nil {
		m.cfg.OnRemoved()
	} else {
		m.fail(errRemoved)
	}
}

// errRemoved ends a master that has applied its own removal.
var errRemoved = errors.New("it was removed from the cluster")

func findMember(members []consensus.Member, id uint64) (consensus.Member, bool) {
	for _, mem := range members {
		if mem.ID == id {
			return mem, true
		}
	}
	return consensus.Member{}, false
}

// Stop hands leadership on if it can before ctx ends, and stops the master.
func (m *Master) Stop(ctx context.Context) error {
	var err error
	if n := m.node.Load(); n != nil {
		err = n.Stop(ctx)
	}
	return errors.Join(err, m.close())
}

// Kill stops the master at once, for the others as a crash would.
func (m *Master) Kill() error {
	var err error
	if n := m.node.Load(); n != nil {
		err = n.Kill()
	}
	return errors.Join(err, m.close())
}

func (m *Master) close() error {
	m.mu.Lock() // see track
	m.cancel()
	m.mu.Unlock()
	if l := m.core.Swap(nil); l != nil {
		l.stop()
	}
	m.wg.Wait()
	var err error
	if n := m.node.Load(); n != nil { // it may have joined while it was being stopped
		err = n.Kill()
	}
	if l := m.core.Swap(nil); l != nil {
		l.stop()
	}
	m.trans.close()
	m.liveness.close()
	return errors.Join(err, m.store.Close())
}

// Member returns which member of the group this master is and how often it was
// started, zeros while it has not joined.
func (m *Master) Member() (id ashlar.MemberID, incarnation uint64) {
	n := m.node.Load()
	if n == nil {
		return 0, 0
	}
	return ashlar.MemberID(m.id.Load()), n.Incarnation()
}

// Leads tells whether this master leads and serves.
func (m *Master) Leads() bool { return m.core.Load() != nil }

// leader returns what this master keeps while it leads, or an error that says
// who does.
func (m *Master) leader() (*leaderCore, error) {
	if l := m.core.Load(); l != nil {
		return l, nil
	}
	return nil, m.notLeader()
}

func (m *Master) notLeader() error {
	addr, _ := m.leaderAddr()
	return &rpc.NotLeaderError{Leader: addr}
}

// leaderAddr returns the address of the leader, "" if it is not known or is
// this master and not ready.
func (m *Master) leaderAddr() (addr string, term uint64) {
	ls := m.leadership.Load()
	if ls == nil {
		return "", 0
	}
	members := m.members.Load()
	if ls.Self && m.core.Load() != nil {
		return m.cfg.Addr, ls.Term
	}
	if ls.Leader == 0 || members == nil || ls.Self {
		return "", ls.Term
	}
	mem, _ := findMember(*members, ls.Leader)
	return m.addrOf(mem), ls.Term
}

// touch notes that groups or fences changed at index and wakes who waits.
func (m *Master) touch(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if index > m.touched {
		m.touched = index
		close(m.moved)
		m.moved = make(chan struct{})
	}
}

// leaderMoved wakes who waits for a leader.
func (m *Master) leaderMoved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.elected)
	m.elected = make(chan struct{})
}

// revision returns the index of the last change of groups or fences, and a
// channel that is closed at the next.
func (m *Master) revision() (uint64, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.touched, m.moved
}

// nodeOnly refuses what only masters and chunkservers may ask.
func nodeOnly(r *rpc.Request) error {
	if r.Peer.Role != wire.RoleNode {
		return ashlar.E("", ashlar.Auth, r.Peer.Name, errors.New("only cluster nodes may send this request"))
	}
	return nil
}
