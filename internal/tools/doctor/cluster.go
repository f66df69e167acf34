package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/node/hostcheck"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// requestTimeout limits each request to the cluster. Two of them fit into one check.
const requestTimeout = 4 * time.Second

var errNotConfigured = errors.New("the address is not in this machine's configuration")

// addresses lists the only addresses that the doctor contacts: the masters, and this node.
func (d *Doctor) addresses() []string {
	addrs := slices.Clone(d.client.Masters)
	if d.isMember() && !slices.Contains(addrs, d.node.Advertise) {
		addrs = append(addrs, d.node.Advertise)
	}
	return addrs
}

// isMember reports whether this machine is a node of the cluster that the doctor contacts.
func (d *Doctor) isMember() bool { return d.node != nil && d.node.Cluster == d.client.Cluster }

// withConn calls f with a connection that reads without a session, and that refuses to dial any
// address that it learns from the cluster.
func (d *Doctor) withConn(f func(*admin.Conn) error) error {
	if d.client == nil {
		return errors.New("this machine has no valid configuration")
	}
	ring, err := config.OpenKeyRing(d.client.Secret, d.client.Key, d.client.File, d.client.NodeFile)
	if err != nil {
		return err
	}
	caller := adminconn.Caller{Cluster: d.client.Cluster, Masters: d.client.Masters, Secret: d.client.Secret, KeyRing: ring, Name: adminconn.DefaultName()}
	allowed := d.addresses()
	client := caller.NewClient(nil, func(ctx context.Context, addr string) (net.Conn, error) {
		if !slices.Contains(allowed, addr) {
			return nil, errNotConfigured
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	})
	defer client.Close()
	route := adminconn.Shared(caller, client, masterconn.NewLeader(client, caller.Masters, nil, nil))
	return f((*admin.Conn)(adminconn.New(route, adminconn.Options{Timeout: requestTimeout})))
}

func (d *Doctor) checkCluster(ctx context.Context, f *hostcheck.Findings) {
	err := d.withConn(func(c *admin.Conn) error {
		switch leader, responding := d.checkAddresses(ctx, f, c); {
		case responding == 0:
			f.Addf(hostcheck.Error, "start the masters, and open their cluster port in the firewall", "this machine cannot use any master")
		case leader == "":
			f.Addf(hostcheck.Error, "for the reason: ashlar status", "the masters have no leader")
		case !slices.Contains(d.addresses(), leader):
			f.Addf(hostcheck.Warning, "update masters in the configuration; for the current masters: ashlar node list",
				"the leader is at %s, which is not in this machine's configuration, so the cluster's health was not checked", leader)
		default:
			d.checkHealth(ctx, f, c)
		}
		return nil
	})
	if err != nil {
		f.Addf(hostcheck.Error, "replace the client file with one from `ashlar key create`", "cannot load the credentials: %v", err)
	}
}

// checkAddresses tests the connection to each configured address. It returns the address of the
// leader, if any master names one, and the number of masters that respond.
func (d *Doctor) checkAddresses(ctx context.Context, f *hostcheck.Findings, c *admin.Conn) (leader string, responding int) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	addrs := d.addresses()
	replies, errs := make([]wire.FindLeaderReply, len(addrs)), make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { errs[i] = plumbing.Wire(c).Ask(ctx, addr, &wire.FindLeader{}, &replies[i]) })
	}
	wg.Wait()
	var term uint64
	for i, addr := range addrs {
		own := d.isMember() && addr == d.node.Advertise
		if judgeResponse(f, addr, own, errs[i]) && slices.Contains(d.client.Masters, addr) {
			responding++
		}
		if r := replies[i]; errs[i] == nil && r.Leader != "" && r.Term >= term {
			leader, term = r.Leader, r.Term
		}
	}
	return leader, responding
}

// judgeResponse adds the finding for one address, and reports whether the node there is usable.
func judgeResponse(f *hostcheck.Findings, addr string, own bool, err error) bool {
	who := "the master at " + addr
	if own {
		who = "this node at " + addr
	}
	switch kind := ashlar.KindOf(err); {
	case err == nil || kind == ashlar.NotReady || own && kind == ashlar.Unsupported: // a node need not be a master
		f.OKf("%s responds", who)
		return true
	case kind == ashlar.Auth:
		f.Addf(hostcheck.Error, "on a client, get a new client file from `ashlar key create`; on a node, see `ashlar help node join`",
			"%s rejects this machine's credentials: %v", who, err)
	case kind == ashlar.WrongCluster || kind == ashlar.Unsupported:
		f.Addf(hostcheck.Error, "correct masters in the configuration", "the node at %s is not a master of this cluster: %v", addr, err)
	case kind == ashlar.Version:
		f.Addf(hostcheck.Error, "install the same release of Ashlar on both machines", "%s runs an incompatible release: %v", who, err)
	case own:
		f.Addf(hostcheck.Warning, "start it with `systemctl enable --now --no-block ashlar`; if it does not start, read `journalctl -u ashlar`",
			"%s does not respond: %v", who, err)
	default:
		f.Addf(hostcheck.Warning, "check that the node is running, and that no firewall blocks the port", "%s does not respond: %v", who, err)
	}
	return false
}

// checkHealth reports the cluster's health, and the problems that concern this node.
func (d *Doctor) checkHealth(ctx context.Context, f *hostcheck.Findings, c *admin.Conn) {
	st, err := c.Status(ctx)
	switch {
	case err != nil && !ashlar.KindOf(err).Retryable() && d.client.Key != nil:
		f.OKf("the masters have a leader; this machine's key may not read the cluster's health")
		return
	case err != nil:
		f.Addf(hostcheck.Error, "for the reason: ashlar status", "cannot read the cluster's status: %v", err)
		return
	case st.Health == "ok":
		f.OKf("the cluster's health is %s", st.Headline())
	default:
		what := "the cluster's health is " + st.Health
		if len(st.Problems) > 0 {
			what = fmt.Sprintf("%s: %s", what, health.CausesFirst(st.Problems)[0].What)
		}
		f.Addf(hostcheck.Warning, "for all problems: ashlar status", "%s", what)
	}
	for _, p := range st.Problems {
		if d.isMember() && p.Node == d.node.Name {
			f.Addf(hostcheck.Warning, p.Next, "%s", p.What)
		}
	}
}
