package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"sync"

	"github.com/ashlarfs/ashlar/internal/console"
)

// consoleConnections is how many browsers and scrapers a node has room for, among its ownDescriptors.
const consoleConnections = 128

// startConsole serves the console and what else is at its port.
func (n *node) startConsole(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	mux := http.NewServeMux()
	metrics := n.metrics()
	mux.Handle("/metrics", metrics)
	mux.Handle("/metrics/", metrics)

	port := &console.Port{
		Addr: n.conf.Console.Listen, Handler: mux, Certificate: n.consoleCertificate(),
		Connections: min(consoleConnections, max(n.files.halfOpen/2, 1)), Logger: n.log,
	}
	if port.Addr != "" {
		wg.Go(func() { port.Run(ctx) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (n *node) consoleCertificate() func() (*tls.Certificate, error) {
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
