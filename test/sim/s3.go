package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/s3work"
	"github.com/ashlarfs/ashlar/test/sim/limits"
)

const (
	s3Clients = 3
	// firstS3Client is the number of the first, among clients.
	firstS3Client = 70
	// s3Pause is the longest pause of an S3 client between two bursts, and of a mount between two steps.
	s3Pause = 700 * time.Millisecond
	// s3Burst is the most operations in a burst.
	s3Burst = 4
	// inPlaceOneIn is how rarely a burst is about the files that mounts write in place.
	inPlaceOneIn = 4
	// partSizeMin is the limit on the size of the parts of a multipart upload.
	partSizeMin = "gateway/s3.partSizeMin"
	// leakTime is how long files without a name may outlive the last client.
	leakTime = time.Minute
)

// s3State is what the simulation knows about S3.
type s3State struct {
	work              *s3work.Workload
	objects, versions ashlar.Inode // the directories of these buckets
	admin             *client      // set when ready is closed
	ready             chan struct{}
	clients           []*client

	sessions  map[*bucket.Session]int // the processes of the history
	fenced    map[int]bool
	carriers  map[*endpoint]int  // the process that serves a connection, by the gateway's end
	abandoned map[*endpoint]bool // the gateways' ends that were read after the client had hung up
	givenUp   []givenUp
	changes   int // that were acknowledged
}

func newS3State() s3State {
	return s3State{
		ready: make(chan struct{}), sessions: map[*bucket.Session]int{}, fenced: map[int]bool{}, carriers: map[*endpoint]int{}, abandoned: map[*endpoint]bool{},
	}
}

// givenUp is a change without an answer, and the client's end of the connection that carried it.
type givenUp struct {
	op   history.Op
	conn *endpoint
}

// S3Counts is what happened in a run with S3.
type S3Counts struct {
	Changes   int // acknowledged changes of contended keys
	Fenced    int // changes without an answer whose gateway's session ended
	Abandoned int // changes that a gateway read after the client had hung up
}

// shrinkS3 sets the limits that every run with S3 needs: parts of 5 MiB and a wait of ten minutes
// for abandoned files would make it slow.
func (conf *Config) shrinkS3() {
	if conf.Limits == nil {
		conf.Limits = limits.Values{}
	}
	conf.Limits[partSizeMin] = history.BlockSize
	if conf.Limits[orphanGrace] == 0 {
		conf.Limits[orphanGrace] = int64(20 * time.Second)
	}
}

func s3ClientName(n int) string { return fmt.Sprintf("s%d", n+1) }

// makeBuckets creates the buckets, a key and the S3 clients.
func (r *run) makeBuckets(ctx context.Context) error {
	if !r.c.conf.has(withS3) {
		return nil
	}
	defer setNode(setNode(r.admin.node))
	s := &r.c.s3
	s.work = &s3work.Workload{Work: s3work.Work{
		Objects: "objects", Versions: "versions", Files: "files", Blocks: sharedBlocks, PartSize: history.BlockSize, UploadOneIn: 4,
	}}
	for n := range r.c.conf.Gateways {
		s.work.Gateways = append(s.work.Gateways, r.c.byName[gatewayName(&r.c.conf, n)].s3Addr())
	}
	if err := errors.Join(r.makeBucketDirs(ctx), r.admin.command(ctx, s.configure)); err != nil {
		return fmt.Errorf("make buckets: %w", err)
	}
	for n := range s3Clients {
		k := r.c.newClient(firstS3Client+n, r.rec)
		k.name, k.stop = s3ClientName(n), make(chan struct{})
		s.clients = append(s.clients, k)
	}
	return r.asS3Client(setupTimeout, (*s3work.Worker).Prepare)
}

