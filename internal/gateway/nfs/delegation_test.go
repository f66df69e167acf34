package nfs

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// calledClient is a client with a back channel.
type calledClient struct {
	*nfstest.Client
	t       *testing.T
	gateway atomic.Pointer[setting]
	conn    atomic.Pointer[net.Conn]
}

func (s *setting) calledClient(name string) *calledClient {
	s.t.Helper()
	c := &calledClient{t: s.t}
	c.gateway.Store(s)
	var err error
	c.Client, err = nfstest.Mount(s.t.Context(), nfstest.Config{Name: name, Path: "/main", Callbacks: true, Dial: func(ctx context.Context) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.gateway.Load().addr)
		c.conn.Store(&conn)
		return conn, err
	}})
	c.check(err)
	s.t.Cleanup(c.Abandon)
	return c
}

func (c *calledClient) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// reconnect drops the connection, and renews the lease at a gateway.
func (c *calledClient) reconnect(to *setting) {
	c.t.Helper()
	c.gateway.Store(to)
	_ = (*c.conn.Load()).Close()
	c.check(c.Renew(c.t.Context()))
}

// create makes a file that holds "old".
func (c *calledClient) create(name string) nfstest.Handle {
	c.t.Helper()
	f, err := c.Open(c.t.Context(), c.Root(), name, nfstest.How{Create: nfstest.Guarded})
	c.check(err)
	c.check(errors.Join(f.WriteSync(c.t.Context(), []byte("old"), 0), f.Close(c.t.Context())))
	return f.Attr.Handle
}

func (c *calledClient) read(h nfstest.Handle) string {
	c.t.Helper()
	data, err := c.ReadCached(c.t.Context(), h, 3)
	c.check(err)
	return string(data)
}

// delegated makes the file "f", and gets a delegation of it.
func (c *calledClient) delegated() nfstest.Handle {
	c.t.Helper()
	h := c.create("f")
	if first, second := c.read(h), c.read(h); first != "old" || second != "old" || c.CacheCounts() != (nfstest.CacheCounts{Granted: 1, Hits: 1}) {
		c.t.Fatalf("the second read is not served from the cache: %+v", c.CacheCounts())
	}
	return h
}

// overwrite writes "new" to the file "f" through the mount.
func (s *setting) overwrite() error {
	ctx := s.t.Context()
	h, err := s.mount.Open(ctx, superuser, s.here.c.Inode("f"), file.Read|file.Write|file.Direct)
	if err != nil {
		return err
	}
	return errors.Join(h.WriteAt(ctx, []byte("new"), 0), h.Close(ctx))
}

// withFile opens the file "f" at a new client, and calls use.
func (s *setting) withFile(how nfstest.How, use func(*nfstest.File) error) error {
	c := s.calledClient("other")
	f, err := c.Open(s.t.Context(), c.Root(), "f", how)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close(s.t.Context()))
}

