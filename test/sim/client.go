package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/names"
	"github.com/ashlarfs/ashlar/test/model/s3work"
)

// What clients do.
const (
	objects      = 2               // files that blocks are in
	blocksEach   = 4               // blocks used of each, a chunk apart
	trees        = 3               // of names
	askTimeout   = 4 * time.Second // of one operation
	thinkMax     = 40 * time.Millisecond
	fullLoad     = 3               // workloads that a run has at most before clients think longer
	slowThink    = 3 * time.Second // while the run only waits for the cluster
	workersMax   = 40              // of a process
	unansweredIn = 12              // changes with an unknown outcome, per key of the history, at which clients only read it
)

// client is a process that reads and writes blocks and names, and notes what
// it was told.
type client struct {
	c     *Cluster
	rec   *history.Recorder
	id    int
	life  int // how many processes its host had before
	name  string
	clock *hostClock
	rng   *rand.Rand
	trees []names.Tree
	own   names.Tree // nobody else changes it
	doc   *document  // likewise
	refs  []*object.Ref

	node      uint32        // of its goroutines
	ready     chan struct{} // closed when its start has ended
	err       error         // why it could not start, once ready is closed
	rpc       *rpc.Client
	conn      *masterconn.Conn
	store     *object.Store
	files     *view                      // nil for clients that only use gateways
	contended *view                      // for names that all hosts change; nil in runs without those
	owned     atomic.Pointer[ownedImage] // the last image that it owned
	locked    []*hostLock
	keeps     sync.WaitGroup // of the goroutines that hold these locks
	workers   []*worker
	stop      chan struct{}
	done      sync.WaitGroup
	paused    bool
	dead      bool
}

// newClient makes a client; open connects it.
func (c *Cluster) newClient(id int, rec *history.Recorder) *client {
	k := &client{
		c: c, rec: rec, id: id, name: fmt.Sprintf("c%d", id), rng: rand.New(rand.NewPCG(c.conf.Seed, uint64(1000+id))),
		node: c.newNode(), ready: make(chan struct{}),
	}
	k.clock = newHostClock(time.Hour, 0.97+0.06*k.rng.Float64())
	return k
}

// number returns the id of the client's first worker. The other ids follow it.
func (k *client) number() int { return workersMax * (100*k.life + k.id) }

// newRPC returns what a session has its connections from.
func (k *client) newRPC() *rpc.Client {
	return rpc.NewClient(k.c.identity(k.name, k.c.keyRing(k.name)), rpc.ClientOptions{Clock: k.clock, Logger: k.c.logger(k.name), Dial: k.c.net.Dialer(k.name)})
}

// open opens a session. The caller's goroutine counts as the client's until
// it returns.
func (k *client) open(ctx context.Context) error {
	c := k.c
	defer setNode(setNode(k.node))
	log := c.logger(k.name)
	k.rpc = k.newRPC()
	conn, err := masterconn.Dial(ctx, masterconn.Config{RPC: k.rpc, Masters: c.masterAddrs(), Name: k.name, Clock: k.clock, Logger: log})
	if err != nil {
		k.rpc.Close()
		return err
	}
	k.conn = conn
	conn.NotifyExpired(func() {
		if i := k.owned.Load(); i != nil {
			i.dev.End()
		}
	})
	k.store = object.New(conn, k.rpc, object.Options{Clock: k.clock, Logger: log})
	k.stop = make(chan struct{})
	k.keepLock(k.name, conn, k.process())
	return nil
}

// close ends the session in order.
func (k *client) close() error {
	defer setNode(setNode(k.node))
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	var err error
	if k.files != nil {
		// A write that timed out is discarded if its session was lost and another host then
		// wrote the file. The unmount reports that, and the history has it as unanswered.
		if err = k.files.client.Close(ctx); exExpiredWrites.applies(errors.Is(err, metacache.ErrSessionExpired) && k.c.conf.has("files")) {
			err = nil
		}
		// The last in-sync replica cannot vouch for unsynced writes after a power loss or a disk
		// error. The histories check what was really lost.
		if errors.Is(err, object.ErrUnsyncedLost) && (exOutageReported.applies(k.c.outageSince(0)) || exErrorsAfterDiskFault.applies(k.c.conf.has(onDisk))) {
			err = nil
		}
		if k.c.destroyedUnsyncedWrites(err) {
			err = nil
		}
		if exIntactCopyAway.applies(reportsDamage(err) && k.c.survival.AnyDamaged()) { // an append met a damaged block
			err = nil
		}
		if exOutOfSpace.applies(errors.Is(err, ashlar.NoSpace) && k.c.conf.has(onDisk)) { // an unsynced write met a full disk
			err = nil
		}
	}
	if k.contended != nil {
		disconnect(k.contended.client) // it may have refused changes to report
	}
	k.store.Close()
	err = errors.Join(err, k.conn.Close(ctx, k.store.Unsure()))
	k.rpc.Close()
	k.keeps.Wait()
	return err
}

