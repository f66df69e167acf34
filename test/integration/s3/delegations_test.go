//go:build integration

package s3

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestS3AndMountsRecallNFSDelegationsThatOutliveTheCluster(t *testing.T) {
	at := fmt.Sprintf("127.50.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xff)
	c := startCluster(t, "--portal", at+":3260")
	dir := filepath.Join(c.MountVolume("main").Dir, "buckets", c.demo.Name)
	c.Ashlar("export", "add", "main:/buckets/"+c.demo.Name, "--to", "127.0.0.0/8", "--squash", "none", "--any-port")
	m, err := nfstest.Mount(c.Ctx, nfstest.Config{Name: "reader", Path: "/main/buckets/" + c.demo.Name, Callbacks: true, Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", at+":2049")
	}})
	c.Check(err)
	defer m.Abandon()

	changes := []struct {
		key string
		do  func(key string)
	}{
		{"replaced", func(key string) { c.must(c.demo.Put(c.Ctx, key, []byte("new"))) }},
		{"deleted", func(key string) { c.must(c.demo.Delete(c.Ctx, key)) }},
		{"written", func(key string) { c.Check(os.WriteFile(filepath.Join(dir, key), []byte("new"), 0o644)) }},
	}
	for i, change := range changes {
		c.must(c.demo.Put(c.Ctx, change.key, []byte("old")))
		a, err := m.Lookup(c.Ctx, m.Root(), change.key)
		c.Check(err)
		harness.EventuallySucceeds(t, "the file is delegated", func() error {
			if _, err := m.ReadCached(c.Ctx, a.Handle, 3); err != nil || m.CacheCounts().Granted > i {
				return err
			}
			return fmt.Errorf("no delegation: %+v", m.CacheCounts())
		})
	}
	for _, verb := range []string{"kill", "start"} {
		for _, node := range []string{"n1", "n2", "n3"} {
			c.Dev(verb, node)
		}
	}
	c.Check(m.Renew(c.Ctx))
	for i, change := range changes {
		var all []admin.ExportClient
		if c.JSON(&all, "export", "clients"); len(all) != 1 || all[0].Delegations != len(changes)-i {
			t.Fatalf("before %s is changed, the clients are %+v", change.key, all)
		}
		if change.do(change.key); m.CacheCounts().Recalled != i+1 {
			t.Fatalf("%s was changed without a recall: %+v", change.key, m.CacheCounts())
		}
	}
	c.Check(m.Unmount(c.Ctx))
}
