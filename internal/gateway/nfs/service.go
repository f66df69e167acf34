package nfs

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	clusterstate "github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

const (
	// lookAgain is how often it is looked whether exported directories are still where they were, and
	// whether it can be listened at an address that was not to be had.
	lookAgain = 10 * time.Second
	// closeMax is how long it is waited for that clients are left to other gateways.
	closeMax = 2 * time.Second
	// syncMax is how long a gateway that stops waits for the sync of uncommitted writes.
	syncMax = 3 * time.Second
)

// Config is what a gateway serves NFS by.
type Config struct {
	// Name is the name of the gateway.
	Name string
	// Listen is where, host:port.
	Listen string
	// Version3 has NFS 3 served, too: also over UDP, and with portmap.
	Version3 bool
	// NoDelegations stops the gateway from granting read delegations.
	NoDelegations bool
	// Network is what is listened by; nil for a machine without floating addresses.
	Network Network
	// Local tells whether an address is this machine's now; nil if all are that it is called at.
	Local func(netip.Addr) bool
	// Ready, unless nil, is called whenever what is exported is served as far as it can be.
	// check tells from then on whether clients are.
	Ready func(check func(context.Context) error)
	// Secret returns the cluster's secrets, which change in a rotation.
	Secret func() []byte
	TLS    TLS
	// Documents stores the configuration records of the exports.
	Documents ashlar.DocumentStore
	// Lease is the session in which the gateway holds its lock. It may be nil, and so may Reloader.
	Lease    Lease
	Reloader *Reloader
	// Dial opens a session of its own: what is leased and locked in it is for nothing but NFS. It is called
	// once there is something to serve; close ends it.
	Dial   func(ctx context.Context) (c Cluster, close func(), err error)
	Logger *slog.Logger
	Meter  *meter.Node // nil: nothing is counted
}

// Run serves what is exported until ctx ends. While that is nothing it does not listen, either.
func Run(ctx context.Context, conf Config) {
	r := &service{Config: conf}
	if r.Network == nil {
		r.Network = fixed{}
	}
	r.Reloader = cmp.Or(r.Reloader, new(Reloader))
	defer r.close()
	reporter := &clusterstate.UnresolvedReporter{Docs: r.Documents, Gateway: r.Name, Protocol: "nfs"}
	for ctx.Err() == nil {
		waiting, wake := context.WithCancel(ctx)
		finish := r.Reloader.begin(wake)
		exports, revision, err := r.load(ctx)
		if finish(err); err == nil {
			if err := reporter.Report(ctx, r.unresolved()); err != nil && ctx.Err() == nil {
				r.Logger.Warn("nfs: cannot report which exported directories are missing", "err", err)
			}
			err = r.awaitChange(waiting, exports, revision)
		}
		if err != nil && ctx.Err() == nil {
			r.complain(err)
			clock.Sleep(ctx, clock.Real, reloadPause)
			clock.Sleep(waiting, clock.Real, lookAgain)
		}
		wake()
	}
}

// service is Run.
type service struct {
	Config
	server *Server // nil before the first export
	done   func()
	stop   context.CancelFunc // of what listens, nil if nothing does
	failed atomic.Bool        // it does not any more
	tasks  sync.WaitGroup
	tasks3 sync.WaitGroup // of listen3
	said   string         // the last complaint

	loadedIn atomic.Uint64 // the session at the start of the last load
}

// load reads and applies the configuration. It returns the number of exports.
func (r *service) load(ctx context.Context) (exports int, revision uint64, err error) {
	var session ashlar.SessionID
	if r.Lease != nil {
		session = r.Lease.Session()
	}
	list, revision, err := r.readExports(ctx)
	var published []admin.PublishedDirectory
	if err == nil {
		published, err = admin.ReadPublishedDirectories(ctx, r.Documents)
	}
	if err == nil {
		err = r.serve(ctx, list, revision, published...)
	}
	exports = len(list) + len(published)
	if err == nil || errors.Is(err, ashlar.Corrupt) || errors.Is(err, ashlar.Version) { // a damaged record must not stop all exports
		r.loadedIn.Store(uint64(session))
	}
	if err == nil && r.Ready != nil {
		r.Ready(r.check(exports))
	}
	return exports, revision, err
}

