package cli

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
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// gatewayStop is how much of a clean stop the gateway may take.
const gatewayStop = 4 * time.Second

// nfsStart is how long NFS may take to listen when a gateway starts. Floating addresses wait for that.
const nfsStart = 5 * time.Second

// gatewayName begins the names of gateways' sessions.
const gatewayName = "gateway "

// role is the gateway of a node. It begins when the masters answer, which may be
// long after the node: one of them may be in this process.
type role struct {
	mu     sync.Mutex
	now    *service.Gateway
	cancel context.CancelFunc
	ended  chan struct{}
}

// handle has the node's server answer for the gateway.
func (r *role) handle(s *rpc.Server) {
	service.Handle(s, func() *service.Gateway {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.now
	})
}

// start begins the role, which goes on by itself.
func (r *role) start(n *node) {
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel, r.ended = cancel, make(chan struct{})
	go func() {
		defer close(r.ended)
		if err := r.run(ctx, n); err != nil && ctx.Err() == nil {
			n.fatal <- err
		}
	}()
}

// run serves as a client of the cluster that has a session of its own: when that
// is lost, nothing else of the node is.
func (r *role) run(ctx context.Context, n *node) error {
	conf := n.clientConfig(gatewayName)
	c, err := client.DialConfig(ctx, conf)
	if err != nil {
		return err
	}
	defer closeClient(c)
	store, err := c.TargetStore()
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
	r.now = g
	r.mu.Unlock()
	samba := smb.Start(n.conf, c, n.log)
	addresses, ready := startAddresses(n, c, g, samba, dir)
	nfsConf := nfsConfig(n, conf, c)
	nfsConf.Network, nfsConf.Ready = addresses, ready
	nfsCtx, stopNFS := context.WithCancel(context.WithoutCancel(ctx))
	nfsEnded := make(chan struct{})
	go func() {
		defer close(nfsEnded)
		var names sync.WaitGroup
		defer names.Wait()
		names.Go(func() {
			dns.Run(nfsCtx, dns.Config{Name: n.conf.Name, Documents: c, Addresses: addresses, Logger: n.log})
		})
		nfs.Run(nfsCtx, nfsConf)
	}()
	<-ctx.Done()
	sctx, stop := context.WithTimeout(context.Background(), gatewayStop)
	defer stop()
	if err := addresses.Stop(sctx); err != nil { // who came by them finds another gateway there
		n.log.Warn("gateway", "err", err)
	}
	stopNFS() // only now: nobody is to be refused at an address that is still here
	samba.Stop()
	defer samba.Wait(sctx)
	if err := g.Stop(sctx); err != nil {
		n.log.Warn("gateway", "err", err)
	}
	select {
	case <-nfsEnded:
	case <-sctx.Done():
	}
	return nil
}

// reportEvent adds an event to the log, if the masters answer in time. It does not wait.
func (n *node) reportEvent(ctx context.Context, e wire.Event) {
	e.Clip()
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		if err := n.leader.Call(ctx, &wire.ReportEvent{Nonce: uint64(newIncarnation()), Event: e}, &wire.Empty{}); err != nil {
			n.log.Warn("not in the event log", "subject", e.Subject, "what", e.What, "key", e.By.Key, "addr", e.By.Addr, "err", err)
		}
	}()
}

// startAddresses has floating addresses come to a gateway, once NFS has said by ready that it serves.
func startAddresses(n *node, c *client.Client, g *service.Gateway, samba *smb.Service, dir string) (s *address.Service, ready func(check func(context.Context) error)) {
	var checkNFS atomic.Pointer[func(context.Context) error]
	began := time.Now()
	return address.Start(address.Config{
		Name: n.conf.Name, Cluster: address.Of(c), Grace: n.conf.Timing.Dead - n.conf.Timing.Lease, Logger: n.log, Dir: dir,
		Gateways: func() (willing, settled []string, ok bool) {
			willing, settled, ok = g.Willing()
			return willing, settled, ok && samba.Known() && (checkNFS.Load() != nil || time.Since(began) > 2*nfsStart) // by then its check has counted
		},
		SMB: samba.State,
		Services: map[string]address.Check{"iSCSI": g.Check, "NFS": func(ctx context.Context) error {
			if check := checkNFS.Load(); check != nil {
				return (*check)(ctx)
			}
			if time.Since(began) < nfsStart { // no address comes meanwhile
				return nil
			}
			return errors.New("it has not begun")
		}},
	}), func(check func(context.Context) error) { checkNFS.Store(&check) }
}

// nfsConfig is how a gateway with the session c serves NFS.
func nfsConfig(n *node, conf client.Config, c *client.Client) nfs.Config {
	conf.Name = client.ExportSessions + n.conf.Name
	return nfs.Config{
		Listen: n.conf.Gateway.NFS, Version3: !n.conf.Gateway.NoNFS3, Secret: conf.Secret, Documents: c, Logger: n.log, Local: address.Local, Meter: &n.meter,
		TLS: nfs.TLS{Ring: n.ring, CertificateFile: n.conf.Gateway.NFSCertificate, KeyFile: n.conf.Gateway.NFSKey},
		Dial: func(ctx context.Context) (nfs.Cluster, func(), error) {
			c, err := client.DialConfig(ctx, conf)
			if err != nil {
				return nil, nil, err
			}
			return c, func() { closeClient(c) }, nil
		},
	}
}

// stop ends the role if it was begun.
func (r *role) stop(ctx context.Context) error {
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
