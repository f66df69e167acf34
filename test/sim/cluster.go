package sim

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/names"
	"github.com/ashlarfs/ashlar/test/sim/harddisk"
	"github.com/ashlarfs/ashlar/test/sim/limits"
	"github.com/ashlarfs/ashlar/test/sim/survival"
)

// Config is the shape of a cluster. Everything is drawn from the seed by
// Shape, and may be set by hand.
type Config struct {
	Seed           uint64
	Masters        int
	Chunkservers   int
	DisksEach      int
	Clients        int
	Gateways       int  // of an image that initiators use
	Apart          bool // they are machines of their own
	Initiators     int
	Mounters       int // clients of NFS
	Replicas       int
	SyncOneIn      int   // how rarely a write is synced, unless all are
	LogBytes       int64 // at which masters cut their logs
	RepairAfter    time.Duration
	NoProofOfDeath bool             // no proof of death
	Swarm          []string         // the features and kinds of fault, sorted
	HardDisk       *harddisk.Config // of the chunkservers' disks; nil for disks that take time only to sync
	DiskBytes      uint64           // the capacity of these disks; 0 for 1 TiB
	Handles        int              // chunks that each of them keeps open; 0 for the default
	// Tables and ObjectLifetime are the limits that the product lets its callers set.
	Tables         chunkserver.Limits
	ObjectLifetime time.Duration
	Limits         limits.Values
	Log            io.Writer
	Events         io.Writer // every event of the trace
}

// Cluster is machines and the network between them.
type Cluster struct {
	conf   Config
	id     ashlar.ClusterID
	secret []byte              // the first one
	keys   map[string]*keyFile // by name; empty in a run without certificates
	trace  *Trace
	net    *Network

	machines []*Machine // masters first
	servers  []*serverAddress
	byName   map[string]*Machine

	mu   sync.Mutex
	rng  *rand.Rand
	errs []error
	torn []torn

	unanswered    unanswered
	holders       holders
	lockUses      atomic.Int64
	volume        wire.VolumeReply
	before        map[string][]int // processes that had a lock, until it is granted to another
	deaths        []death
	bufferedReads []history.Op // of shared files for which their mounts had buffered writes
	shared        []*item      // files that clients cache
	delegated     []*item      // files that NFS clients cache
	leased        []names.Tree // directories that clients cache
	own           []names.Tree // cached directories that only one host changes
	documents     []*document
	journal       journal
	image         image
	reserved      reservation
	takeovers     takeovers
	lan           lan
	s3            s3State
	afresh        atomic.Int64 // reads of names answered by a leader new to the client

	items       []*item                 // of the oracle
	archive     ashlar.Inode            // the directory of stored files and snapshots
	private     map[string]ashlar.Inode // a directory for each host
	idleImage   *item
	home        home
	snapshots   volumeSnapshots
	quotaTop    ashlar.Inode // contains the quotas between which directories move
	ownersDir   ashlar.Inode // contains the files whose owners change
	service     standbyService
	backupStore store.Memory
	nbd         nbdDisk
	handover    handoverDisk

	stripes      int // that the chunk files reference at the end
	replicaReads int // blocks that were read from one replica alone

	chunkserverStarts int                 // processes with that role that were started
	addedDisks        int                 // disks that the administrator has added or moved
	dropped           []wire.ReportMember // replicas that a primary has reported as failed
	disasters         int                 // failure domains that were destroyed

	origin      time.Time // from which the times of faults count; it moves while a fault waits
	load        int       // how many workloads the run has
	slow        bool      // the run only waits for the cluster, so clients work less
	lastOutage  int64     // when power last failed, in a run in which that may lose unsynced data
	disksFailed bool      // some disk has returned errors, or had no free space
	clockJumped bool      // some wall clock was set ahead

	findings        scrubFindings
	diskFailure     error // from diskFailureLog
	survival        *survival.Tracker
	recoveredLayers []ashlar.LayerID             // of the files that an inexact restore has put into lost+found
	epochs          map[ashlar.PGID]ashlar.Epoch // the newest that a chunkserver has learned
	damages         []string                     // where stored data was damaged
	recovered       bool                         // the cluster has recovered from the faults that met working clients
}

// newCluster makes the machines of a configuration; nothing runs yet.
func newCluster(conf Config) *Cluster {
	c := &Cluster{
		conf: conf, id: ashlar.ClusterID{0x51, byte(conf.Seed)}, secret: []byte("the secret of a simulated cluster"),
		trace: newTrace(conf.Events), rng: rand.New(rand.NewPCG(conf.Seed, 1)), byName: map[string]*Machine{},
		before: map[string][]int{}, private: map[string]ashlar.Inode{}, service: standbyService{renamed: make(chan string)},
		s3: newS3State(), keys: map[string]*keyFile{},
	}
	c.survival = c.newTracker()
	for _, l := range workloads {
		if conf.has(l.feature) {
			c.load++
		}
	}
	c.load += conf.Initiators + conf.Mounters
	c.net = newNetwork(rand.New(rand.NewPCG(conf.Seed, 2)), c.trace)
	n := max(conf.Masters, conf.Chunkservers)
	for i := range n + conf.apart() {
		m := &Machine{
			c: c, name: machineName(i, n), on: true,
			roles: roles{master: i < conf.Masters, chunkserver: i < n && n-1-i < conf.Chunkservers, gateway: conf.serves(i, n)},
		}
		m.addr = m.name + ":9500"
		m.clock = newHostClock(time.Duration(c.rng.Int64N(int64(1000*time.Hour))), 0.97+0.06*c.rng.Float64())
		disks := 1
		if m.roles.chunkserver {
			disks += conf.DisksEach
		}
		for j := range disks {
			path := fmt.Sprintf("/disk%d", j)
			if j == 0 {
				path = "/data"
			}
			d := newDisk(m.name, path, rand.New(rand.NewPCG(conf.Seed, uint64(16*i+j+100))), c)
			if err := errors.Join(d.mem.MkdirAll(path), d.mem.SyncDir("/")); err != nil {
				panic(err) // an empty disk takes a directory
			}
			m.attach(d)
		}
		c.machines = append(c.machines, m)
		c.byName[m.name] = m
	}
	c.makeServers()
	return c
}

// slowDown has the clients work less, until the returned function is called.
func (c *Cluster) slowDown() (resume func()) {
	c.slow = true
	return func() { c.slow = false }
}

// lastNode is shared by all clusters of a run, because the runtime holds the number of a killed
// process for ever.
var lastNode atomic.Uint32

// newNode returns a number for a process's goroutines.
func (c *Cluster) newNode() uint32 { return lastNode.Add(1) }

// random returns an odd number, so that it can serve as an ID.
func (c *Cluster) random() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.Uint64() | 1
}

func (c *Cluster) masterPeers() []master.Peer {
	var out []master.Peer
	for _, m := range c.machines {
		if m.roles.master {
			out = append(out, master.Peer{Name: m.name, Addr: m.addr})
		}
	}
	return out
}

func (c *Cluster) masterAddrs() []string {
	var out []string
	for _, p := range c.masterPeers() {
		out = append(out, p.Addr)
	}
	return out
}

// Leader returns the machine whose master leads, nil if none does.
func (c *Cluster) Leader() *Machine {
	for _, m := range c.machines {
		if p := m.proc; p != nil && !m.paused && p.master != nil && p.master.Leads() {
			return m
		}
	}
	return nil
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