// readExports returns the exports with the present paths of their directories.
func (r *service) readExports(ctx context.Context) ([]admin.Export, uint64, error) {
	list, revision, err := admin.ReadExports(ctx, r.Documents)
	if err != nil || len(list) == 0 {
		return list, revision, err
	}
	if err := r.open(ctx); err != nil {
		return list, revision, err
	}
	if err := follow.Exports(ctx, r.Documents, r.server.volume); err != nil && ctx.Err() == nil {
		r.server.log.Warn("nfs: cannot record where the exported directories are; their rules still apply", "err", err)
	}
	return admin.ReadExports(ctx, r.Documents)
}

// awaitChange waits until the configuration changes, the exported directories are due for a check, or ctx ends.
func (r *service) awaitChange(ctx context.Context, exports int, revision uint64) error {
	if exports > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookAgain)
		defer cancel()
	}
	if _, err := r.Documents.WatchDocuments(ctx, admin.NFSDocuments, revision); ctx.Err() == nil {
		return err
	}
	return nil
}

// unresolved lists the exported directories that do not exist.
func (r *service) unresolved() (sources []string) {
	if r.server == nil {
		return nil
	}
	for _, x := range r.server.exports.Load().all {
		if x.broken {
			sources = append(sources, x.Source())
		}
	}
	return sources
}

// serve has exports be served.
func (r *service) serve(ctx context.Context, list []admin.Export, revision uint64, published ...admin.PublishedDirectory) error {
	if len(list)+len(published) == 0 {
		if r.stop != nil {
			r.stop()
			r.stop = nil
			if err := r.server.Export(ctx, nil, revision); err != nil {
				return err
			}
			r.Logger.Info("nfs: stopped listening because there are no exports")
		}
		return nil
	}
	if err := r.open(ctx); err != nil {
		return err
	}
	amiss, err := r.readKerberos(ctx)
	if err != nil {
		return err
	}
	err = errors.Join(amiss, r.server.Export(ctx, list, revision, published...))
	if r.stop == nil || r.failed.Load() {
		err = errors.Join(err, r.listen(ctx, len(list)+len(published)))
	}
	r.complain(err)
	return nil
}

// open creates the server, unless it exists.
func (r *service) open(ctx context.Context) error {
	if r.server != nil {
		return nil
	}
	c, done, err := r.Dial(ctx)
	if err != nil {
		return err
	}
	if r.server, err = NewServer(c, vault.Parse(r.Secret()).First(), r.Logger); err != nil {
		done()
		return err
	}
	if r.Local != nil {
		r.server.records.Local = r.Local
	}
	r.Network.At(ctx, func(_ context.Context, at netip.Addr) { r.server.records.FenceAddress(at) })
	r.server.v3.off, r.server.tls = !r.Version3, r.TLS
	r.server.meter, r.server.delegating.disabled = r.Meter, r.NoDelegations
	if r.Meter != nil {
		r.server.delegating.counts = &r.Meter.Delegations
		r.Meter.Delegations.CountWith(r.server.heldDelegations)
	}
	r.server.awaitCurrent, r.done = r.awaitCurrent, done
	return nil
}

// listen begins to serve. Where that fails another program may be about to end.
func (r *service) listen(ctx context.Context, exports int) error {
	ln, err := r.Network.Listen(ctx, r.Listen)
	if err != nil {
		return err
	}
	r.Logger.Info("nfs: service started", "listen", ln.Addr(), "exports", exports)
	sctx, stop := context.WithCancel(ctx)
	if r.stop != nil {
		r.stop()
	}
	r.stop = stop
	r.failed.Store(false)
	r.tasks.Go(func() {
		if err := r.server.Listen(sctx, ln); err != nil {
			r.Logger.Warn("nfs: the listener failed; clients cannot connect until it is reopened", "err", err)
			r.failed.Store(true)
		}
	})
	r.float(sctx, r.Listen, func(ctx context.Context, addr string) (func() error, error) {
		ln, err := r.Network.Listen(ctx, addr)
		return func() error { return r.server.Listen(ctx, ln) }, err
	})
	if r.Version3 {
		r.listen3(sctx, ln.Addr().(*net.TCPAddr))
	}
	return nil
}

// complain logs an error, once.
func (r *service) complain(err error) {
	said := ""
	if err != nil {
		said = err.Error()
	}
	if said != r.said && err != nil {
		r.Logger.Warn("nfs: cannot apply the whole export configuration; some exports may be unavailable", "err", err)
	}
	r.said = said
}

func (r *service) close() {
	if r.stop != nil {
		r.stop()
	}
	r.tasks3.Wait()
	r.tasks.Wait()
	if r.server == nil {
		return
	}
	r.server.Close(context.Background())
	r.done()
}
