package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

const (
	// firstMounter is the number of the first, among clients.
	firstMounter = 60
	leisure      = 400 * time.Millisecond
)

// mounter is a client of NFS: f1 and so on. It works on the files, names and locks of other clients.
type mounter struct {
	*client
	server *serverAddress
	mount  *nfswork.Mount
	jobs   []*nfswork.Worker

	path     string // that it mounts
	version3 bool
	timeout  time.Duration // of its calls
	// awaitSilence waits for the clients of startSilence after the last fault. It is nil without them.
	awaitSilence func()
}

// Recoveries is what came to pass in a run with clients of NFS.
type Recoveries struct {
	Retransmitted, Rewritten int64 // as in nfstest.Counts
	Outlived                 int   // locks and denying opens that were held from one session to another
	CacheHits, Recalled      int   // as in nfstest.CacheCounts
}

// makeExport exports the volume, and has clients mount it.
func (r *run) makeExport(ctx context.Context) error {
	if r.c.conf.Mounters == 0 {
		return nil
	}
	work := nfswork.Work{Blocks: sharedBlocks, Bytes: lockedBytes, Denied: "denied", Truncated: "truncated", Silent: silentFile}
	for f := range sharedFiles {
		work.Files = append(work.Files, sharedName(f))
	}
	work.Trees = []nfswork.Tree{{Path: "d0", Key: r.clients[0].trees[0].Key}}
	for _, t := range r.c.leased {
		work.Trees = append(work.Trees, nfswork.Tree{Path: t.Key, Key: t.Key})
	}
	if err := r.makeDelegated(ctx); err != nil {
		return fmt.Errorf("export: %w", err)
	}
	paths, err := r.export(ctx, work.Denied, work.Truncated, work.Silent)
	if err != nil {
		return fmt.Errorf("export: %w", err)
	}
	for n := range r.c.conf.Mounters {
		k := &mounter{client: r.c.newClient(firstMounter+n, r.rec), server: r.c.servers[n%len(r.c.servers)]}
		k.name, k.stop = fmt.Sprintf("f%d", n+1), make(chan struct{})
		k.path = paths[(uint64(n)+uint64(r.c.conf.Seed))%2]
		k.version3 = n == serverAddresses && r.c.conf.has(withNFS3)
		k.server.clients = append(k.server.clients, k.name)
		r.mounters = append(r.mounters, k)
		if err := k.open(ctx, work); err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
	}
	return nil
}

// export exports and publishes the volume, with the files that only NFS clients use. It returns both mount paths.
func (r *run) export(ctx context.Context, files ...string) ([]string, error) {
	defer setNode(setNode(r.admin.node))
	k, err := sdk.DialConfig(ctx, r.c.session("administrator", r.admin.name, r.admin.clock))
	if err != nil {
		return nil, err
	}
	rule := admin.ExportRule{To: admin.AllAddresses, Squash: admin.SquashNone, AnyPort: true}
	busy, err := r.makeDir(ctx, r.c.volume.Root, busyDir)
	for n := range r.c.conf.Mounters {
		files = append(files, overwrittenName(n))
	}
	for _, name := range files {
		err = errors.Join(err, r.administer(&wire.Make{Parent: r.c.volume.Root, Name: name, Type: ashlar.TypeFile, Mode: 0o666}))
	}
	existing := &wire.Make{Parent: busy, Name: busyFile, Type: ashlar.TypeFile, Mode: 0o666}
	published, perr := admin.PublishDirectory(ctx, k, admin.PublishedDirectory{Volume: "v", Client: "mounters", Rules: []admin.ExportRule{rule}})
	return []string{"/v", published}, errors.Join(err, perr, r.administer(existing),
		admin.AddExports(ctx, k, admin.Export{Volume: "v", Rules: []admin.ExportRule{rule}, AnonymousRoot: true}),
		k.Admin().AwaitExports(ctx), k.Close(ctx))
}

// open mounts. Some clients soon give up a connection that is silent, and so send again what is under way.
func (k *mounter) open(ctx context.Context, work nfswork.Work) (err error) {
	defer setNode(setNode(k.node))
	k.timeout = []time.Duration{time.Second, 30 * time.Second}[k.rng.IntN(2)]
	k.mount, err = nfswork.NewMount(ctx, k.config(), work)
	return err
}

