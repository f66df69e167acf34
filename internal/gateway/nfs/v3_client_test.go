package nfs

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// The procedures of NFS 3.
const (
	getattr3 = iota + 1
	setattr3
	lookup3
	access3
	readlink3
	read3
	write3
	create3
	mkdir3
	symlink3
	mknod3
	remove3
	rmdir3
	rename3
	link3
	readdir3
	readdirplus3
	fsstat3
	fsinfo3
	pathconf3
	commit3
)

// pack writes arguments: an int has 4 bytes.
func pack(values ...any) []byte {
	var w xdr.Writer
	for _, v := range values {
		switch v := v.(type) {
		case int:
			w.Uint32(uint32(v))
		case uint64:
			w.Uint64(v)
		case bool:
			w.Bool(v)
		case string:
			w.Text(v)
		case []any:
			w.Raw(pack(v...))
		default:
			panic(fmt.Sprintf("%T", v))
		}
	}
	return w.Bytes()
}

func mode3(mode int) []any    { return []any{true, mode, false, false, false, timeKept, timeKept} }
func size3(size uint64) []any { return []any{false, false, false, true, size, timeKept, timeKept} }

// peer3 is a client of version 3. File handles are strings.
type peer3 struct {
	t    *testing.T
	rpc  *oncrpc.Client
	uid  uint32
	xid  uint32 // of all calls, if it is not 0
	root string
}

// dial3 connects.
func (s *setting) dial3(network string) *peer3 {
	s.t.Helper()
	addr := s.addr
	if network == "udp" {
		addr = serveAt(s.t, s.server.rpc, network).String()
	}
	c, err := net.Dial(network, addr)
	if err != nil {
		s.t.Fatal(err)
	}
	p := &peer3{t: s.t, rpc: oncrpc.NewClient(c)}
	s.t.Cleanup(p.rpc.Close)
	return p
}

// serveAt serves at a port of its own until the test ends.
func serveAt(t *testing.T, s *oncrpc.Server, network string) net.Addr {
	t.Helper()
	ended := make(chan error, 1)
	var addr net.Addr
	if network == "udp" {
		socket, err := net.ListenUDP(network, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		addr = socket.LocalAddr()
		go func() { ended <- s.ServeUDP(t.Context(), socket) }()
	} else {
		ln, err := net.Listen(network, "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addr = ln.Addr()
		go func() { ended <- s.Serve(t.Context(), ln) }()
	}
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return addr
}

// mount3 connects and mounts /main.
func (s *setting) mount3(network string) *peer3 {
	s.t.Helper()
	p := s.dial3(network)
	p.root = p.of(mountProgram, ok, procMount, "/main").text()
	return p
}

func (p *peer3) header(of portmap.Program, procedure uint32) *oncrpc.Call {
	return &oncrpc.Call{XID: p.xid, Program: of.Number, Version: of.Version, Procedure: procedure, Flavor: authSys, UID: p.uid, GID: p.uid}
}

func (p *peer3) try(of portmap.Program, procedure uint32, args ...any) (*xdr.Reader, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 30*time.Second)
	defer cancel()
	return p.rpc.Do(ctx, p.header(of, procedure), pack(args...))
}

func (p *peer3) call(of portmap.Program, procedure uint32, args ...any) results3 {
	p.t.Helper()
	r, err := p.try(of, procedure, args...)
	if err != nil {
		p.t.Fatalf("procedure %d of program %d: %v", procedure, of.Number, err)
	}
	return results3{r, p.t}
}

// of makes a call whose results begin with a status.
func (p *peer3) of(of portmap.Program, want status, procedure uint32, args ...any) results3 {
	p.t.Helper()
	r := p.call(of, procedure, args...)
	if st := status(r.Uint32()); st != want {
		p.t.Fatalf("procedure %d of program %d: status %d, want %d", procedure, of.Number, st, want)
	}
	return r
}

func (p *peer3) do(want status, procedure uint32, args ...any) results3 {
	p.t.Helper()
	return p.of(nfs3Program, want, procedure, args...)
}

func (p *peer3) create(name string, mode int) string {
	p.t.Helper()
	return p.do(ok, create3, p.root, name, createGuarded, mode3(mode)).made()
}

func (p *peer3) write(want status, f string, stable int, data string) results3 {
	p.t.Helper()
	return p.do(want, write3, f, uint64(0), len(data), stable, data)
}

func (p *peer3) stat(f string) fattr3 {
	p.t.Helper()
	return p.do(ok, getattr3, f).attrs()
}

type results3 struct {
	*xdr.Reader
	t *testing.T
}

type fattr3 struct {
	Type, Mode, Nlink, UID, GID                        uint32
	Size, Used, Rdev, FSID, Inode, Atime, Mtime, Ctime uint64
}

func (r results3) text() string { return string(r.Opaque(messageMax)) }

func (r results3) attrs() (a fattr3) {
	r.t.Helper()
	if _, err := binary.Decode(r.Fixed(84), binary.BigEndian, &a); err != nil {
		r.t.Fatal(err)
	}
	return a
}

func (r results3) postOp() (a fattr3) {
	if r.Bool() {
		a = r.attrs()
	}
	return a
}

func (r results3) wcc() (before, after fattr3) {
	if r.Bool() {
		before = fattr3{Size: r.Uint64(), Mtime: r.Uint64(), Ctime: r.Uint64()}
	}
	return before, r.postOp()
}

// made returns the handle of what was.
func (r results3) made() string {
	r.Bool()
	h := r.text()
	r.postOp()
	return h
}

// rest checks all that is left.
func (r results3) rest(want ...any) {
	r.t.Helper()
	if r.Err() != nil || string(r.Left()) != string(pack(want...)) {
		r.t.Errorf("results end with % x (%v), want % x", r.Left(), r.Err(), pack(want...))
	}
}
