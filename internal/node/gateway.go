package node

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/dns"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/service"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs"
	s3service "github.com/ashlarfs/ashlar/internal/gateway/s3/service"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// gatewayStopTimeout is the gateway's share of stopTimeout.
const gatewayStopTimeout = 4 * time.Second

// nfsStartTimeout is how long floating addresses wait for NFS to listen when the gateway starts.
const nfsStartTimeout = 5 * time.Second

// gatewaySessionPrefix begins the name of a gateway's session.
const gatewaySessionPrefix = "gateway "

// gateway is the gateway role. It starts in the background, because it must wait for a majority of the
// masters, and one of them may be in this process.
type gateway struct {
	mu     sync.Mutex
	iscsi  *service.Gateway // nil until the masters respond
	cancel context.CancelFunc
	ended  chan struct{}

	exports nfs.Reloader
}

// handle registers the gateway's RPC handlers.
func (r *gateway) handle(s *rpc.Server) {
	s.Handle((*wire.ReloadExports)(nil).Kind(), func(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
		return nil, r.exports.Reload(ctx)
	})
	service.Handle(s, func() *service.Gateway {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.iscsi
	})
}

// start runs the role in the background.
func (r *gateway) start(n *Node) {
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel, r.ended = cancel, make(chan struct{})
	go func() {
		defer close(r.ended)
		if err := r.run(ctx, n); err != nil && ctx.Err() == nil {
			n.fatal <- err
		}
	}()
}

// run serves all protocols until ctx ends. The gateway has its own session, so the other roles are not
// affected when that session expires.
func (r *gateway) run(ctx context.Context, n *Node) error {
	c, err := client.DialConfig(ctx, n.ClientConfig(gatewaySessionPrefix))
	if err != nil {
		return err
	}
	defer closeClient(c)
	store, err := c.Admin().TargetStore(ctx)
	if err != nil {
		return err
	}
	dir := ""
	if n.conf.File != "" {
		if dir, err = filepath.Abs(filepath.Dir(n.conf.File)); err != nil {
			return err
		}
	}
	g := service.Start(service.Config{
		Name: n.conf.Name, Addr: n.conf.Advertise, Portals: n.conf.Gateway.Portals, Announce: n.conf.Gateway.Announce,
		Connections: n.conf.Gateway.Connections, Recovery: n.conf.Gateway.Recovery,
		Sessions: n.files.sessions, Cluster: service.Of(c), Store: store, Meter: &n.meter, Logger: n.log,
		Report: n.reportEvent,
	})
	r.mu.Lock()
	r.iscsi = g
	r.mu.Unlock()
	samba := smb.Start(n.conf, n.keyRing.Secret, c, n.log)
	objects := n.newS3(c)
	addresses, ready := startAddresses(n, c, g, samba, objects, dir)
	nfsConf := nfsConfig(n, c)
	nfsConf.Network, nfsConf.Ready, nfsConf.Reloader = addresses, ready, &r.exports
	keyUses := state.NewKeyUses()
	nfsConf.TLS.KeyUsed = func(id wire.KeyID) { keyUses.Note(id.Ref()) }
	serversCtx, stopServers := context.WithCancel(context.WithoutCancel(ctx))
	serversEnded := make(chan struct{})
	go func() {
		defer close(serversEnded)
		var others sync.WaitGroup
		defer others.Wait()
		others.Go(func() { keyUses.Run(serversCtx, clock.Real, n.leader.Call) })
		others.Go(func() {
			dns.Run(serversCtx, dns.Config{Name: n.conf.Name, Documents: c, Addresses: addresses, ServesS3: objects.InUse, Logger: n.log})
		})
		others.Go(func() { objects.Run(serversCtx, addresses) })
		nfs.Run(serversCtx, nfsConf)
	}()
	<-ctx.Done()
	sctx, stop := context.WithTimeout(context.Background(), gatewayStopTimeout)
	defer stop()
	if err := addresses.Stop(sctx); err != nil { // their clients fail over to another gateway
		n.log.Warn("cannot release the floating addresses cleanly while stopping the gateway", "err", err)
	}
	stopServers() // after the addresses have moved, so that no client is refused
	samba.Stop()
	defer samba.Wait(sctx)
	if err := g.Stop(sctx); err != nil {
		n.log.Warn("cannot stop the iSCSI gateway cleanly", "err", err)
	}
	select {
	case <-serversEnded:
	case <-sctx.Done():
	}
	return nil
}

// startAddresses starts the floating address service. The gateway takes no address until NFS has called
// ready with its health check, and S3 has started.
func startAddresses(n *Node, c *client.Client, g *service.Gateway, samba *smb.Service, objects *s3service.Service, dir string) (s *address.Service, ready func(check func(context.Context) error)) {
	var checkNFS atomic.Pointer[func(context.Context) error]
	began := time.Now()
	return address.Start(address.Config{
		Name: n.conf.Name, Cluster: address.Of(c), Grace: n.conf.Timing.Dead - n.conf.Timing.Lease, Logger: n.log, Dir: dir,
		Gateways: func() (willing, stable []string, ok bool) {
			willing, stable, ok = g.Willing()
			return willing, stable, ok && samba.Known() && (checkNFS.Load() != nil && objects.Started() || time.Since(began) > 2*nfsStartTimeout) // by then the NFS check has failed
		},
		SMB: samba.State,
		Services: map[string]address.Check{"iSCSI": g.Check, "S3": objects.Check, "NFS": func(ctx context.Context) error {
			if check := checkNFS.Load(); check != nil {
				return (*check)(ctx)
			}
			if time.Since(began) < nfsStartTimeout { // the gateway takes no address during this time
				return nil
			}
			return errors.New("the NFS server has not started")
		}},
	}), func(check func(context.Context) error) { checkNFS.Store(&check) }
}

// nfsConfig returns the NFS configuration of a gateway whose session is c.
func nfsConfig(n *Node, c *client.Client) nfs.Config {
	return nfs.Config{
		Listen: n.conf.Gateway.NFS, Version3: !n.conf.Gateway.NoNFS3, Secret: n.keyRing.Secret, Documents: c, Logger: n.log, Local: address.Local, Meter: &n.meter,
		Name: n.conf.Name, NoDelegations: n.conf.Gateway.NoNFSDelegations, Lease: plumbing.Sessions(c),
		TLS: nfs.TLS{
			KeyRing: n.keyRing, CertificateFile: n.conf.Gateway.NFSCertificate, KeyFile: n.conf.Gateway.NFSKey,
			IdentifyPredecessorKey: func(certificate []byte) (wire.Principal, error) {
				return enrol.IdentifyPredecessorKey(certificate, n.keyRing.Secret(), n.leader, n.conn)
			},
		},
		Dial: func(ctx context.Context) (nfs.Cluster, func(), error) {
			c, err := client.DialConfig(ctx, n.ClientConfig(state.ExportSessions))
			if err != nil {
				return nil, nil, err
			}
			return nfs.Of(c), func() { closeClient(c) }, nil
		},
	}
}

// stop stops the role if it was started.
func (r *gateway) stop(ctx context.Context) error {
	if r.cancel == nil {
		return nil
	}
	r.cancel()
	select {
	case <-r.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
