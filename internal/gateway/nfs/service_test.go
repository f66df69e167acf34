package nfs

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAnAddressThatIsTakenIsToldOnce(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	var log bytes.Buffer
	r := &service{Config: Config{
		Documents: new(documenttest.Memory),
		Network:   fixed{}, Listen: taken.Addr().String(), Secret: testSecret, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Dial: func(context.Context) (Cluster, func(), error) { return newMemory(t, filetest.New()), func() {}, nil },
	}}
	defer r.close()
	for range 3 {
		if err := r.serve(t.Context(), []admin.Export{exportOf("main", "/", "/main")}, 1); err != nil {
			t.Fatal(err)
		}
	}
	if n := bytes.Count(log.Bytes(), []byte("level=WARN")); n != 1 {
		t.Errorf("%d warnings:\n%s", n, &log)
	}
}

// oneFloating is a Network that holds one floating address.
type oneFloating struct{ fixed }

func (oneFloating) At(ctx context.Context, listen func(context.Context, netip.Addr)) {
	listen(ctx, netip.MustParseAddr("192.0.2.100"))
}

func TestAFloatingAddressIsServedOnceItsPortIsFree(t *testing.T) {
	r := &service{Config: Config{Network: oneFloating{}, Logger: slog.New(slog.DiscardHandler)}}
	attempts, served := 0, ""
	r.float(t.Context(), "192.0.2.1:2049", func(_ context.Context, addr string) (func() error, error) {
		if attempts++; attempts < 3 {
			return nil, syscall.EADDRINUSE
		}
		return func() error { served = addr; return nil }, nil
	})
	r.tasks.Wait()
	if served != "192.0.2.100:2049" {
		t.Errorf("served %q after %d attempts", served, attempts)
	}
}

func testSecret() []byte { return []byte("secret") }
