package service

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// port is the HTTP or the HTTPS port of a gateway.
type port struct {
	scheme string // "http" or "https"
	addr   string // host:port
	// open ends when the port is closed or its listener has failed. It is nil before the first use.
	open  context.Context
	close context.CancelFunc
}

func (p *port) isOpen() bool { return p.open != nil && p.open.Err() == nil }

// anyHost reports whether a listen address with this host covers all addresses of the machine.
func anyHost(host string) bool {
	ip, _ := netip.ParseAddr(host) // it may be a name
	return host == "" || ip.IsUnspecified()
}

// openPorts opens the ports that are closed. It returns the URLs of the usable ports, and the
// problems of the others.
func (s *Service) openPorts(ctx context.Context, network Network) (endpoints, problems []string) {
	for _, p := range s.ports {
		var err error
		if !p.isOpen() {
			err = s.openPort(ctx, network, p)
		}
		if err == nil && p.scheme == "https" {
			_, err = s.conf.Certificate()
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("cannot serve %s: %v", strings.ToUpper(p.scheme), err))
			continue
		}
		host, number, _ := net.SplitHostPort(p.addr) // the listener has accepted it
		if anyHost(host) {
			host = s.conf.Host
		}
		endpoints = append(endpoints, p.scheme+"://"+net.JoinHostPort(host, number))
	}
	return endpoints, problems
}

// openPort listens on the gateway's own address, and on the same port of each floating address.
// If the port of a floating address is taken, it keeps trying while the address is here.
func (s *Service) openPort(ctx context.Context, network Network, p *port) error {
	ln, err := network.Listen(ctx, p.addr)
	if err != nil {
		return err
	}
	s.conf.Logger.Info("s3: service started", "protocol", p.scheme, "listen", ln.Addr())
	open, closePort := context.WithCancel(ctx)
	p.open, p.close = open, closePort
	serve := s.server.Serve
	if p.scheme == "https" {
		serve = s.server.ServeTLS
	}
	s.tasks.Go(func() {
		defer closePort()
		if err := serve(open, ln); err != nil {
			s.conf.Logger.Warn("s3: the listener failed; clients cannot connect until it is reopened", "err", err)
		}
	})
	host, number, _ := net.SplitHostPort(p.addr)
	if anyHost(host) {
		return nil
	}
	own, _ := netip.ParseAddr(host)
	network.At(open, func(ctx context.Context, floating netip.Addr) {
		if floating == own {
			return
		}
		addr := net.JoinHostPort(floating.String(), number)
		ln, err := network.Listen(ctx, addr)
		s.tasks.Go(func() {
			if err != nil {
				s.conf.Logger.Warn("s3: cannot listen on a floating address; retrying", "address", floating, "err", err)
			}
			for pause := (backoff.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}); err != nil; {
				if !pause.Wait(ctx, clock.Real) {
					return
				}
				ln, err = network.Listen(ctx, addr)
			}
			if err := serve(ctx, ln); err != nil {
				s.conf.Logger.Warn("s3: cannot serve clients on a floating address", "address", floating, "err", err)
			}
		})
	})
	return nil
}

// closePort closes the listeners of a port and their connections.
func (s *Service) closePort(p *port) {
	if p.isOpen() {
		p.close()
		s.conf.Logger.Info("s3: stopped listening because there are no buckets and no S3 keys", "protocol", p.scheme)
	}
}
