package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// consoleConnections limits the connections of browsers and scrapers. They count towards ownDescriptors.
const consoleConnections = 128

// startConsole serves the console and the metrics, which share a port.
func (n *Node) startConsole(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	gate := access.NewGate(n.consoleCluster(), n.revoked)
	pages := console.New(ctx, console.Config{
		Node: activity.Peer{Name: n.conf.Name, Addr: n.conf.Advertise}, ClusterID: n.conf.Cluster.String(), Version: n.version,
		ReadOnly: n.conf.Console.ReadOnly, Cluster: n.consoleCluster(), Commands: n.commands, Gate: gate, Logger: n.log,
	})
	mux := http.NewServeMux()
	metrics := pages.Guard(n.metrics())
	mux.Handle("/metrics", metrics)
	mux.Handle("/metrics/", metrics)
	mux.Handle("/", pages)

	port := &console.Port{
		Addr: n.conf.Console.Listen, Handler: mux, Certificate: n.consoleCertificate(),
		Connections: min(consoleConnections, max(n.files.halfOpen/2, 1)), Logger: n.log,
	}
	n.server.Handle((*wire.MakeConsoleLink)(nil).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		return n.consoleLink(port, gate, r)
	})
	if port.Addr != "" {
		wg.Go(func() { gate.Run(ctx) })
		wg.Go(func() { port.Run(ctx) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (n *Node) consoleCertificate() func() (*tls.Certificate, error) {
	if c := n.conf.Console; c.Key != "" {
		return console.CertificateFiles(c.Certificate, c.Key, n.log)
	}
	return func() (*tls.Certificate, error) {
		if c := n.ring.Certificate(); c != nil {
			return c, nil
		}
		return nil, errors.New("the node has no certificate yet")
	}
}

// revoked reports whether a key is revoked. Key 0 stands for the cluster secret.
func (n *Node) revoked(key wire.KeyID) bool {
	t := n.ring.Trust()
	return key == 0 && t.SecretRetired || slices.Contains(t.Revoked, key)
}

// linkNameMax is the length to which the user name of a login link is truncated.
const linkNameMax = 32

// consoleLink serves wire.MakeConsoleLink. The user of the link is named NAME@KEY, which no console user
// can be named.
func (n *Node) consoleLink(port *console.Port, gate *access.Gate, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.MakeConsoleLink)
	role, err := access.ParseRole(m.Role)
	if err != nil {
		return nil, err
	}
	if err = port.Err(); port.Addr == "" {
		err = errors.New("it is off")
	}
	if err != nil {
		return nil, ashlar.E("console", ashlar.NotReady, n.conf.Name, err)
	}
	token, err := gate.Link(wire.Clip(m.Name, linkNameMax)+"@"+r.Peer.Holder.String(), role, r.Peer.Holder.ID)
	if err != nil {
		return nil, err
	}
	host, number, _ := net.SplitHostPort(port.Addr) // package config has validated both addresses
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(n.conf.Advertise)
	}
	scheme := "https://"
	if net.ParseIP(host).IsLoopback() {
		scheme = "http://"
	}
	return &wire.ConsoleLink{URL: scheme + net.JoinHostPort(host, number) + console.LinkPath + token}, nil
}

// consoleCluster is the cluster as the console of a node asks it: with a session only for a moment.
type consoleCluster struct {
	health.Cluster
	n *Node
}

func (n *Node) consoleCluster() consoleCluster {
	return consoleCluster{health.Cluster{Leader: n.leader, RPC: n.client}, n}
}

// Call implements console.Cluster.
func (c consoleCluster) Call(ctx context.Context, q, reply wire.Message) error {
	return c.Leader.Call(ctx, q, reply)
}

// Record implements console.Cluster.
func (c consoleCluster) Record(by string, e wire.Event) { c.n.Record(by, e) }

// WatchDocuments implements client.Documents.
func (c consoleCluster) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	return watchDocuments(ctx, prefix, revision, c.Call)
}

// PutDocuments implements client.Documents.
func (c consoleCluster) PutDocuments(ctx context.Context, docs ...client.Document) error {
	return c.n.putDocuments(ctx, console.SessionPrefix, docs)
}

// RPC returns the RPC client of the node.
func (n *Node) RPC() *rpc.Client { return n.client }

// Leader returns the connection of the node to the leader.
func (n *Node) Leader() *masterconn.Leader { return n.leader }
