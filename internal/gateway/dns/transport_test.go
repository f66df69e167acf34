package dns

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// loopback has free ports of this machine in place of any address.
type loopback struct {
	Addresses
	ln net.Listener
}

func (l *loopback) Listen(context.Context, string) (_ net.Listener, err error) {
	l.ln, err = net.Listen("tcp", "127.0.0.1:0")
	return l.ln, err
}

func (*loopback) ListenPacket(context.Context, string) (net.PacketConn, error) {
	return net.ListenPacket("udp", "127.0.0.1:0")
}

func TestConnectionsThatAskNothingKeepNobodyOut(t *testing.T) {
	at := new(loopback)
	s := &service{Config: Config{Addresses: at}, authority: authority{balancers: newBalancers()}, log: socket.NewLog(slog.New(slog.DiscardHandler))}
	s.authority.set(nil, 1, nil, nil)
	s.acceptor = socket.NewAcceptor(0, connectionsMax, s.log)
	t.Cleanup(s.tasks.Wait)
	if err := s.listen(t.Context(), netip.MustParseAddr("127.0.0.1")); err != nil {
		t.Fatal(err)
	}
	for range 2 * connectionsMax {
		c, err := net.Dial("tcp", at.ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	c := dns.Client{Net: "tcp", Timeout: time.Minute}
	if _, _, err := c.Exchange(new(dns.Msg).SetQuestion("nas.test.", dns.TypeA), at.ln.Addr().String()); err != nil {
		t.Error(err)
	}
}