func TestEveryConflictRecallsADelegationBeforeItSucceeds(t *testing.T) {
	byMount := func(m func(ino ashlar.Inode) wire.Message) func(*setting) error {
		return func(s *setting) error {
			return s.here.c.Client().Do(s.t.Context(), superuser, m(s.here.c.Inode("f")), nil)
		}
	}
	write := func(s *setting) error {
		return s.withFile(nfstest.How{}, func(f *nfstest.File) error { return f.WriteSync(s.t.Context(), []byte("new"), 0) })
	}
	nothing := func(*nfstest.File) error { return nil }
	for name, conflict := range map[string]func(*setting) error{
		"write by a mount":          (*setting).overwrite,
		"write at the same gateway": write,
		"write at another gateway":  func(s *setting) error { return write(s.another()) },
		"open for writing":          func(s *setting) error { return s.withFile(nfstest.How{}, nothing) },
		"open that denies": func(s *setting) error {
			return s.withFile(nfstest.How{Access: nfstest.Read, Deny: nfstest.Read}, nothing)
		},
		"write without an open": func(s *setting) error {
			p := s.client("other", 0)
			p.on(p.at("f"), writeOp(anonymous, 0, fileSync, "new"), ok)
			return nil
		},
		"write over NFS 3": func(s *setting) error {
			s.mount3("tcp").write(ok, string(s.client("other", 0).at("f")), fileSync, "new")
			return nil
		},
		"truncation": byMount(func(ino ashlar.Inode) wire.Message { return &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 1} }),
		"chmod":      byMount(func(ino ashlar.Inode) wire.Message { return &wire.SetAttr{Inode: ino, Valid: wire.SetMode} }),
		"link":       byMount(func(ino ashlar.Inode) wire.Message { return &wire.Link{Inode: ino, Parent: filetest.Root, Name: "h"} }),
		"remove":     byMount(func(ashlar.Inode) wire.Message { return &wire.Remove{Parent: filetest.Root, Name: "f"} }),
		"rename": byMount(func(ashlar.Inode) wire.Message {
			return &wire.Rename{OldParent: filetest.Root, OldName: "f", NewParent: filetest.Root, NewName: "h"}
		}),
		"replacement": byMount(func(ashlar.Inode) wire.Message {
			return &wire.Rename{OldParent: filetest.Root, OldName: "g", NewParent: filetest.Root, NewName: "f"}
		}),
		"write lock": byMount(func(ino ashlar.Inode) wire.Message {
			return &wire.SetLock{Lock: span{0, 0}.lock(ino, 1, wire.Exclusive)}
		}),
		"restore from a snapshot": func(s *setting) error {
			m := &wire.Clone{Source: s.here.c.Inode("g"), Parent: filetest.Root, Name: "f", Replace: true}
			s.eventually("the file is closed", func() bool { return s.here.c.Open(s.here.c.Inode("f")) == 0 })
			return s.here.c.Client().Do(s.t.Context(), superuser, m, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetting(t)
			c := s.calledClient("reader")
			c.create("g")
			c.delegated()
			c.check(conflict(s))
			if n := c.CacheCounts(); n.Recalled == 0 || n.Revoked > 0 {
				t.Errorf("the operation has succeeded without a recall: %+v", n)
			}
		})
	}
}

func TestReadersAndSnapshotsLeaveADelegationAlone(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("reader")
	c.delegated()
	c.check(s.another().withFile(nfstest.How{Access: nfstest.Read}, func(f *nfstest.File) error {
		return f.TryLock(t.Context(), nfstest.ReadLock, 0, 1)
	}))
	c.check(s.here.c.Client().Do(t.Context(), superuser, &wire.Clone{Source: s.here.c.Inode("f"), Parent: filetest.Root, Name: "copy"}, nil))
	if n := c.CacheCounts(); n.Recalled != 0 {
		t.Errorf("the delegation was recalled: %+v", n)
	}
}

func TestADelegationIsRecalledByTheClientsNextGateway(t *testing.T) {
	t.Parallel()
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		c := s.calledClient("reader")
		h := c.delegated()
		next := move()
		c.reconnect(next)
		if c.read(h); c.CacheCounts().Hits != 2 {
			t.Error("the delegation has not survived the move")
		}
		c.check(next.overwrite())
		if got := c.read(h); got != "new" {
			t.Errorf("the client reads %q after the write", got)
		}
	})
}

