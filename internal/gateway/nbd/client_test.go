package nbd

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"
)

// patience is how long a test waits for an answer that must come.
const patience = 20 * time.Second

// start serves exports on a Unix socket until the test ends, and returns its
// path and how to stop earlier.
func start(t testing.TB, c Config) (path string, stop func()) {
	t.Helper()
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "s")
	ctx, cancel := context.WithCancel(t.Context())
	l, err := Listen(ctx, path)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx, l) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("the server ended with %v", err)
			}
		case <-time.After(patience):
			t.Error("the server does not stop")
		}
	}
	t.Cleanup(stop)
	return path, stop
}

// peer is a client that says exactly what a test wants.
type peer struct {
	t testing.TB
	net.Conn
}

func dial(t testing.TB, path string) *peer {
	t.Helper()
	c, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))
	return &peer{t, c}
}

// hello dials and answers the greeting with flags.
func hello(t testing.TB, path string, flags uint32) *peer {
	t.Helper()
	p := dial(t, path)
	b := p.read(18)
	if binary.BigEndian.Uint64(b) != magicInit || binary.BigEndian.Uint64(b[8:]) != magicOption || binary.BigEndian.Uint16(b[16:]) != 3 {
		t.Fatalf("greeting %x", b)
	}
	p.send(flags)
	return p
}

// send writes numbers, strings and bytes, big-endian.
func (p *peer) send(parts ...any) {
	p.t.Helper()
	if _, err := p.Write(pack(parts...)); err != nil {
		p.t.Fatal(err)
	}
}

func pack(parts ...any) []byte {
	var b bytes.Buffer
	for _, x := range parts {
		if s, ok := x.(string); ok {
			b.WriteString(s)
			continue
		}
		if err := binary.Write(&b, binary.BigEndian, x); err != nil {
			panic(err)
		}
	}
	return b.Bytes()
}

func (p *peer) read(n int) []byte {
	p.t.Helper()
	b := make([]byte, n)
	if _, err := io.ReadFull(p, b); err != nil {
		p.t.Fatalf("reading %d bytes: %v", n, err)
	}
	return b
}

// closed fails unless the server hangs up without another word.
func (p *peer) closed() {
	p.t.Helper()
	var b [1]byte
	if n, err := p.Read(b[:]); n != 0 || err == nil || isTimeout(err) {
		p.t.Fatalf("%d bytes, %v; want the end of the connection", n, err)
	}
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

// said is a reply to an option.
type said struct {
	kind uint32
	data string
}

// ask sends an option and returns the replies up to the last one.
func (p *peer) ask(opt option, data ...any) []said {
	p.t.Helper()
	b := pack(data...)
	p.send(magicOption, opt, uint32(len(b)), b)
	var all []said
	for {
		h := p.read(replyHeader)
		if binary.BigEndian.Uint64(h) != magicReply || option(binary.BigEndian.Uint32(h[8:])) != opt {
			p.t.Fatalf("reply %x to option %d", h, opt)
		}
		r := said{binary.BigEndian.Uint32(h[12:]), string(p.read(int(binary.BigEndian.Uint32(h[16:]))))}
		all = append(all, r)
		if r.kind == repAck || r.kind >= 1<<31 {
			return all
		}
	}
}

// want asks and fails unless the last reply is of that kind.
func (p *peer) want(kind uint32, opt option, data ...any) []said {
	p.t.Helper()
	all := p.ask(opt, data...)
	if last := all[len(all)-1]; last.kind != kind {
		p.t.Fatalf("option %d: reply %#x %q, want %#x", opt, last.kind, last.data, kind)
	}
	return all
}

// str is a string with its length before it.
func str(s string) []byte { return pack(uint32(len(s)), s) }

// open goes on to the transmission with structured replies and block status.
func open(t testing.TB, path, name string) *peer {
	t.Helper()
	p := hello(t, path, 3)
	p.agree(name)
	return p
}

func (p *peer) agree(name string) {
	p.t.Helper()
	p.want(repAck, optStructuredReply)
	p.want(repAck, optSetMeta, str(name), uint32(1), str(allocation))
	p.want(repAck, optGo, str(name), uint16(0))
}

// simple goes on to the transmission as the oldest clients do.
func simple(t testing.TB, path, name string) *peer {
	t.Helper()
	p := hello(t, path, 3)
	p.send(magicOption, optExportName, str(name))
	p.read(10)
	return p
}

// request sends a request.
func (p *peer) request(cmd command, flags uint16, cookie, off uint64, n uint32, data ...any) {
	p.t.Helper()
	p.send(magicRequest, flags, cmd, cookie, off, n, pack(data...))
}

// chunk is what a server answers.
type chunk struct {
	kind   uint16
	cookie uint64
	data   []byte
}

// reply reads the only chunk of a structured reply.
func (p *peer) reply() chunk {
	p.t.Helper()
	h := p.read(chunkHeader)
	if binary.BigEndian.Uint32(h) != magicStructured || binary.BigEndian.Uint16(h[4:]) != chunkDone {
		p.t.Fatalf("chunk %x", h)
	}
	return chunk{binary.BigEndian.Uint16(h[6:]), binary.BigEndian.Uint64(h[8:]), p.read(int(binary.BigEndian.Uint32(h[16:])))}
}

// do sends a request and returns the error value and data of its reply.
func (p *peer) do(cmd command, flags uint16, off uint64, n uint32, data ...any) (errno, []byte) {
	p.t.Helper()
	const cookie = 0x1122334455667788
	p.request(cmd, flags, cookie, off, n, data...)
	c := p.reply()
	if c.cookie != cookie {
		p.t.Fatalf("cookie %x", c.cookie)
	}
	if c.kind != chunkError {
		return 0, c.data
	}
	if int(binary.BigEndian.Uint16(c.data[4:])) != len(c.data)-6 {
		p.t.Fatalf("error chunk %x", c.data)
	}
	return errno(binary.BigEndian.Uint32(c.data)), nil
}

// must is do for requests that must succeed.
func (p *peer) must(cmd command, flags uint16, off uint64, n uint32, data ...any) []byte {
	p.t.Helper()
	code, b := p.do(cmd, flags, off, n, data...)
	if code != 0 {
		p.t.Fatalf("command %d at %d+%d: error %d", cmd, off, n, code)
	}
	return b
}

// secure goes on under TLS.
func (p *peer) secure(c *tls.Config) {
	p.t.Helper()
	tc := tls.Client(p.Conn, c)
	if err := tc.Handshake(); err != nil {
		p.t.Fatal(err)
	}
	p.Conn = tc
}
