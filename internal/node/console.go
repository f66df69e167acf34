package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// consoleConnections limits the connections of browsers and scrapers. They count towards ownDescriptors.
const consoleConnections = 128

// startConsole serves the console and the metrics, which share a port.
func (n *Node) startConsole(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	conn := n.newConn(console.SessionPrefix)
	gate := access.NewGate(conn, n.revoked)
	pages := console.New(ctx, console.Config{
		Node: activity.Peer{Name: n.conf.Name, Addr: n.conf.Advertise}, ClusterID: n.conf.Cluster.String(), Version: n.version,
		ReadOnly: n.conf.Console.ReadOnly, Conn: conn, Record: n.record, Commands: n.commands, Gate: gate, Logger: n.log,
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
	return n.certificate(n.conf.Console.Certificate, n.conf.Console.Key)
}

// certificate returns a source of the certificate in two PEM files, or of the node's own certificate
// if there is no key file.
func (n *Node) certificate(certificateFile, keyFile string) func() (*tls.Certificate, error) {
	if keyFile != "" {
		return console.CertificateFiles(certificateFile, keyFile, n.log)
	}
	return func() (*tls.Certificate, error) {
		if c := n.keyRing.Certificate(); c != nil {
			return c, nil
		}
		return nil, errors.New("the node has no certificate yet")
	}
}

// revoked reports whether a key is revoked.
func (n *Node) revoked(key wire.KeyID) bool {
	return access.Revoked(n.keyRing.Trust(), key)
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
		err = errors.New("the console is disabled on this node")
	}
	if err != nil {
		return nil, ashlar.E("console", ashlar.NotReady, n.conf.Name, err)
	}
	token, err := gate.Link(wire.Clip(m.Name, linkNameMax)+"@"+r.Peer.Principal.String(), role, r.Peer.Principal.ID)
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

// PageConn returns a connection for a command that fills a page of the console. It reads over the
// node's connections. Its Status method returns status, unless that is nil.
func (n *Node) PageConn(conf client.Config, status *report.Status) *admin.Conn {
	return plumbing.PageConn(conf, n.client, n.leader, status)
}

// RecordCommand adds a command of the console user by to the event log, with the error that it
// ended with, if any. It does not wait.
func (n *Node) RecordCommand(by, name, line string, err error) {
	e := wire.Event{Kind: wire.EventConsole, Subject: name, What: "was run", By: wire.Actor{Command: line}}
	if err != nil { // the command may be partly done
		e.What, e.Cause = "failed", err.Error()
	}
	n.record(by, e)
}