// workloads lists the workers of a client, each with the feature that a run needs for it.
var workloads = []struct {
	feature string
	work    func(*worker)
}{
	{"blocks", (*worker).blocks},
	{"names", (*worker).changeNames},
	{"names", (*worker).readNames},
	{"locks", (*worker).locks},
	{"image", (*worker).useImage},
	{"files", (*worker).useFiles},
	{"clones", (*worker).clone},
	{"leased", (*worker).useNames},
	{"own", (*worker).useOwn},
	{"documents", (*worker).useDocument},
	{"file-locks", (*worker).lockFiles},
	{"unmount", (*worker).copyAndUnmount},
	{"trees", (*worker).snapshotTree},
	{"idle-image", (*worker).useIdleImage},
	{"standby", (*worker).serve},
	{"private", (*worker).usePrivate},
	{"", (*worker).audit},
	{withS3, (*worker).useBuckets},
	{withMerges, (*worker).changeAndMerge},
	{withQuotaMoves, (*worker).moveAcrossQuotas},
	{withTrash, (*worker).deleteAndRestore},
	{withChurn, (*worker).churn},
	{withLarge, (*worker).growObject},
	{withSmallFiles, (*worker).saveSmallFiles},
	{withImageGroups, (*worker).useImageGroup},
	{withVolumeSnapshots, (*worker).useVolumeSnapshots},
	{withVolumeSnapshots, (*worker).raiseCounters},
	{withRollbacks, (*worker).rollBackVolume},
	{withStreams, (*worker).sendSnapshots},
	{withBackupJobs, (*worker).runBackupJob},
	{withSchedules, (*worker).runSchedules},
	{withNBD, (*worker).runVirtualMachine},
	{withRotation, (*worker).rotateSnapshots},
	{withStreams, (*worker).copyBucket},
	{withRollbacks, (*worker).copyBucket},
	{withOwnerQuotas, (*worker).changeOwners},
	{withHandover, (*worker).runAttachedGuest},
	{withDeadMounts, (*worker).killMount},
}

// run starts the client's workers.
func (k *client) run() {
	defer setNode(setNode(k.node))
	for i, l := range workloads {
		if l.feature == "" || k.c.conf.has(l.feature) {
			k.newWorker(i).repeat(l.work)
		}
	}
}

// newWorker makes the client's i-th worker.
func (k *client) newWorker(i int) *worker {
	w := &worker{client: k, id: k.number() + i, rng: rand.New(rand.NewPCG(k.c.conf.Seed, uint64(2000+k.number()+i)))}
	k.workers = append(k.workers, w)
	return w
}

// repeat has the worker work until finish is called.
func (w *worker) repeat(work func(*worker)) {
	w.done.Go(func() {
		for w.think() {
			work(w)
		}
		if w.view != nil {
			disconnect(w.view.client)
		}
	})
}

// think pauses between two operations, and reports whether the worker is to continue. To keep
// runs cheap, it pauses longer in runs with many workloads, and while the run only waits.
func (w *worker) think() bool {
	w.linger(thinkMax * time.Duration(max(w.c.load, fullLoad)) / fullLoad)
	for end := time.Now().Add(slowThink); w.c.slow && !isClosed(w.stop) && time.Now().Before(end); {
		w.linger(slowThink / 10)
	}

	return !isClosed(w.stop)
}

// linger waits for a random time up to most, or until the worker is to finish.
func (w *worker) linger(most time.Duration) {
	select {
	case <-w.stop:
	case <-time.After(time.Duration(w.rng.Int64N(int64(most)))):
	}
}

// finish stops the workers; they end what they are asking.
func (k *client) finish() {
	close(k.stop)
	k.done.Wait()
}

// pause stops the client as SIGSTOP does, or lets it go on.
func (k *client) pause(on bool) {
	if k.dead || k.paused == on {
		return
	}
	k.c.trace.add("pause %s %v", k.name, on)
	k.paused = on
	hold(k.node, on)
}

// worker asks one thing at a time.
type worker struct {
	*client
	id    int
	rng   *rand.Rand
	count uint64
	// loose is what it does, or has done, and does not know yet whether that stays: so
	// much is unknown if it is killed.
	loose []history.Op

	owed   []*asked // locks that are to be given up
	image  *ownedImage
	view   *view // see ownMount
	names  *names.Worker
	s3     *s3work.Worker // see onS3
	leader string         // that the client followed when names were last looked at
}

// value returns an identity that no other operation has.
func (w *worker) value() uint64 {
	w.count++
	return uint64(w.id)<<16 | w.count
}

func (w *worker) now() int64 { return int64(w.c.trace.Now()) }

// begin notes a change that is asked for now.
func (w *worker) begin(o *history.Op) {
	o.Client, o.Process, o.Call = w.id, cmp.Or(o.Process, w.process()), w.now()
	w.loose = append(w.loose, *o)
}

// end records the change that was begun last.
func (w *worker) end(o *history.Op) {
	w.loose = w.loose[:len(w.loose)-1]
	w.c.unanswered.add(o)
	w.rec.Add(*o)
}

