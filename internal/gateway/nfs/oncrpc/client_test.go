package oncrpc

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// deaf misses its first call, and answers others with the address that was asked.
type deaf struct{ calls atomic.Int32 }

func (d *deaf) Serve(_ context.Context, c *Call, _ *xdr.Reader, results *xdr.Writer) Status {
	if d.calls.Add(1) == 1 {
		return Silence
	}
	results.Text(c.Conn.Local.Addr().String())
	return Success
}

// overUDP serves at a port of listen, and returns a client that calls it at host.
func overUDP(t *testing.T, h Handler, network string, listen net.IP, host string) *Client {
	t.Helper()
	socket, err := net.ListenUDP(network, &net.UDPAddr{IP: listen})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- NewServer(h, 1<<20, slog.New(slog.DiscardHandler)).ServeUDP(t.Context(), socket) }()
	c, err := net.Dial("udp", net.JoinHostPort(host, strconv.Itoa(socket.LocalAddr().(*net.UDPAddr).Port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(<-ended, c.Close()); err != nil {
			t.Error(err)
		}
	})
	return NewClient(c)
}

func TestAClientIsToldWhatBecameOfItsCall(t *testing.T) {
	for _, x := range []*Client{NewClient(listen(t)), overUDP(t, echo{}, "udp", net.IPv4(127, 0, 0, 1), "127.0.0.1")} {
		if err := x.Send(t.Context(), &Call{Program: 7, Version: 1}, nil); err != nil { // its answer is passed over
			t.Fatal(err)
		}
		if _, err := x.Do(t.Context(), &Call{Program: 8}, nil); !errors.Is(err, StatusError{NoProgram}) {
			t.Errorf("another program: %v", err)
		}
		if _, err := x.Do(t.Context(), &Call{Program: 7, Version: 1, Flavor: 6}, nil); !errors.Is(err, ErrRefused) {
			t.Errorf("another flavor: %v", err)
		}
		r, err := x.Do(t.Context(), &Call{Program: 7, Version: 1, Flavor: AuthSys, UID: 5, Groups: []uint32{7, 8}}, words(9))
		if err != nil || !bytes.Equal(r.Left(), words(5, 2, 9)) {
			t.Errorf("%v, %v", r, err)
		}
	}
}

// A connected socket takes no answer from another address.
func TestDatagramsAreSentAgainAndAnsweredFromTheAddressThatWasAsked(t *testing.T) {
	for _, network := range []string{"udp", "udp4"} {
		r, err := overUDP(t, new(deaf), network, nil, "127.0.0.9").Do(t.Context(), &Call{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(r.Opaque(64)); got != "127.0.0.9" {
			t.Errorf("%s: asked at %s", network, got)
		}
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add(words(replyAccepted, AuthNone, 0, 0, 7))
	f.Add(words(replyDenied, deniedByAuth, badCredentials))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r := xdr.NewReader(b); decodeAnswer(&r) == nil && len(b)-len(r.Left()) < 16 {
			t.Errorf("% x is taken for a success", b)
		}
	})
}
