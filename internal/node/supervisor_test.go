package node

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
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

// refusingLeader refuses every disk.
type refusingLeader struct{}

func (refusingLeader) Call(_ context.Context, req, reply wire.Message) error {
	check, ok := req.(*wire.CheckDisks)
	if !ok {
		return ashlar.Fenced
	}
	reply.(*wire.RefusedDisks).Disks = []wire.RefusedDisk{{UUID: check.Disks[0].UUID}}
	return nil
}

// notifications is a connection to a service manager. It drops a message while an earlier one is unread.
type notifications struct {
	net.Conn
	sent chan string
}

func (n notifications) Write(p []byte) (int, error) {
	select {
	case n.sent <- string(p):
	default:
	}
	return len(p), nil
}

func TestAChunkserverThatCannotRegisterResetsTheWatchdog(t *testing.T) {
	for name, leader := range map[string]chunkserver.Leader{"no leader": &answers{ashlar.NotReady}, "refused disks": refusingLeader{}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const timeout = 30 * time.Second
				manager := notifications{sent: make(chan string, 1)}
				id := rpc.Identity{Cluster: ashlar.ClusterID{1}, Role: wire.RoleNode, Name: "n1", Incarnation: 1, Secret: []byte("the secret of the test cluster")}
				server := rpc.NewServer(id, rpc.ServerOptions{})
				defer server.Close()
				conf := chunkserver.Config{
					Name: id.Name, Cluster: id.Cluster, Secret: id.Secret, Server: server, Leader: leader,
					FS: vfs.OS, DataDir: t.TempDir(), Disks: []chunkserver.DiskConfig{{Path: t.TempDir()}}, Reserve: 1 << 20,
				}
				(&supervisor{conn: manager, every: timeout / 2}).supervise(&conf)
				s, err := chunkserver.Start(t.Context(), conf)
				if err != nil {
					t.Fatal(err)
				}
				for range 3 {
					select {
					case got := <-manager.sent:
						if got != "WATCHDOG=1" {
							t.Errorf("the service manager received %q", got)
						}
					case <-time.After(timeout):
						t.Error("the watchdog has expired")
					}
				}
				if err := s.Stop(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
