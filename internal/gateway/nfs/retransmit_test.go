package nfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
)

// brittle is a connection that ends in place of its nth read, so that an answer is lost.
type brittle struct {
	net.Conn
	n int
}

func (c *brittle) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.n--; c.n == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func TestCallsWhoseAnswersAreLostAreDoneOnce(t *testing.T) {
	s, ctx := newSetting(t), t.Context()
	c, err := nfstest.Mount(ctx, nfstest.Config{Name: "brittle", Path: "/main", Dial: func(ctx context.Context) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", s.addr)
		return &brittle{c, 3}, err
	}})
	if err != nil {
		t.Fatal(err)
	}
	var users sync.WaitGroup
	for i := range 8 {
		users.Go(func() {
			if err := useEveryCall(ctx, c, fmt.Sprint("dir", i)); err != nil {
				t.Error(err)
			}
		})
	}
	users.Wait()
	if err := c.Unmount(ctx); err != nil || c.Counts().Retransmitted == 0 {
		t.Errorf("unmount after %+v: %v", c.Counts(), err)
	}
}

// useEveryCall works in a new directory. Each change of names fails if it is done twice.
func useEveryCall(ctx context.Context, c *nfstest.Client, name string) error {
	a, err := c.Mkdir(ctx, c.Root(), name, 0o777)
	if err != nil {
		return err
	}
	dir := a.Handle
	f, err := c.As(7).Open(ctx, dir, "a", nfstest.How{Create: nfstest.Guarded})
	if err != nil {
		return err
	}
	other, err := c.Open(ctx, f.Attr.Handle, "", nfstest.How{})
	if err != nil {
		return err
	}
	if err := errors.Join(f.Lock(ctx, nfstest.WriteLock, 0, 9), f.WriteAt(ctx, []byte("hello"), 0), f.WriteSync(ctx, []byte("p!"), 3),
		f.Truncate(ctx, 4), c.Link(ctx, f.Attr.Handle, dir, "b"), c.Rename(ctx, dir, "b", dir, "c"), c.Remove(ctx, dir, "a")); err != nil {
		return err
	}
	if err := other.TryLock(ctx, nfstest.ReadLock, 8, 1); !errors.Is(err, nfstest.ErrDenied) {
		return errors.Join(errors.New("a lock is not denied"), err)
	}
	got := make([]byte, 9)
	if n, err := other.ReadAt(ctx, got, 0); !bytes.Equal(got[:n], []byte("help")) {
		return errors.Join(fmt.Errorf("read %q", got[:n]), err)
	}
	if all, err := c.ReadDir(ctx, dir); len(all) != 1 || all[0].Name != "c" || all[0].UID != 7 || all[0].Handle != f.Attr.Handle {
		return errors.Join(fmt.Errorf("listed %+v", all), err)
	}
	return errors.Join(f.Close(ctx), other.TryLock(ctx, nfstest.ReadLock, 8, 1), other.Close(ctx))
}

// The gateway is stopping, and the next one can serve the call.
func TestACallWhoseConnectionToTheMastersIsClosedGetsNoError(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	s.here.SetFault(func(op string) error {
		if op == "Make" {
			return ashlar.Canceled
		}
		return nil
	})
	p.send(p.sequence(1, 1, true), putFH(dir), mkdir("d", 0o755))
	p.wantHangUp()
}