func (k *mounter) config() nfstest.Config {
	return nfstest.Config{
		Name: k.name, Path: k.path, Timeout: k.timeout, Version3: k.version3, Callbacks: !k.version3 && k.c.conf.has(withNFSDelegations),
		Dial: func(ctx context.Context) (net.Conn, error) { return k.server.dial(ctx, k.name) },
	}
}

// run starts the workers. They are busy around faults of addresses, and otherwise take their time.
func (k *mounter) run(schedule Schedule) {
	defer setNode(setNode(k.node))
	near := func(f Fault) bool {
		return k.c.serverNamed(f.Who) != nil && (time.Since(k.c.origin)-f.At).Abs() < leisure
	}
	start := func(w *worker, job nfswork.Job) {
		n := &nfswork.Worker{Mount: k.mount, Notes: nfsNotes{w}, Rand: w.rng, NewID: w.value, OutOfSpace: k.c.tolerateNoSpace}
		k.jobs = append(k.jobs, n)
		w.repeat(func(*worker) {
			if !slices.ContainsFunc(schedule, near) {
				time.Sleep(leisure)
			}
			n.Do(job)
		})
	}
	for i, job := range nfswork.Jobs {
		start(k.newWorker(i), job)
	}
	if k.c.conf.has(withNFSDelegations) {
		for _, job := range []func(*worker) nfswork.Job{k.readDelegated, k.writeDelegated} {
			w := k.newWorker(len(k.workers))
			start(w, job(w))
		}
	}
	if k.c.conf.has(withNFSCache) {
		for _, job := range []func(*worker) nfswork.Job{k.revalidate, k.reopen, k.overwrite} {
			w := k.newWorker(len(k.workers))
			start(w, job(w))
		}
	}
}

// tolerateNoSpace counts an NFS call that has reported a lack of space.
func (c *Cluster) tolerateNoSpace() {
	if !exOutOfSpace.applies(c.disksFailed) {
		exRequestError.count()
	}
}

// endMounts has every client of NFS read everything once more, and then all unmount.
func (r *run) endMounts(sum *Recoveries) (err error) {
	for _, k := range r.mounters {
		if k.awaitSilence != nil {
			k.awaitSilence()
		}
		k.jobs[0].Do((*nfswork.Worker).Last)
	}
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	for _, k := range r.mounters {
		if uerr := k.mount.Unmount(ctx); uerr != nil {
			err = errors.Join(err, fmt.Errorf("unmount %s: %w", k.name, uerr))
		}
		n := k.mount.Counts()
		sum.Retransmitted += n.Retransmitted
		sum.Rewritten += n.Rewritten
		sum.CacheHits += k.mount.CacheCounts().Hits
		sum.Recalled += k.mount.CacheCounts().Recalled
		for _, w := range k.jobs {
			sum.Outlived += w.Outlived
		}
	}
	return err
}

// nfsNotes is how a worker of a mounter takes notes.
type nfsNotes struct{ *worker }

func (n nfsNotes) Now() int64 { return n.now() }

func (n nfsNotes) Begin(o *history.Op) { o.Client, o.Process, o.Call = n.id, n.process(), n.now() }

func (n nfsNotes) Record(o *history.Op) {
	exNFSWriteResent.applies(o.Kind == history.BlockWrite && o.Again)
	exRequestError.applies(o.Kind == history.Lookup && o.Unknown()) // a stale handle
	n.c.trace.add("answer %s", o)
	n.c.unanswered.add(o)
	n.rec.Add(*o)
}

func (n nfsNotes) Read(o *history.Op, block []byte) { n.answerRead(o, block, nil) }

func (n nfsNotes) Hold(key string, shared bool) func() {
	h := &held{name: n.name, mode: wire.EX, since: n.c.trace.Now()}
	if shared {
		h.mode = wire.PR
	}
	n.c.trace.add("client %d holds %s in %v", n.id, key, h.mode)
	n.take(key, h)
	return func() { n.c.holders.gone(key, h) }
}

func (n nfsNotes) Wrong(err error) {
	if !n.c.damageExplains(err) {
		n.wrong("%s at %v: %w", n.name, n.c.trace.Now(), err)
	}
}