// answer fills in how an operation ended. What is not an answer leaves open
// what happened.
func (w *worker) answer(o *history.Op, err error) {
	o.Return, o.Process = w.now(), cmp.Or(o.Process, w.process())
	word, ok := history.Errno(err)
	if ok && (err == nil || o.Kind != history.BlockWrite && o.Kind != history.BlockSync) {
		o.Errno = word
	} else {
		tolerate(err)
		o.Return, o.GaveUp = history.Never, o.Return
	}
	w.c.trace.add("answer %s %v", o, err)
}

// blocks reads or writes one block.
func (w *worker) blocks() {
	ref := w.refs[w.rng.IntN(len(w.refs))]
	block := w.rng.IntN(blocksEach)
	o := history.Op{Client: w.id, Key: fmt.Sprintf("%x/%d", uint64(ref.Owner), block), Kind: history.BlockRead, Call: w.now()}
	off := uint64(block) * uint64(ref.Layout.ChunkSize)
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	b := make([]byte, history.BlockSize)
	if w.rng.IntN(2) == 0 || w.c.unanswered.full(o.Key) {
		w.answerRead(&o, b, w.store.ReadAt(ctx, ref, b, off))
		return
	}
	if !w.c.conf.has(withDurable) && w.rng.IntN(4*w.c.conf.SyncOneIn) == 0 {
		w.sync(ctx, ref)
		return
	}
	o.Kind, o.Value = history.BlockWrite, w.value()
	history.Fill(b, o.Value)
	o.Sync = w.c.conf.syncs(w.rng)
	var flags uint32
	if o.Sync {
		flags = wire.WriteSync
	}
	w.begin(&o)
	w.answer(&o, w.store.WriteAt(ctx, ref, b, off, flags))
	w.end(&o)
}

// sync makes a whole object durable: every block of it, for the history.
func (w *worker) sync(ctx context.Context, ref *object.Ref) {
	o := history.Op{Client: w.id, Kind: history.BlockSync, Call: w.now()}
	w.answer(&o, w.store.Sync(ctx, ref, blocksEach*uint64(ref.Layout.ChunkSize)))
	for block := range blocksEach {
		o.Key = fmt.Sprintf("%x/%d", uint64(ref.Owner), block)
		w.rec.Add(o)
	}
}

// answerRead notes a read that has just ended.
func (w *worker) answerRead(o *history.Op, b []byte, err error) {
	if tolerate(err) {
		w.c.trace.add("answer %s %v", o, err)
		return
	}
	o.Return = w.now()
	w.recordRead(o, b)
}

// recordRead records a read that returned a block. A torn block is judged at the end of the run.
func (w *worker) recordRead(o *history.Op, b []byte) {
	var err error
	o.Process = cmp.Or(o.Process, w.process())
	o.Value, err = history.Value(b)
	w.c.trace.add("answer %s %v", o, err)
	if err == nil {
		w.rec.Add(*o)
		return
	}
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	w.c.torn = append(w.c.torn, torn{key: o.Key, block: slices.Clone(b), err: fmt.Errorf("%s: %w", o, err)})
}

// unanswered counts changes without an answer, by part of the history, which
// make checking it slow.
type unanswered struct {
	mu     sync.Mutex
	counts map[string]int
}

func (u *unanswered) full(key string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.counts[key] >= unansweredIn
}

func (u *unanswered) add(o *history.Op) {
	if !o.Unknown() || !o.Kind.Changes() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.counts == nil {
		u.counts = map[string]int{}
	}
	u.counts[o.Key]++
}

// settled takes back some changes of which it is known by now whether they were made.
func (u *unanswered) settled(key string, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.counts[key] -= n
}

// torn is a block that a read returned with sectors of several writes.
type torn struct {
	key   string
	block []byte
	err   error
}

// judge returns what is wrong with a torn block. One write may be torn where
// all in-sync replicas lost power before it was answered, or synced: every copy
// may have some sectors of it, and then one of them is taken, as of a plain disk
// (I-8). Of writes that are never synced several may be.
func (x *torn) judge(ops []history.Op, dark bool) error {
	values := history.Values(x.block)
	known, unanswered := map[uint64]bool{0: true}, 0
	for i := range ops {
		o := &ops[i]
		if o.Kind != history.BlockWrite && o.Kind != history.BlockSwap || o.Key != x.key || !slices.Contains(values, o.Value) {
			continue
		}
		known[o.Value] = true
		if o.Unknown() || !o.Sync || o.Again {
			unanswered++
		}
	}
	for _, v := range values {
		if !known[v] {
			return fmt.Errorf("%w: nobody wrote value %d", x.err, v)
		}
	}
	switch {
	case !dark:
		return fmt.Errorf("%w: power never failed where that may be", x.err)
	case len(values)-unanswered > 1:
		return fmt.Errorf("%w: more than one of these writes was synced", x.err)
	}
	exTornWrite.count()
	return nil
}