// The masters have stored a first delegation, but the gateway took it for refused and granted a second.
func TestTheNextGatewayEndsADelegationThatTheClientNeverReceived(t *testing.T) {
	t.Parallel()
	for _, action := range []string{"write", "unmount"} {
		t.Run(action, func(t *testing.T) {
			s := newSetting(t)
			c := s.calledClient("reader")
			h := c.create("f")
			var x *caller
			s.server.eachCaller(func(only *caller) { x = only })
			first := &delegation{number: x.record.Number() << accessBits, ino: s.here.c.Inode("f"), handle: []byte(h), from: netip.MustParseAddrPort("127.0.0.1:1")}
			first.below = place{s.mount.Volume().ID, s.mount.Root()}
			granted, err := x.record.Delegate(t.Context(), first.note(true), 0, "")
			if c.read(h); !granted || c.CacheCounts().Granted != 1 {
				t.Fatalf("the file does not have two delegations: %v", err)
			}
			next := s.another(func(s *setting) {
				s.server.delegating.lease, s.server.delegating.returnTime = 10*time.Second, 5*time.Second
			})
			if c.reconnect(next); action == "unmount" {
				c.check(c.Unmount(t.Context()))
			}
			c.check(next.overwrite())
			if n := next.server.delegating.counts.Revoked.Load(); n != 0 {
				t.Errorf("the write has waited for %d revocations", n)
			}
		})
	}
}

func TestANewConnectionRestoresTheBackChannel(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("reader")
	h := c.delegated()
	_ = (*c.conn.Load()).Close()
	s.eventually("the gateway notices", func() bool { return !callerOf(s.server.records.Records()[0]).reachable() })
	c.reconnect(s)
	c.check(s.overwrite())
	if got := c.read(h); got != "new" || c.CacheCounts().Revoked > 0 {
		t.Errorf("the client reads %q after the write: %+v", got, c.CacheCounts())
	}
}

func TestAClientThatIgnoresARecallIsToldBeforeTheWriteSucceeds(t *testing.T) {
	t.Parallel()
	s := newSetting(t).another(func(s *setting) { s.server.delegating.returnTime = time.Millisecond })
	c := s.calledClient("reader")
	h := c.delegated()
	c.IgnoreRecalls()
	written := make(chan error, 1)
	go func() { written <- s.overwrite() }()
	s.eventually("it is revoked", func() bool { return s.server.delegating.counts.Revoked.Load() == 1 })

	p := s.client("other", 0)
	p.on(p.at("f"), writeOp(anonymous, 0, fileSync, "bad"), errDelay)
	p.open(p.at(), "unrelated", "o")
	if len(written) > 0 {
		t.Fatal("the write has succeeded while the client still trusts its delegation")
	}
	c.check(c.Renew(t.Context()))
	c.check(<-written)
	s.eventually("the client frees it", func() bool { return c.CacheCounts().Revoked == 1 })
	if got := c.read(h); got != "new" {
		t.Errorf("the client reads %q after the write", got)
	}
}

func TestASilentClientLosesADelegationAfterItsLeaseAndIsToldAtTheNextGateway(t *testing.T) {
	t.Parallel()
	const lease = 500 * time.Millisecond
	s := newSetting(t).another(func(s *setting) { s.server.delegating.lease = lease })
	c := s.calledClient("reader")
	h := c.delegated()
	c.IgnoreRecalls()
	renewed := time.Now()
	c.check(c.Renew(t.Context()))
	c.check(s.overwrite())
	if waited := time.Since(renewed); waited < lease {
		t.Errorf("the write has succeeded %v after the last renewal", waited)
	}
	c.reconnect(s.another())
	s.eventually("the client frees it", func() bool { return c.CacheCounts().Revoked == 1 })
	if got := c.read(h); got != "new" {
		t.Errorf("the client reads %q after the write", got)
	}
}

func TestDelegationsAreRecalledByAGatewayThatHasThemTurnedOff(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("reader")
	c.delegated()
	c.reconnect(s.another(func(s *setting) { s.server.delegating.disabled = true }))
	s.eventually("it is recalled", func() bool { return c.CacheCounts().Recalled > 0 })
	if c.read(c.create("g")); c.CacheCounts().Granted != 1 {
		t.Error("another delegation was granted")
	}
}

func TestRemovingAnExportRevokesItsDelegations(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("reader")
	c.delegated()
	c.IgnoreRecalls()
	s.export()
	s.export(admin.Export{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{everybody}})
	c.check(c.Renew(t.Context()))
	s.eventually("the client frees it", func() bool { return c.CacheCounts().Revoked == 1 })
}

