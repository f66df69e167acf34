package service

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

// loopback is a Network that always holds the floating address 127.0.0.2.
type loopback struct{}

func (loopback) Listen(ctx context.Context, addr string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", addr)
}

func (loopback) At(ctx context.Context, listen func(context.Context, netip.Addr)) {
	listen(ctx, netip.MustParseAddr("127.0.0.2"))
}

func TestServiceFollowsTheConfiguration(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up("--nodes", "1")
	cluster, err := admin.LoadConfig(f.ClientFile())
	f.Check(err)
	conn, err := admin.ConnectConfig(cluster)
	f.Check(err)
	defer conn.Close()

	reserved, err := socket.Reserve("127.0.0.1:0", false)
	f.Check(err)
	defer reserved.Release()
	other, err := loopback{}.Listen(f.Ctx, reserved.Addr) // another program has the port
	f.Check(err)
	floatingAddr := strings.Replace(reserved.Addr, "127.0.0.1", "127.0.0.2", 1)
	otherFloating, err := loopback{}.Listen(f.Ctx, floatingAddr)
	f.Check(err)
	s := New(Config{
		Name: "g1", HTTP: reserved.Addr, Secret: func() []byte { return cluster.Secret }, Documents: conn, Logger: slog.New(slog.DiscardHandler),
		Domains:     []string{"s3.test"},
		Certificate: func() (*tls.Certificate, error) { return nil, errors.New("HTTPS is off") },
		Dial: func(ctx context.Context) (*bucket.Store, error) {
			conf := client.Config{Masters: cluster.Masters, Secret: cluster.Secret, Name: state.S3Sessions + "g1"}
			return plumbing.DialBuckets(ctx, conf, nil)
		},
	})
	ctx, stop := context.WithCancel(f.Ctx)
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx, loopback{}) })
	defer running.Wait()
	defer stop()

	reported := func() state.S3Gateway {
		all, err := state.S3Gateways(f.Ctx, conn)
		f.Check(err)
		return all["g1"]
	}
	hasSession := func() bool {
		st, err := conn.Status(f.Ctx)
		f.Check(err)
		return slices.ContainsFunc(st.Sessions, func(s report.SessionState) bool { return s.Name == state.S3Sessions+"g1" })
	}
	f.Eventually("the service has started", s.Started)
	if hasSession() || s.InUse() || s.Check(f.Ctx) != nil {
		t.Fatal("a cluster without buckets and keys must need no session and no port")
	}

	key := &admin.S3Key{Name: "k", Buckets: []string{admin.AllBuckets}}
	secret, err := conn.CreateS3Key(f.Ctx, key, "")
	f.Check(err)
	f.Eventually("the taken port is reported", func() bool { return strings.Contains(reported().Problem, "address already in use") })
	if err := s.Check(f.Ctx); err != nil {
		t.Errorf("the health check fails in a cluster without buckets: %v", err)
	}
	b, err := conn.CreateBucket(f.Ctx, "photos", admin.BucketOptions{Volume: "main", Path: "/photos"})
	f.Check(err)
	f.Eventually("the health check fails", func() bool { return s.Check(f.Ctx) != nil })

	f.Check(other.Close())
	f.Eventually("the service recovers", func() bool { return reported().Problem == "" && s.Check(f.Ctx) == nil })
	if got := reported().Endpoints; !slices.Equal(got, []string{"http://" + reserved.Addr}) {
		t.Errorf("endpoints: %q", got)
	}
	f.Check(otherFloating.Close())
	f.Eventually("the floating address is served once its port is free", func() bool {
		c, err := net.Dial("tcp", floatingAddr)
		return err == nil && c.Close() == nil
	})
	floating := &s3test.Client{
		HTTP: &http.Client{Transport: &http.Transport{}}, AccessKey: key.AccessKey, Secret: secret,
		Endpoint: "http://" + floatingAddr,
	}
	_, err = floating.Do(f.Ctx, s3test.Request{Method: http.MethodPut, Key: "a", Header: s3test.Header("Host", "photos.s3.test"), Body: []byte("data")})
	f.Check(err)
	if got := f.Ashlar("fs", "cat", "main:/photos/a"); got != "data" {
		t.Errorf("the object that was written through a floating address contains %q", got)
	}

	f.Check(conn.RemoveBucket(f.Ctx, &b.Bucket, admin.RemoveBucketOptions{KeepFiles: true}))
	_, err = conn.RevokeKey(f.Ctx, key.Name, false)
	f.Check(err)
	f.Eventually("the port is closed", func() bool {
		_, err := floating.Do(f.Ctx, s3test.Request{Method: http.MethodGet})
		_, refused := errors.AsType[*net.OpError](err)
		return refused && len(reported().Endpoints) == 0
	})

	stop()
	if running.Wait(); hasSession() {
		t.Error("the session has outlived the service")
	}
}
