package socket_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

func TestAReservedPortIsForThoseWhoKnowIt(t *testing.T) {
	r, err := socket.Reserve("127.0.0.1:0", false)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Release()
	for range 3 { // servers come and go
		if _, err := net.Dial("tcp", r.Addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("where nobody listens: %v", err)
		}
		if _, err := socket.Reserve(r.Addr, false); !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("reserved twice: %v", err)
		}
		ln, err := net.Listen("tcp", r.Addr)
		if err != nil {
			t.Fatal(err)
		}
		c, err := net.Dial("tcp", r.Addr)
		if err != nil {
			t.Fatal(err)
		}
		s, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_, _, _ = s.Close(), c.Close(), ln.Close() // which leaves TIME_WAIT
	}
	r.Release()
	again, err := socket.Reserve(r.Addr, true)
	if err != nil {
		t.Fatalf("reserved again: %v", err)
	}
	again.Release()
}

func TestNoConnectionComesFromAReservedPort(t *testing.T) {
	r, err := socket.Reserve("127.0.0.1:0", false)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Release()
	from, err := net.ResolveTCPAddr("tcp", r.Addr)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	d := net.Dialer{LocalAddr: from}
	if c, err := d.Dial("tcp", ln.Addr().String()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a connection from a reserved port: %v, %v", c, err)
	}
}
