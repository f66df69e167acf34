package sockettest

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func expect(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func connect(t *testing.T) (client, server net.Conn) {
	t.Helper()
	var n Network
	l, err := n.Listen("127.0.0.1:0")
	expect(t, err, nil)
	client, err = n.Dial(t.Context(), l.Addr().String())
	expect(t, err, nil)
	server, err = l.Accept()
	expect(t, err, nil)
	return client, server
}

func TestAddressAcceptsConnectionsOnlyWhileItHasAListener(t *testing.T) {
	var n Network
	addr := n.Addr()
	for range 2 {
		expect(t, errorOf(n.Dial(t.Context(), addr)), syscall.ECONNREFUSED)
		l, err := n.Listen(addr)
		expect(t, err, nil)
		expect(t, errorOf(n.Listen(addr)), syscall.EADDRINUSE)
		c, err := n.Dial(t.Context(), addr)
		expect(t, err, nil)
		expect(t, l.Close(), nil)
		expect(t, errorOf(l.Accept()), net.ErrClosed)
		expect(t, errorOf(c.Read(make([]byte, 1))), syscall.ECONNRESET)
	}
}

func TestDataWrittenBeforeCloseArrivesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connect(t)
		want := bytes.Repeat([]byte("abc"), window)
		go func() {
			if err := errors.Join(errorOf(client.Write(want)), client.Close()); err != nil {
				t.Error(err)
			}
		}()
		if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("wrong data: read %d bytes of %d: %v", len(got), len(want), err)
		}
		expect(t, errorOf(server.Write(want)), nil)
		expect(t, errorOf(server.Write(want)), syscall.EPIPE)
	})
}

func TestDeadlineOrResetEndsABlockedOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connect(t)
		buf := make([]byte, window+1)
		expect(t, client.SetReadDeadline(time.Now().Add(time.Hour)), nil)
		expect(t, errorOf(client.Read(buf)), os.ErrDeadlineExceeded)
		expect(t, client.SetWriteDeadline(time.Now().Add(time.Hour)), nil)
		expect(t, errorOf(client.Write(buf)), os.ErrDeadlineExceeded)
		expect(t, client.SetDeadline(time.Time{}), nil)
		time.AfterFunc(time.Hour, func() { _ = server.Close() })
		expect(t, errorOf(client.Read(buf)), syscall.ECONNRESET)
	})
}
