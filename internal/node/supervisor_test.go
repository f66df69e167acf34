package node

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// answers is a leader that returns err for every call.
type answers struct{ err error }

func (a *answers) Call(context.Context, wire.Message, wire.Message) error { return a.err }

func TestServiceManagerHearsOfANode(t *testing.T) {
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: filepath.Join(t.TempDir(), "notify")})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	hears := func(want string) {
		t.Helper()
		b := make([]byte, 100)
		if err := socket.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if n, err := socket.Read(b); err != nil || string(b[:n]) != want {
			t.Fatalf("heard %q, %v; want %q", b[:n], err, want)
		}
	}
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	t.Setenv("WATCHDOG_USEC", "2")
	masters := &answers{ashlar.E("call", ashlar.NotReady, "", nil)}
	leader := supervised{masters, supervisorOf(slog.New(slog.DiscardHandler))}
	if left, ok := os.LookupEnv("NOTIFY_SOCKET"); ok {
		t.Errorf("children find the socket %s", left)
	}
	hears("STATUS=waiting for a majority of the masters")
	renew := func() { _ = leader.Call(t.Context(), new(wire.ServerRenew), new(wire.ServerRenewReply)) }
	renew() // resets the watchdog although the call fails
	hears("WATCHDOG=1")
	masters.err = nil
	_ = leader.Call(t.Context(), new(wire.Watch), new(wire.WatchReply)) // is no lease renewal
	renew()
	hears("WATCHDOG=1")
	hears("READY=1\nSTATUS=joined")
	renew()
	hears("WATCHDOG=1")
	renew()
	hears("WATCHDOG=1")
}