func TestDelegationsAreLimited(t *testing.T) {
	t.Parallel()
	s := newSetting(t).another(func(s *setting) { s.server.delegating.clientMax, s.server.delegating.gatewayMax = 2, 3 })
	first, second := s.calledClient("first"), s.calledClient("second")
	files := []nfstest.Handle{first.create("a"), first.create("b"), first.create("c")}
	for _, c := range []*calledClient{first, second} {
		for _, h := range files {
			c.read(h)
		}
	}
	if a, b := first.CacheCounts().Granted, second.CacheCounts().Granted; a != 2 || b != 1 || s.server.heldDelegations() != 3 {
		t.Errorf("the clients hold %d and %d delegations, want 2 and 1", a, b)
	}
}

func TestAFileThatIsLockedOrOpenForWritingIsNotDelegated(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("reader")
	h := c.create("f")
	c.check(s.withFile(nfstest.How{}, func(*nfstest.File) error { c.read(h); return nil }))
	c.check(s.here.c.Client().Do(t.Context(), superuser, &wire.SetLock{Lock: span{0, 0}.lock(s.here.c.Inode("f"), 1, wire.Exclusive)}, nil))
	if c.read(h); c.CacheCounts().Granted != 0 {
		t.Error("a delegation was granted")
	}
}

func TestAWaiterIsNotifiedWhenItsLockIsFree(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("waiter")
	f, err := c.Open(t.Context(), c.create("f"), "", nfstest.How{})
	c.check(err)
	holder := s.here.c.Client()
	set := func(kind wire.LockType) {
		c.check(holder.Do(t.Context(), superuser, &wire.SetLock{Lock: span{0, 0}.lock(s.here.c.Inode("f"), 1, kind)}, nil))
	}
	set(wire.Exclusive)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second) // the client polls after 30 s
	defer cancel()
	locked := make(chan error, 1)
	go func() { locked <- f.Lock(ctx, nfstest.WriteLock, 0, 1) }()
	s.eventually("the call is denied", func() bool { return s.here.c.Count("WatchLock") == 1 })
	set(wire.Unlocked)
	c.check(<-locked)
}

func TestWaitersThatAreToBeNotifiedCountInADeadlock(t *testing.T) {
	t.Parallel()
	s := newSetting(t)
	c := s.calledClient("waiter")
	h := c.create("f")
	var files [2]*nfstest.File
	for i := range files {
		f, err := c.Open(t.Context(), h, "", nfstest.How{})
		c.check(err)
		c.check(f.TryLock(t.Context(), nfstest.WriteLock, uint64(i), 1))
		files[i] = f
	}
	locked := make(chan error, 1)
	go func() { locked <- files[0].Lock(t.Context(), nfstest.WriteLock, 1, 1) }()
	s.eventually("the call is denied", func() bool { return s.here.c.Count("WatchLock") == 1 })
	if err := files[1].Lock(t.Context(), nfstest.WriteLock, 0, 1); !errors.Is(err, nfstest.Status(errDeadlock)) {
		t.Fatalf("the lock that closes the cycle: %v", err)
	}
	c.check(errors.Join(files[1].Close(t.Context()), <-locked))
}

func FuzzCallbackReply(f *testing.F) {
	var w xdr.Writer
	for _, v := range []uint32{0, 0, 2, cbSequence, 0, 1, 2, 3, 4, 1, 0, 0, 0, cbRecall, 0} {
		w.Uint32(v)
	}
	f.Add(w.Bytes())
	f.Add(w.Bytes()[:20])
	f.Fuzz(func(t *testing.T, b []byte) {
		r := xdr.NewReader(b)
		if sequence, st := readCallbackReply(&r, cbRecall); st == ok && (sequence != ok || len(b) < w.Len()) {
			t.Errorf("% x counts as a success", b)
		}
	})
}
