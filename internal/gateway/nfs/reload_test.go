package nfs

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// lateGateway is the environment of a gateway that is never notified of a change.
type lateGateway struct {
	documenttest.Memory
	fixed
	listener net.Listener
	session  atomic.Uint64
	expired  atomic.Bool
	reloader Reloader
}

func (*lateGateway) WatchDocuments(ctx context.Context, _ string, _ uint64) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func (g *lateGateway) Listen(context.Context, string) (net.Listener, error) { return g.listener, nil }
func (g *lateGateway) Session() ashlar.SessionID                            { return ashlar.SessionID(g.session.Load()) }

func (g *lateGateway) LeaseLeft() time.Duration {
	if g.expired.Load() {
		return 0
	}
	return time.Second
}

func TestAConfirmedChangeOfAnExportAppliesToTheNextCall(t *testing.T) {
	for name, confirm := range map[string]func(*lateGateway) error{
		"reload":        func(g *lateGateway) error { return g.reloader.Reload(t.Context()) },
		"expired lease": func(g *lateGateway) error { g.expired.Store(true); return nil },
		"new session":   func(g *lateGateway) error { g.session.Add(1); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			check(err)
			ctx, g, export, cluster := t.Context(), &lateGateway{listener: listener}, exportOf("main", "/", "/main"), newMemory(t, filetest.New())
			check(admin.AddExports(ctx, g, export))
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() {
				Run(ctx, Config{
					Documents: g, Network: g, Lease: g, Reloader: &g.reloader, Secret: testSecret, Logger: slog.New(slog.DiscardHandler),
					Dial: func(context.Context) (Cluster, func(), error) { return cluster, func() {}, nil },
				})
			})
			c, err := nfstest.Mount(ctx, nfstest.Config{Name: "c", Path: "/main", Dial: func(context.Context) (net.Conn, error) {
				return net.Dial("tcp", listener.Addr().String())
			}})
			check(err)
			defer c.Abandon()
			export.Rules[0].ReadOnly = true
			check(errors.Join(admin.AddExports(ctx, g, export), confirm(g)))
			if _, err := c.Mkdir(ctx, c.Root(), "d", 0o755); !errors.Is(err, nfstest.Status(30)) {
				t.Errorf("mkdir returned %v, want NFS4ERR_ROFS", err)
			}
		})
	}
}
