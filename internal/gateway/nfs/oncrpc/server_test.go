package oncrpc

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// echo answers with what it is asked, and who asks.
type echo struct{}

func (echo) Serve(ctx context.Context, c *Call, args *xdr.Reader, results *xdr.Writer) Status {
	switch {
	case c.Program != 7:
		return NoProgram
	case c.Version != 1:
		results.Uint32(1)
		results.Uint32(1)
		return WrongVersion
	case !c.Reserve(ctx, len(args.Left())):
		return NoProcedure
	}
	results.Uint32(c.UID)
	results.Uint32(uint32(len(c.Groups)))
	results.Raw(args.Left())
	return Success
}

// words are numbers as they are sent.
func words(v ...uint32) (b []byte) {
	for _, v := range v {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

// sys is credentials of user 5 with two groups, and no verifier.
var sys = words(AuthSys, 28, 0, 0, 5, 6, 2, 7, 8, 0, 0)

func record(parts ...[]byte) []byte {
	b := slices.Concat(parts...)
	return append(words(lastFragment|uint32(len(b))), b...)
}

func listen(t *testing.T) net.Conn {
	t.Helper()
	return listenWith(t, echo{})
}

func listenWith(t *testing.T, h Handler) net.Conn {
	t.Helper()
	return connect(t, NewServer(h, 1<<20, slog.New(slog.DiscardHandler)))
}

func connect(t *testing.T, s *Server) net.Conn {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, ln) }()
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		_ = c.Close()
		if s.memory.Used()+s.calls.Used() > 0 || len(s.machines.in) > 0 {
			t.Error("memory was not given back")
		}
	})
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

func TestCallsAreAnswered(t *testing.T) {
	c := listen(t)
	r := bufio.NewReader(c)
	for name, x := range map[string]struct{ call, want []byte }{
		"success":       {record(words(9, 0, 2, 7, 1, 0), sys, []byte("data")), slices.Concat(words(9, 1, 0, 0, 0, 0, 5, 2), []byte("data"))},
		"nobody":        {record(words(9, 0, 2, 7, 1, 0, AuthNone, 0, 0, 0)), words(9, 1, 0, 0, 0, 0, 0, 0)},
		"program":       {record(words(9, 0, 2, 8, 1, 0), sys), words(9, 1, 0, 0, 0, 1)},
		"version":       {record(words(9, 0, 2, 7, 2, 0), sys), words(9, 1, 0, 0, 0, 2, 1, 1)},
		"of RPC":        {record(words(9, 0, 3, 7, 1, 0), sys), words(9, 1, 1, 0, 2, 2)},
		"another proof": {record(words(9, 0, 2, 7, 1, 0, 6, 0, 0, 0)), words(9, 1, 1, 1, 1)},
		"in fragments":  {slices.Concat(words(4, 9), record(words(0, 2, 7, 1, 0), sys)), words(9, 1, 0, 0, 0, 0, 5, 2)},
		"large":         {record(words(9, 0, 2, 7, 1, 0), sys, make([]byte, 900<<10)), slices.Concat(words(9, 1, 0, 0, 0, 0, 5, 2), make([]byte, 900<<10))},
	} {
		if _, err := c.Write(x.call); err != nil {
			t.Fatal(err)
		}
		if got, err := readRecord(r, nil, 1<<20); err != nil || !bytes.Equal(got, x.want) {
			t.Errorf("%s: %v, % x, want % x", name, err, got[:min(50, len(got))], x.want[:min(50, len(x.want))])
		}
	}
}

func TestWhoSendsNoCallsIsHungUpOn(t *testing.T) {
	for name, b := range map[string][]byte{
		"too long": words(lastFragment | 1<<20 + 4), "empty": words(0), "an answer": record(words(9, 1, 0, 0, 0, 0)), "HTTP": []byte("GET / HTTP/1.1\r\n\r\n"),
	} {
		c := listen(t)
		if _, err := c.Write(b); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(make([]byte, 1)); n != 0 || err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %d bytes, %v", name, n, err)
		}
	}
}

// FuzzCall reads whatever comes as a record and as the header of a call.
func FuzzCall(f *testing.F) {
	f.Add(record(words(9, 0, 2, 7, 1, 0), sys))
	f.Add(slices.Concat(words(4, 9), record(words(0, 2, 7, 1, 0, AuthNone, 0, 0, 0))))
	f.Add(probe)
	f.Add(initCall([]byte("token")))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := readRecord(bufio.NewReader(bytes.NewReader(b)), nil, 4096)
		if len(got) > 4096 || cap(got) > 2*recordStep {
			t.Fatalf("%d bytes of a record", len(got))
		}
		if err != nil {
			return
		}
		var c Call
		r := xdr.NewReader(got)
		if err := c.decode(&r); err == nil && len(c.Groups) > groupsMax {
			t.Errorf("%d groups", len(c.Groups))
		}
	})
}

func TestAnswersThatAreSentTogetherAreWhole(t *testing.T) {
	const calls = 2000
	c := listen(t)
	data := func(xid uint32) []byte { return bytes.Repeat(words(xid), 1<<(xid%14)) }
	go func() {
		for xid := range uint32(calls) {
			_, _ = c.Write(record(words(xid, 0, 2, 7, 1, 0), sys, data(xid))) // or its answer is missed
		}
	}()
	r, seen := bufio.NewReader(c), map[uint32]bool{}
	for range calls {
		got, err := readRecord(r, nil, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		xid := binary.BigEndian.Uint32(got)
		if seen[xid] || !bytes.Equal(got, slices.Concat(words(xid, 1, 0, 0, 0, 0, 5, 2), data(xid))) {
			t.Fatalf("call %d is answered twice, or wrongly", xid)
		}
		seen[xid] = true
	}
}

// gate has calls of procedure 1 say that they wait, and wait, for one of procedure 2.
type gate struct{ waits, open chan struct{} }

func (g gate) Serve(_ context.Context, c *Call, _ *xdr.Reader, _ *xdr.Writer) Status {
	switch c.Procedure {
	case 1:
		g.waits <- struct{}{}
		<-g.open
	case 2:
		g.open <- struct{}{}
	}
	return Success
}

func TestACallThatWaitsAfterShortOnesHoldsNoOtherUp(t *testing.T) {
	g := gate{make(chan struct{}), make(chan struct{})}
	c := listenWith(t, g)
	r := bufio.NewReader(c)
	call := func(procedure uint32, answers int) {
		_, err := c.Write(record(words(9, 0, 2, 7, 1, procedure), sys))
		for ; err == nil && answers > 0; answers-- {
			_, err = readRecord(r, nil, 1<<20)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 20 {
		for range 2 * shortRun {
			call(0, 1)
		}
		call(1, 0)
		<-g.waits
		call(2, 2)
	}
}