// makeBucketDirs makes the directories of the buckets. The shared files get a second name in one of them.
func (r *run) makeBucketDirs(ctx context.Context) error {
	s, root := &r.c.s3, r.c.volume.Root
	objects, oerr := r.makeDir(ctx, root, s.work.Objects)
	versions, verr := r.makeDir(ctx, root, s.work.Versions)
	files, err := r.makeDir(ctx, root, s.work.Files)
	s.objects, s.versions = objects, versions
	for _, it := range r.c.shared {
		s.work.Shared = append(s.work.Shared, it.name)
		err = errors.Join(err, r.administer(&wire.Link{Inode: it.inode, Parent: files, Name: it.name}))
	}
	// The quota is never reached. It makes the masters count what the directory holds.
	return errors.Join(oerr, verr, err, r.administer(&wire.SetQuota{Inode: objects, Set: wire.QuotaBytes, Bytes: 1 << 40}))
}

func (s *s3State) configure(ctx context.Context, k *sdk.Client, _ *sdk.Volume) (err error) {
	for _, name := range []string{s.work.Objects, s.work.Versions, s.work.Files} {
		if _, err := k.Admin().CreateBucket(ctx, name, admin.BucketOptions{Volume: volumeName, Path: name, ObjectLock: name == s.work.Versions}); err != nil {
			return err
		}
	}
	key := &admin.S3Key{Name: "clients", Buckets: []string{"*"}, Configure: true}
	s.work.Secret, err = k.Admin().CreateS3Key(ctx, key, "")
	s.work.AccessKey = key.AccessKey
	return err
}

// s3Exemptions has the row for each exemption of the S3 workload.
var s3Exemptions = [s3work.Exemptions]*exemption{
	s3work.RequestFailed:      exS3RequestFailed,
	s3work.MountFailed:        exRequestError,
	s3work.ClockSkew:          exS3ClockSkew,
	s3work.ETagAfterOutage:    exChecksEndAtOutage,
	s3work.ETagOfMount:        exMountETagChanges,
	s3work.RetentionAfterJump: exClockSkipsS3Checks,
}

func countS3Exemption(e s3work.Exemption) { s3Exemptions[e].count() }

// onS3 returns the worker's part in the S3 workload.
func (w *worker) onS3() *s3work.Worker {
	if w.s3 == nil {
		n := &s3Notes{nfsNotes: nfsNotes{w}}
		w.s3 = &s3work.Worker{Workload: w.c.s3.work, ID: w.id, Notes: n, Rand: w.rng, NewID: w.value, Dial: n.dial, Exempted: countS3Exemption}
	}
	return w.s3
}

// startS3Clients has each S3 client work in bursts. The bursts of all clients begin at the same
// instants, so that few requests make many races.
func (r *run) startS3Clients() {
	for _, k := range r.c.s3.clients {
		old := setNode(k.node)
		k.newWorker(0).repeat(func(w *worker) {
			step, steps := w.onS3().Step, 1+w.rng.IntN(s3Burst)
			if w.awaitBurst() {
				step, steps = w.onS3().ReadShared, 2*s3Burst
			}
			for range steps {
				step()
			}
		})
		setNode(old)
	}
}

// awaitBurst waits until the next multiple of s3Pause, and a few milliseconds more. It reports
// whether mounts write the shared files in place during this burst, while the S3 clients read them.
func (w *worker) awaitBurst() (inPlace bool) {
	time.Sleep(s3Pause - w.c.trace.Now()%s3Pause)
	w.linger(10 * time.Millisecond)
	return w.c.conf.has("files") && w.c.trace.Now()/s3Pause%inPlaceOneIn == 0
}

// useBuckets works on the files of the buckets through a mount.
func (w *worker) useBuckets() {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	if v := w.ownMount(ctx); w.awaitBurst() {
		w.linger(stallMax)
		w.writeShared()
	} else if v != nil {
		w.onS3().StepOn(s3work.Mount{FS: v.fs, Objects: w.c.s3.objects, Versions: w.c.s3.versions})
	}
}

// asS3Client has the administrator repeat a job until it succeeds.
func (r *run) asS3Client(within time.Duration, job func(*s3work.Worker) error) error {
	defer setNode(setNode(r.admin.node))
	w := r.admin.workers[0].onS3()
	defer w.Disconnect()
	return eventually(within, func() error { return job(w) })
}

