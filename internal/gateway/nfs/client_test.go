package nfs

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// memory is a cluster in memory, with the session of one client that uses a volume.
type memory struct {
	*filetest.Client
	t  testing.TB
	c  *filetest.Cluster
	fs *file.FS
}

// small keeps objects in memory, so it has no space at high offsets.
type small struct{ *filetest.Client }

const smallMax = 4 << 20

func (d small) WriteAt(ctx context.Context, ref *file.Ref, p []byte, off uint64, flags uint32) error {
	if off+uint64(len(p)) > smallMax {
		return ashlar.E("write", ashlar.NoSpace, "", nil)
	}
	return d.Client.WriteAt(ctx, ref, p, off, flags)
}

func (d small) Zero(ctx context.Context, ref *file.Ref, off, n uint64) error {
	if off+n > smallMax {
		return ashlar.E("zero", ashlar.NoSpace, "", nil)
	}
	return d.Client.Zero(ctx, ref, off, n)
}

func newMemory(t testing.TB, c *filetest.Cluster) *memory { return newVolume(t, c, c.Volume()) }

func newVolume(t testing.TB, c *filetest.Cluster, v wire.VolumeReply) *memory {
	m := &memory{Client: c.Client(), t: t, c: c}
	m.fs = file.New(file.Options{
		Meta: m.Client, Data: small{m.Client}, Volume: v, Clock: clock.Real, Logger: slog.New(slog.DiscardHandler),
		Lease: func() time.Duration { return time.Minute },
	})
	m.Attach(m.fs)
	t.Cleanup(func() { _ = m.fs.Close(context.Background()) })
	return m
}

func (m *memory) Cluster() ashlar.ClusterID { return ashlar.ClusterID{1} }

func (m *memory) Masters() masterconn.Sessions { return m.Client }

func (m *memory) VolumeID(ctx context.Context, name string) (ashlar.VolumeID, error) {
	var r wire.VolumeReply
	err := m.Do(ctx, superuser, &wire.FindVolume{Name: name}, &r)
	return r.ID, err
}

func (m *memory) OpenFS(ctx context.Context, name string, _ func(ashlar.Inode, uint64, uint64)) (*file.FS, error) {
	var r wire.VolumeReply
	err := m.Do(ctx, superuser, &wire.FindVolume{Name: name}, &r)
	if err != nil || r.ID == m.fs.Volume().ID {
		return m.fs, err
	}
	return newVolume(m.t, m.c, r).fs, nil
}

// everybody may do all from any port.
var everybody = admin.ExportRule{To: admin.AllAddresses, Squash: admin.SquashNone, AnyPort: true}

// setting is a server with an export of the whole volume, and another client of the cluster, as a mount is.
type setting struct {
	t      *testing.T
	server *Server
	here   *memory
	mount  *file.FS
	addr   string
}

func newSetting(t *testing.T, exports ...admin.Export) *setting {
	t.Helper()
	c := filetest.New()
	s := &setting{t: t, here: newMemory(t, c), mount: newMemory(t, c).fs}
	var err error
	if s.server, err = NewServer(s.here, []byte("secret"), slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	if len(exports) == 0 {
		exports = []admin.Export{{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{everybody}}}
	}
	s.export(exports...)
	s.listen()
	return s
}

// listen serves at an address of its own until the test ends.
func (s *setting) listen() {
	t := s.t
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.addr = ln.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.server.Listen(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		s.server.Close(context.Background())
	})
}

func (s *setting) export(list ...admin.Export) {
	s.t.Helper()
	if err := s.server.Export(s.t.Context(), list, 7); err != nil {
		s.t.Fatal(err)
	}
}

// peer is a client of the server, with a session of some slots.
type peer struct {
	t        *testing.T
	c        net.Conn
	xid      uint32
	uid      uint32
	minor    uint32
	clientID uint64
	sessions uint32 // the sequence of the last that was made
	session  []byte
	seq      [4]uint32
}

