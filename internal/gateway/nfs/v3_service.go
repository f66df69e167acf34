package nfs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
)

// door is a port that version 3 needs besides that of NFS over TCP.
type door struct {
	address string
	listen  func(ctx context.Context, addr string) (serve func() error, err error)
	isOpen  bool
}

func (r *service) tcpDoor(address string, s *oncrpc.Server) *door {
	return &door{address: address, listen: func(ctx context.Context, addr string) (func() error, error) {
		ln, err := r.Network.Listen(ctx, addr)
		return func() error { return s.Serve(ctx, ln) }, err
	}}
}

func (r *service) udpDoor(address string, s *oncrpc.Server) *door {
	return &door{address: address, listen: func(ctx context.Context, addr string) (func() error, error) {
		socket, err := r.Network.ListenPacket(ctx, addr)
		return func() error { return s.ServeUDP(ctx, socket.(*net.UDPConn)) }, err
	}}
}

// doors is how clients of version 3 find and reach a server.
type doors struct {
	*service
	own                       *net.TCPAddr
	ports                     portmap.Map
	udp, mapperTCP, mapperUDP *door
	registered                bool
	warned                    string
}

// listen3 has the server that listens at own be reached over UDP, too, and found by portmap, until ctx ends. What
// can not be had now is tried again.
func (r *service) listen3(ctx context.Context, own *net.TCPAddr) {
	d := &doors{service: r, own: own, ports: portmap.Map{Programs: programs, Port: uint16(own.Port)}}
	host, _, _ := net.SplitHostPort(r.Listen) // it is listened at
	at := func(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
	mapper := oncrpc.NewServer(d.ports, portmap.CallMax, r.Logger)
	d.udp, d.mapperTCP, d.mapperUDP = r.udpDoor(at(own.Port), r.server.rpc), r.tcpDoor(at(portmap.Port), mapper), r.udpDoor(at(portmap.Port), mapper)
	r.tasks3.Wait() // of the last time
	d.openAll(ctx)
	r.tasks3.Go(func() {
		for {
			select {
			case <-time.After(lookAgain): // an rpcbind may have been started anew, too
				d.openAll(ctx)
			case <-ctx.Done():
				d.unregister(context.WithoutCancel(ctx))
				return
			}
		}
	})
	r.Network.At(ctx, func(ctx context.Context, at netip.Addr) {
		r.tasks.Go(func() { r.server.fetchLockers(ctx, at) })
	})
}

func (d *doors) openAll(ctx context.Context) {
	err := errors.Join(d.open(ctx, d.udp), d.announce(ctx))
	if err != nil && err.Error() != d.warned && ctx.Err() == nil {
		d.Logger.Warn("nfs: cannot open or register all NFS 3 ports; NFS 3 clients may be unable to mount", "err", err,
			"next", "see docs/operations/nfs3.md, or set nfs3 = false in [gateway] if you do not need NFS 3")
	}
	d.warned = fmt.Sprint(err)
}

func (d *doors) open(ctx context.Context, x *door) error {
	if x.isOpen {
		return nil
	}
	serve, err := x.listen(ctx, x.address)
	if err != nil {
		return err
	}
	x.isOpen = true
	d.tasks3.Go(func() {
		if err := serve(); err != nil {
			d.Logger.Warn("nfs: an NFS 3 listener failed", "listen", x.address, "err", err)
		}
	})
	d.float(ctx, x.address, x.listen)
	return nil
}

// announce serves portmap or, where its port is not to be had, registers with the machine's rpcbind.
func (d *doors) announce(ctx context.Context) error {
	taken := d.open(ctx, d.mapperTCP)
	switch {
	case taken == nil:
		return d.open(ctx, d.mapperUDP)
	case d.own.IP.IsLoopback(): // rpcbind would tell everybody of what nobody can reach
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closeMax)
	defer cancel()
	d.registered = true // in part, perhaps
	err := d.ports.Register(ctx, portmap.Socket)
	if _, none := errors.AsType[*net.OpError](err); none {
		return fmt.Errorf("%w, and no rpcbind is running to register with: %w", taken, err)
	}
	return err
}

func (d *doors) unregister(ctx context.Context) {
	if d.registered {
		ctx, cancel := context.WithTimeout(ctx, closeMax)
		defer cancel()
		_ = d.ports.Unregister(ctx, portmap.Socket) // what stays is right again at the next start
	}
}
