package socket_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

var quiet = socket.NewLog(slog.New(slog.DiscardHandler))

// echo lets in who says a whole line, and says it again.
func echo(c net.Conn, s *socket.Slot) {
	go func() {
		defer s.Release()
		defer c.Close()
		var line []byte
		for b := make([]byte, 1); b[0] != '\n'; line = append(line, b[0]) {
			if _, err := io.ReadFull(c, b); err != nil {
				return
			}
		}
		if s.Admit() {
			_, _ = c.Write(line)
			_, _ = io.Copy(io.Discard, c)
		}
	}()
}

func listen(t *testing.T, a *socket.Acceptor) (addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); _ = a.Serve(ctx, ln, echo) }()
	t.Cleanup(func() { cancel(); _ = ln.Close(); <-ended })
	return ln.Addr().String()
}

func dial(t *testing.T, addr, say string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := io.WriteString(c, say); err != nil {
		t.Fatal(err)
	}
	return c
}

// answered tells what a connection is told, "" if it is closed.
func answered(c net.Conn) string {
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	b := make([]byte, 3)
	n, _ := io.ReadFull(c, b)
	return string(b[:n])
}

func TestAHostThatBeginsManyConnectionsMakesRoomItself(t *testing.T) {
	addr := listen(t, socket.NewAcceptor(0, 4, quiet))
	other, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	for range 50 {
		dial(t, addr, "x")
	}
	answered(dial(t, addr, "end\n")) // all have been accepted
	if _, err := io.WriteString(other, "yes\n"); err != nil || answered(other) != "yes" {
		t.Errorf("the oldest, and the only silent one, was of another host and had to go: %v", err)
	}
}

// script is a listener that returns what it is told to.
type script struct {
	net.Listener
	mu   sync.Mutex
	errs []error
}

func (l *script) Accept() (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", err)}
}

func TestAcceptingGoesOnAfterAShortage(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	l := &script{Listener: ln, errs: []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ECONNABORTED, syscall.EPERM}}
	a := socket.NewAcceptor(0, 4, quiet)
	served := make(chan error, 1)
	go func() { served <- a.Serve(t.Context(), l, echo) }()
	if got := answered(dial(t, ln.Addr().String(), "yes\n")); got != "yes" {
		t.Errorf("told %q", got)
	}
	_ = ln.Close()
	if err := <-served; !errors.Is(err, net.ErrClosed) {
		t.Errorf("the end of the listener is %v", err)
	}
}

func TestHTTPClientsThatAskNothingKeepNobodyOut(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.NotFoundHandler()}
	served := make(chan error, 1)
	go func() { served <- socket.NewAcceptor(2, 4, quiet).ServeHTTP(t.Context(), ln, s) }()
	addr := ln.Addr().String()
	first := dial(t, addr, "")
	for range 50 {
		dial(t, addr, "")
	}
	if got := answered(first); got != "" {
		t.Errorf("the oldest silent one was told %q", got)
	}
	c := dial(t, addr, "")
	for range 3 {
		if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || r.StatusCode != http.StatusNotFound {
			t.Fatalf("%v, %v", r, err)
		}
		_, _ = io.Copy(io.Discard, r.Body)
	}
	for idle, end := 0, time.Now().Add(time.Minute); idle < 10; {
		if answered(dial(t, addr, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")) == "HTT" {
			idle++
		} else if <-time.After(100 * time.Millisecond); time.Now().After(end) {
			t.Fatalf("%d that ask nothing more keep the next out", idle)
		}
	}
	_ = s.Close()
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

func TestWhatAnybodyCanCauseIsLoggedOnceInAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bytes.Buffer
		l := socket.NewLog(slog.New(slog.NewTextHandler(&b, nil)))
		for range 10_000 {
			l.Warn("refused")
			time.Sleep(time.Millisecond) //nolint:forbidigo // in the bubble
		}
		if n := strings.Count(b.String(), "\n"); n != 2 || !strings.Contains(b.String(), "dropped=4999") {
			t.Errorf("%d lines in 10 s:\n%s", n, b.String())
		}
	})
}