// dial connects without a session.
func (s *setting) dial(uid uint32) *peer {
	s.t.Helper()
	c, err := net.Dial("tcp", s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return &peer{t: s.t, c: c, uid: uid, minor: 2}
}

// client connects and begins a session.
func (s *setting) client(name string, uid uint32) *peer {
	s.t.Helper()
	p := s.dial(uid)
	p.begin(name, "first boot")
	return p
}

func (p *peer) begin(name, boot string) {
	p.t.Helper()
	r := p.ask(exchange(name, boot, 0))
	r.want(42, ok)
	p.clientID = r.Uint64()
	p.sessions = r.Uint32()
	r = p.ask(createSession(p.clientID, p.sessions))
	r.want(43, ok)
	p.session, p.seq = r.Fixed(16), [4]uint32{}
	p.in(3, reclaimComplete)
}

func reclaimComplete(w *xdr.Writer) { w.Uint32(58); w.Bool(false) }

// op is an operation with its arguments.
type op func(*xdr.Writer)

func simple(n uint32) op { return func(w *xdr.Writer) { w.Uint32(n) } }

var (
	root, getFH, saveFH, restoreFH = simple(24), simple(10), simple(32), simple(31)
)

func exchange(name, boot string, flags uint32) op {
	return func(w *xdr.Writer) {
		w.Uint32(42)
		w.Fixed(append([]byte(boot), make([]byte, 8)...)[:8])
		w.Text(name)
		w.Uint32(flags)
		w.Uint32(0)
		w.Uint32(0)
	}
}

func createSession(id uint64, seq uint32) op {
	return func(w *xdr.Writer) {
		w.Uint32(43)
		w.Uint64(id)
		w.Uint32(seq)
		w.Uint32(0)
		for range 2 {
			for _, v := range []uint32{0, 2 << 20, 2 << 20, 8 << 10, 100, 4, 0} {
				w.Uint32(v)
			}
		}
		w.Uint32(0x40000000)
		w.Uint32(1)
		w.Uint32(1)
		w.Uint32(0)
		w.Text("machine")
		w.Uint64(0)
		w.Uint32(0)
	}
}

func named(n uint32, name string) op { return func(w *xdr.Writer) { w.Uint32(n); w.Text(name) } }

func lookup(name string) op { return named(15, name) }
func remove(name string) op { return named(28, name) }

func putFH(h []byte) op { return func(w *xdr.Writer) { w.Uint32(22); w.Opaque(h) } }

func attributes(n uint32, which ...int) op {
	return func(w *xdr.Writer) { w.Uint32(n); bitsOf(which...).write(w) }
}

func mkdir(name string, mode uint32) op {
	return func(w *xdr.Writer) { w.Uint32(6); w.Uint32(2); w.Text(name); putMode(w, mode) }
}

func putMode(w *xdr.Writer, mode uint32) {
	bitsOf(attrMode).write(w)
	w.Uint32(4)
	w.Uint32(mode)
}

// openOp opens a file, and makes it unless how is below 0.
func openOp(name, owner string, access uint32, how int) op {
	return func(w *xdr.Writer) {
		w.Uint32(18)
		w.Uint32(0)
		w.Uint32(access)
		w.Uint32(0)
		w.Uint64(0)
		w.Text(owner)
		w.Bool(how >= 0)
		if how >= 0 {
			w.Uint32(uint32(how))
			if how >= createExclusive {
				w.Fixed([]byte("verifier"))
			}
			putMode(w, 0o640)
		}
		w.Uint32(claimNull)
		w.Text(name)
	}
}

// openFH opens the current file.
func openFH(claim, access uint32) op {
	return func(w *xdr.Writer) {
		for _, v := range []uint32{18, 0, access, 0, 0, 0} {
			w.Uint32(v)
		}
		w.Text("o")
		w.Uint32(0)
		w.Uint32(claim)
		if claim == claimPrevious {
			w.Uint32(0)
		}
	}
}

func (id stateID) put(w *xdr.Writer) { w.Uint32(id.seq); w.Uint32(id.mark); w.Uint64(id.number) }

func closeOp(id stateID) op { return func(w *xdr.Writer) { w.Uint32(4); w.Uint32(0); id.put(w) } }

func readOp(id stateID, off uint64, n uint32) op {
	return func(w *xdr.Writer) { w.Uint32(25); id.put(w); w.Uint64(off); w.Uint32(n) }
}

func writeOp(id stateID, off uint64, stable uint32, data string) op {
	return func(w *xdr.Writer) { w.Uint32(38); id.put(w); w.Uint64(off); w.Uint32(stable); w.Text(data) }
}

func commitOp(w *xdr.Writer) { w.Uint32(5); w.Uint64(0); w.Uint32(0) }

func copyOp(from, to stateID, fromOff, off, n uint64) op {
	return func(w *xdr.Writer) {
		w.Uint32(60)
		from.put(w)
		to.put(w)
		w.Uint64(fromOff)
		w.Uint64(off)
		w.Uint64(n)
		w.Bool(true)
		w.Bool(true)
		w.Uint32(0)
	}
}

// rangeOp is ALLOCATE or DEALLOCATE.
func rangeOp(n uint32, id stateID, off, size uint64) op {
	return func(w *xdr.Writer) { w.Uint32(n); id.put(w); w.Uint64(off); w.Uint64(size) }
}

// lockOp locks through an open file for a new owner, or for one that has locks.
func lockOp(id stateID, owner string, kind uint32, off, n uint64) op {
	return func(w *xdr.Writer) {
		w.Uint32(12)
		w.Uint32(kind)
		w.Bool(false)
		w.Uint64(off)
		w.Uint64(n)
		w.Bool(owner != "")
		if owner != "" {
			w.Uint32(0)
		}
		id.put(w)
		w.Uint32(0)
		if owner != "" {
			w.Uint64(0)
			w.Text(owner)
		}
	}
}

func unlockOp(id stateID, off, n uint64) op {
	return func(w *xdr.Writer) {
		w.Uint32(14)
		w.Uint32(1)
		w.Uint32(0)
		id.put(w)
		w.Uint64(off)
		w.Uint64(n)
	}
}

// answer is what a call is told, operation by operation.
type answer struct {
	xdr.Reader
	t      *testing.T
	status status
	raw    []byte
}

// want passes to the results of the next operation, which must have this status.
func (r *answer) want(n uint32, st status) *answer {
	r.t.Helper()
	if gotOp, got := r.Uint32(), status(r.Uint32()); gotOp != n || got != st || r.Err() != nil {
		r.t.Fatalf("operation %d has status %d, want %d with %d: %v", gotOp, got, n, st, r.Err())
	}
	return r
}

func (r *answer) stateID() stateID { return readStateID(&r.Reader) }

// passChange passes over what is told of a directory.
func (r *answer) passChange() { r.Fixed(20) }

// ask makes a call without a session.
func (p *peer) ask(ops ...op) *answer {
	p.t.Helper()
	p.send(ops...)
	return p.hear()
}

func (p *peer) send(ops ...op) {
	p.t.Helper()
	var args xdr.Writer
	args.Text("tag")
	args.Uint32(p.minor)
	args.Uint32(uint32(len(ops)))
	for _, o := range ops {
		o(&args)
	}
	p.xid++
	var w xdr.Writer
	for _, v := range []uint32{0, p.xid, 0, 2, program, version, procCompound, authSys, 28, 0, 0, p.uid, p.uid, 2, p.uid, 77, 0, 0} {
		w.Uint32(v)
	}
	w.Raw(args.Bytes())
	w.SetUint32(0, 1<<31|uint32(w.Len()-4))
	if _, err := p.c.Write(w.Bytes()); err != nil {
		p.t.Fatal(err)
	}
}

func (p *peer) hear() *answer {
	p.t.Helper()
	_ = p.c.SetReadDeadline(time.Now().Add(time.Minute))
	head := make([]byte, 4)
	if _, err := io.ReadFull(p.c, head); err != nil {
		p.t.Fatal(err)
	}
	b := make([]byte, binary.BigEndian.Uint32(head)&^(1<<31))
	if _, err := io.ReadFull(p.c, b); err != nil {
		p.t.Fatal(err)
	}
	a := &answer{Reader: xdr.NewReader(b), t: p.t}
	for _, want := range []uint32{p.xid, 1, 0, 0, 0, 0} {
		if got := a.Uint32(); got != want {
			p.t.Fatalf("the answer begins with % x", b[:min(len(b), 24)])
		}
	}
	a.raw = a.Left()
	a.status = status(a.Uint32())
	a.Opaque(100)
	a.Uint32()
	return a
}

// sequence is the operation for a slot.
func (p *peer) sequence(slot, seq uint32, keep bool) op {
	return func(w *xdr.Writer) {
		w.Uint32(opSequence)
		w.Fixed(p.session)
		w.Uint32(seq)
		w.Uint32(slot)
		w.Uint32(3)
		w.Bool(keep)
	}
}

// do makes a call in the session.
func (p *peer) do(ops ...op) *answer { p.t.Helper(); return p.in(0, ops...) }

func (p *peer) in(slot uint32, ops ...op) *answer {
	p.t.Helper()
	p.seq[slot]++
	r := p.ask(slices.Concat([]op{p.sequence(slot, p.seq[slot], true)}, ops)...)
	r.want(opSequence, ok)
	r.Fixed(36)
	return r
}

// at returns the file handle of a path below the volume.
func (p *peer) at(path ...string) []byte {
	p.t.Helper()
	ops := []op{root, lookup("main")}
	for _, name := range path {
		ops = append(ops, lookup(name))
	}
	r := p.do(append(ops, getFH)...)
	r.want(24, ok)
	for range len(path) + 1 {
		r.want(15, ok)
	}
	return r.want(10, ok).Opaque(128)
}

// open opens a file of a directory, making it if it is not there.
func (p *peer) open(dir []byte, name, owner string) (id stateID, file []byte) {
	p.t.Helper()
	r := p.do(putFH(dir), openOp(name, owner, 3, createUnchecked), getFH)
	r.want(22, ok).want(18, ok)
	id = r.stateID()
	r.passChange()
	r.Uint32()
	readBitmap(&r.Reader)
	r.Uint32()
	return id, r.want(10, ok).Opaque(128)
}
