//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
)

// A client's lock outlives the whole cluster; an administrator sees it, and can take it away.
func TestLocksOfNFSClientsStayUntilTheyAreEvicted(t *testing.T) {
	at := fmt.Sprintf("127.49.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xff)
	c := start(t, "--portal", at+":3260")
	c.Ashlar("export", "add", "main:/", "--to", "127.0.0.0/8", "--squash", "none", "--any-port")
	m, err := nfstest.Mount(c.Ctx, nfstest.Config{Name: "one", Path: "/main", Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", at+":2049")
	}})
	c.Check(err)
	defer m.Abandon()
	f, err := m.Open(c.Ctx, m.Root(), "f", nfstest.How{Create: nfstest.Guarded, Deny: nfstest.Write})
	c.Check(err)
	c.Check(f.TryLock(c.Ctx, nfstest.WriteLock, 0, nfstest.ToEnd))
	c.Check(f.WriteAt(c.Ctx, []byte("data"), 0))
	for _, verb := range []string{"kill", "start"} {
		for _, node := range []string{"n1", "n2", "n3"} {
			c.Dev(verb, node)
		}
	}
	c.Check(f.Sync(c.Ctx))
	here, err := os.OpenFile(filepath.Join(c.mnt, "f"), os.O_RDWR, 0)
	c.Check(err)
	defer here.Close()
	lock := func() error {
		return syscall.FcntlFlock(here.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	}
	if got, _ := os.ReadFile(here.Name()); string(got) != "data" || !errors.Is(lock(), syscall.EAGAIN) {
		t.Fatalf("a mount reads %q, or gets the lock", got)
	}

	var all []admin.ExportClient
	c.JSON(&all, "export", "clients")
	if len(all) != 1 || all[0] != (admin.ExportClient{ID: all[0].ID, Protocol: "nfs4", From: "127.0.0.1", At: at, Gateway: "n1", OpenFiles: 1, LockedFiles: 1}) {
		t.Fatalf("clients are %+v", all)
	}
	if out := c.Ashlar("lock", "list"); !strings.Contains(out, "nfs4 127.0.0.1") {
		t.Errorf("locks are\n%s", out)
	}
	c.Ashlar("export", "evict", "127.0.0.1")
	c.Check(lock())
	if err := f.WriteSync(c.Ctx, []byte("late"), 0); !errors.Is(err, nfstest.ErrLost) {
		t.Errorf("who was evicted writes: %v", err)
	}
}
