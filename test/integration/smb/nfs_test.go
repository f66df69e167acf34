//go:build integration

package smb

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/harness"
)

func locksOfNFS(s *site) {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	s.on(s.Nodes[2], "echo 'server min protocol = NT1' >smb-extra.conf")
	s.sh("ashlar export add main:/locks --to ALL --any-port --squash none; echo record >f; smbclient //$N1/locks -c 'put f both'")
	var c *nfstest.Client
	harness.EventuallySucceeds(s, "an NFS client mounts the share", func() (err error) {
		c, err = nfstest.Mount(ctx, nfstest.Config{Name: "editor", Path: "/main/locks", Callbacks: true, Dial: func(context.Context) (conn net.Conn, err error) {
			err = s.Client.Inside(func() (err error) {
				conn, err = net.Dial("tcp", s.Nodes[1].Addr.String()+":2049")
				return err
			})
			return conn, err
		}})
		return err
	})
	recallBySMB(ctx, s, c)
	f, err := c.Open(ctx, c.Root(), "both", nfstest.How{})
	s.check(err)
	s.check(f.TryLock(ctx, nfstest.WriteLock, 0, 4))
	s.has(s.sh("! smbclient //$N1/locks -c 'get both -'"), "FILE_LOCK_CONFLICT")
	s.check(f.Close(ctx))
	s.has(s.sh("smbclient //$N1/locks -c 'get both -'"), "record")

	// The other way round: this client holds one or two of three bytes at any time. It speaks only SMB 1.
	s.says("", "smbclient //$N3/locks -m NT1 --option 'client min protocol=NT1' -c ls")
	locker := s.script(s.Client, "exec smbtorture //$N3/locks raw.ping-pong --option 'client min protocol=NT1' --option torture:filename=both --option torture:num_locks=3")
	s.check(locker.Start())
	defer func() { _, _ = locker.Process.Kill(), locker.Wait() }() // it never ends
	f, err = c.Open(ctx, c.Root(), "both", nfstest.How{})
	s.check(err)
	harness.EventuallySucceeds(s, "the SMB lock blocks NFS", func() error {
		if err := f.TryLock(ctx, nfstest.ReadLock, 0, 4); !errors.Is(err, nfstest.ErrDenied) {
			return errors.Join(fmt.Errorf("NFS is not denied the lock: %w", err), f.Unlock(ctx, 0, 4))
		}
		return nil
	})
	s.check(errors.Join(f.Close(ctx), c.Unmount(ctx)))
}

// recallBySMB overwrites a file over SMB while an NFS client holds a delegation of it.
func recallBySMB(ctx context.Context, s *site, c *nfstest.Client) {
	s.sh("echo old >f; smbclient //$N1/locks -c 'put f cached'")
	a, err := c.Lookup(ctx, c.Root(), "cached")
	s.check(err)
	harness.EventuallySucceeds(s, "the file is delegated", func() error {
		if _, err := c.ReadCached(ctx, a.Handle, 3); err != nil || c.CacheCounts().Hits > 0 {
			return err
		}
		return errors.New("no delegation")
	})
	s.sh("echo new >f; smbclient //$N1/locks -c 'put f cached'")
	data, err := c.ReadCached(ctx, a.Handle, 3)
	s.check(err)
	s.has(string(data), "new")
}