// endS3 reads everything once more, and checks that nothing has leaked.
func (r *run) endS3() error {
	if !r.c.conf.has(withS3) {
		return nil
	}
	for _, k := range r.c.s3.clients {
		k.workers[0].onS3().Disconnect()
	}
	within, destroyed := repairTimeout, r.c.survival.AnyDestroyed()
	if destroyed { // S3 reports damage like any other failure of a server
		within = noticeTime
	}
	if err := r.asS3Client(within, (*s3work.Worker).ReadAll); err != nil && !exLastCopyDestroyed.applies(destroyed) {
		return fmt.Errorf("S3 at the end: %w", err)
	}
	if exClockSkipsS3Checks.applies(r.c.clockJumped) { // a leader whose clock is ahead keeps abandoned files for that much longer
		return nil
	}
	return r.asS3Client(leakTime, r.checkUsage)
}

// checkUsage aborts all uploads. Then the quota of the bucket must count exactly its objects.
func (r *run) checkUsage(w *s3work.Worker) error {
	w.Disconnect()          // a gateway may close an idle connection
	time.Sleep(time.Second) // the gateways release files once a second
	aerr := w.AbortUploads()
	entries, err := w.List("", wire.ObjectPageMax)
	var quotas wire.QuotasReply
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	if err = errors.Join(aerr, err, r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetQuotas{Inode: r.c.s3.objects}, &quotas)); err != nil {
		return fmt.Errorf("usage of the bucket at the end: %w", err)
	}
	bytes, inodes := s3work.Usage(entries)
	if q := quotas.List[0]; q.Bytes != bytes || q.Inodes != inodes {
		return fmt.Errorf("the bucket has leaked: its quota counts %d bytes and %d inodes, its objects need %d and %d: %v", q.Bytes, q.Inodes, bytes, inodes, entries)
	}
	return nil
}

// recordGivenUp records the changes without an answer. Each belongs to the gateway's session that
// served its connection, so it must not take effect after that session has ended (I-7).
// A change that the gateway read after the client had hung up must not take effect at all.
func (r *run) recordGivenUp() S3Counts {
	s := &r.c.s3
	counts := S3Counts{Changes: s.changes}
	for _, g := range s.givenUp {
		if s.abandoned[g.conn.peer] {
			counts.Abandoned++
			continue
		}
		if g.op.Process = s.carriers[g.conn.peer]; s.fenced[g.op.Process] {
			counts.Fenced++
		}
		r.rec.Add(g.op)
	}
	return counts
}

// s3Notes is how a worker records its part in the S3 workload.
type s3Notes struct {
	nfsNotes
	conn    *endpoint // the latest
	gateway *Machine
}

func (n *s3Notes) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.c.net.dial(ctx, n.name, addr)
	if err == nil {
		n.conn = conn.(*endpoint)
		n.gateway = n.c.byName[n.conn.remote]
	}
	return conn, err
}

func (n *s3Notes) Begin(o *history.Op) {
	o.Process = -n.id // the locks of its host do not fence a worker's own mount
	if n.begin(o); n.gateway != nil {
		n.gateway.sent()
	}
}

func (n *s3Notes) Record(o *history.Op) {
	if o.Kind.Changes() {
		n.loose = n.loose[:len(n.loose)-1]
		if o.GaveUp == 0 {
			n.c.s3.changes++
		}
	}
	if !o.Unknown() || o.Again || n.conn == nil {
		n.nfsNotes.Record(o)
		return
	}
	n.c.trace.add("answer %s", o)
	n.c.unanswered.add(o)
	n.c.s3.givenUp = append(n.c.s3.givenUp, givenUp{*o, n.conn})
}

func (n *s3Notes) PowerLost() bool { return n.c.outageSince(0) }

func (n *s3Notes) ClockJumped() bool { return n.c.clockJumped }
