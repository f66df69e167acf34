package service

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const disk1 = "iqn.2026-01.com.example:disk1"

// world is a fake cluster in which only the configuration records are real.
type world struct {
	documenttest.Memory
	incarnations atomic.Uint64
	masters      masters
	limited      atomic.Bool  // the images have limits
	throttled    atomic.Int64 // bytes that were counted against them
	backlog      atomic.Int64 // the time.Duration by which they delay a command
	rechecks     atomic.Int64 // calls of Image.Backlog

	mu     sync.Mutex
	images map[string]*scsitest.Memory
	owned  map[*scsitest.Memory]chan struct{} // closed when it is given up
	// members are those that were started last, by name.
	members    map[string]*member
	stable     time.Duration
	othersLock chan struct{} // of Others
	hold       time.Duration
	back       time.Duration
	wildcard   bool // the gateways listen on all addresses
	other      int  // how many images were not opened, because another had the name
}

func newWorld() *world {
	return &world{
		masters: masters{shared: map[string]int{}, wake: make(chan struct{})},
		images:  map[string]*scsitest.Memory{}, owned: map[*scsitest.Memory]chan struct{}{}, members: map[string]*member{}, othersLock: make(chan struct{}, 1),
	}
}

// member is a gateway's session with a world.
type member struct {
	*world
	client      *rpc.Client
	gateway     atomic.Pointer[Gateway]
	incarnation atomic.Uint64
	fenced      atomic.Bool
	cut         atomic.Bool // from other gateways
	blind       atomic.Bool // to what images there are
	// written, if set, is called when a write was done, whose answer is lost then.
	written atomic.Pointer[func()]
	// answered, if set, is called when another gateway has answered a command.
	answered       atomic.Pointer[func()]
	sharing        atomic.Pointer[func()] // called before the next shared lock is acquired
	expired        chan struct{}
	delegatedReads atomic.Int64 // reads
	far            atomic.Bool  // from what it reads so

	mu  sync.Mutex
	has []*opened
}

func (m *member) Cluster() ashlar.ClusterID { return ashlar.ClusterID{1} }
func (m *member) LeaseValid() bool          { return !m.fenced.Load() }

func (m *member) Incarnation() uint64 { return m.incarnation.Load() }

func (m *member) Own(ctx context.Context, _ string) (<-chan struct{}, func(), error) {
	if m.fenced.Load() {
		<-ctx.Done()
		return nil, nil, ctx.Err()
	}
	m.incarnation.Store(m.incarnations.Add(1))
	return m.expired, func() {}, nil
}

// fence ends the session of a gateway, as the masters do.
func (m *member) fence() {
	m.fenced.Store(true)
	close(m.expired)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.has {
		o.Close(context.Background())
	}
}

func (m *member) Others(ctx context.Context, _ string) ([]string, func(), error) {
	select {
	case m.othersLock <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	m.world.mu.Lock()
	defer m.world.mu.Unlock()
	var out []string
	for name, o := range m.members {
		if o != m && !o.fenced.Load() {
			out = append(out, name)
		}
	}
	return out, func() { <-m.othersLock }, nil
}

func (m *member) PutIn(ctx context.Context, incarnation uint64, docs ...ashlar.Document) error {
	if m.fenced.Load() || m.incarnation.Load() != incarnation {
		return ashlar.E("put", ashlar.NoSession, "", nil)
	}
	return m.PutDocuments(ctx, docs...)
}

func (m *member) Ask(ctx context.Context, addr string, q, reply wire.Message) error {
	if m.cut.Load() {
		return ashlar.E("ask", ashlar.Unreachable, addr, rpc.ErrNotSent)
	}
	err := m.client.Call(ctx, addr, q, reply)
	if _, ok := q.(*wire.Forward); ok && err == nil {
		if f := m.answered.Swap(nil); f != nil {
			(*f)()
		}
	}
	return err
}

func (m *member) Describe(_ context.Context, source string) (About, error) {
	if m.blind.Load() {
		return About{}, ashlar.E("describe", ashlar.Unreachable, source, nil)
	}
	m.world.mu.Lock()
	defer m.world.mu.Unlock()
	d := m.images[source]
	if d == nil {
		return About{}, ashlar.E("open image", ashlar.NotExist, source, nil)
	}
	return About{fmt.Sprintf("%p", d), d.Size(), d.BlockSize()}, nil
}

func (m *member) Open(ctx context.Context, source, uuid string, _ bool) (Image, error) {
	for {
		m.world.mu.Lock()
		d := m.images[source]
		if d == nil {
			m.world.mu.Unlock()
			return nil, ashlar.E("open image", ashlar.NotExist, source, nil)
		}
		if fmt.Sprintf("%p", d) != uuid {
			m.other++
			m.world.mu.Unlock()
			return nil, ashlar.E("open image", ashlar.Busy, source, nil)
		}
		given := m.owned[d]
		if given == nil {
			m.owned[d] = make(chan struct{})
			m.world.mu.Unlock()
			o := &opened{Memory: d, m: m}
			m.mu.Lock()
			m.has = append(m.has, o)
			m.mu.Unlock()
			return o, nil
		}
		m.world.mu.Unlock()
		select {
		case <-given:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (m *member) OpenDelegated(_ context.Context, source, uuid string) (Image, error) {
	m.world.mu.Lock()
	defer m.world.mu.Unlock()
	d := m.images[source]
	if d == nil || fmt.Sprintf("%p", d) != uuid || m.fenced.Load() {
		return nil, ashlar.E("open image", ashlar.NotExist, source, nil)
	}
	return &delegatedReader{Memory: d, m: m}, nil
}

// delegatedReader is an image that a member reads under a delegation.
type delegatedReader struct {
	unlimited
	*scsitest.Memory
	m      *member
	closed atomic.Bool
}

func (b *delegatedReader) Object() uint64 { return object(b.Memory) }

func (b *delegatedReader) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if b.closed.Load() {
		return errGone
	}
	b.m.delegatedReads.Add(1)
	if b.m.far.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return b.Memory.ReadAt(ctx, p, off)
}

func (b *delegatedReader) Close(context.Context) error {
	b.closed.Store(true)
	return nil
}

// object is any number that only one image has.
func object(d *scsitest.Memory) uint64 { return uint64(reflect.ValueOf(d).Pointer()) }

func (o *opened) Object() uint64 { return object(o.Memory) }

type unlimited struct{}

func (unlimited) Throttle(int) time.Duration { return 0 }
func (unlimited) Backlog() time.Duration     { return 0 }
func (unlimited) Limited() bool              { return false }

type opened struct {
	unlimited
	*scsitest.Memory
	m      *member
	using  sync.RWMutex // nothing is written any more when it is closed
	closed atomic.Bool
}

var errGone = ashlar.E("image", ashlar.Canceled, "", errors.New("it was closed"))

func (o *opened) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if o.closed.Load() {
		return errGone
	}
	return o.Memory.ReadAt(ctx, p, off)
}

func (o *opened) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	o.using.RLock()
	defer o.using.RUnlock()
	if o.closed.Load() {
		return errGone
	}
	err := o.Memory.WriteAt(ctx, p, off, sync)
	if f := o.m.written.Swap(nil); f != nil {
		(*f)()
		return errGone
	}
	return err
}

func (o *opened) Close(context.Context) error {
	o.using.Lock()
	defer o.using.Unlock()
	if o.closed.Swap(true) {
		return nil
	}
	w := o.m.world
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.owned[o.Memory])
	delete(w.owned, o.Memory)
	return nil
}

func (w *world) image(name string, size uint64) *scsitest.Memory {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.images[name] = scsitest.New(size, 512)
	return w.images[name]
}

func (w *world) store(t testing.TB) *admin.TargetStore {
	t.Helper()
	s, err := admin.NewTargetStore(w, []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (w *world) change(t testing.TB, edit func(*admin.Targets) error) {
	t.Helper()
	if err := w.store(t).Change(t.Context(), edit); err != nil {
		t.Fatal(err)
	}
}

// start runs a gateway at a free port.
func (w *world) start(t testing.TB, name string) (*Gateway, *member, string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	id := rpc.Identity{Cluster: ashlar.ClusterID{1}, Role: wire.RoleNode, Name: name, Incarnation: 1, Secret: []byte("secret")}
	node := rpc.NewServer(id, rpc.ServerOptions{})
	m := &member{world: w, client: rpc.NewClient(id, rpc.ClientOptions{}), expired: make(chan struct{})}
	w.mu.Lock()
	w.members[name] = m
	w.mu.Unlock()
	g := &m.gateway
	Handle(node, g.Load)
	served := make(chan error, 1)
	go func() { served <- node.Serve(ln) }()
	addr := sockettest.Addr(t)
	portal := addr
	if w.wildcard {
		portal = addr[strings.LastIndex(addr, ":"):]
	}
	g.Store(Start(Config{
		Name: name, Addr: ln.Addr().String(), Portals: []string{portal}, Cluster: m, Store: w.store(t), Logger: slog.New(slog.DiscardHandler), stable: w.stable, hold: w.hold, back: w.back,
	}))
	t.Cleanup(func() {
		if err := g.Load().Stop(context.Background()); err != nil {
			t.Error(err)
		}
		node.Close()
		<-served
		m.client.Close()
	})
	return g.Load(), m, addr
}

// poll waits until something is so.
func poll(t testing.TB, what string, so func() bool) {
	t.Helper()
	end := time.Now().Add(time.Minute)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !so() {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
		<-tick.C
	}
}

// login logs in as soon as that is possible.
func login(t testing.TB, addr string, o iscsitest.Options) *iscsitest.Conn {
	t.Helper()
	var c *iscsitest.Conn
	poll(t, "login to "+o.Target+" at "+addr, func() (ok bool) {
		var err error
		c, err = iscsitest.Dial(t.Context(), addr, o)
		return err == nil
	})
	t.Cleanup(func() { c.Close() })
	return c
}

// do runs a command until there is no unit attention.
func do(t testing.TB, c *iscsitest.Conn, lun byte, in int, out []byte, cdb ...byte) *iscsitest.Result {
	t.Helper()
	for {
		r, err := c.Do(&iscsitest.Command{LUN: [8]byte{1: lun}, CDB: cdb, In: in, Out: out})
		if err != nil {
			t.Fatal(err)
		}
		if r.Status != 2 || len(r.Sense) < 3 || r.Sense[2]&0xf != 6 {
			return r
		}
	}
}

func luns(t *testing.T, c *iscsitest.Conn) string {
	r := do(t, c, 0, 256, nil, 0xa0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0)
	var b strings.Builder
	for i := 8; i < len(r.In); i += 8 {
		b.WriteByte('0' + r.In[i+1])
	}
	return b.String()
}

func addTarget(luns ...admin.LUN) func(*admin.Targets) error {
	return func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: disk1, ACL: admin.ACL{Addresses: []string{"ALL"}}, LUNs: luns})
		return err
	}
}

func edit(f func(*admin.Target) error) func(*admin.Targets) error {
	return func(all *admin.Targets) error { return f(all.List[0]) }
}

func TestWhatIsConfiguredIsServedAndChangesWhileItIs(t *testing.T) {
	t.Parallel()
	w := newWorld()
	d := w.image("default/a", 1<<20)
	w.image("default/b", 2<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	_, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	block := bytes.Repeat([]byte{7}, 512)
	if r := do(t, c, 1, 0, block, 0x2a, 0, 0, 0, 0, 3, 0, 0, 1, 0); r.Status != 0 {
		t.Fatalf("write: %+v", r)
	}
	got := make([]byte, 512)
	if err := d.ReadAt(t.Context(), got, 3*512); err != nil || !bytes.Equal(got, block) {
		t.Errorf("the image has %v, %v", got[:4], err)
	}
	w.change(t, edit(func(x *admin.Target) error { return x.AddLUN(admin.LUN{Number: 2, Source: "default/b"}) }))
	poll(t, "a second unit", func() bool { return luns(t, c) == "012" })
	d.Resize(4 << 20)
	if r := do(t, c, 1, 8, nil, 0x25, 0, 0, 0, 0, 0, 0, 0, 0, 0); binary.BigEndian.Uint32(r.In) != 4<<20/512-1 {
		t.Errorf("after it grew: %x", r.In)
	}
	w.change(t, edit(func(x *admin.Target) error {
		x.LUN(1).Vendor, x.LUN(1).NAA = "ACME", "5000000000acaced"
		return x.RemoveLUN(2)
	}))
	poll(t, "one unit, changed", func() bool {
		return luns(t, c) == "01" && string(do(t, c, 1, 96, nil, 0x12, 0, 0, 0, 96, 0).In[8:12]) == "ACME"
	})
	if r := do(t, c, 1, 96, nil, 0x12, 1, 0x83, 0, 96, 0); !bytes.Contains(r.In, []byte{8, 0x50, 0, 0, 0, 0, 0xac, 0xac, 0xed}) {
		t.Errorf("it does not have the identity it was given: %x", r.In)
	}
	poll(t, "only the remaining image has an owner", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.owned[w.images["default/b"]] == nil && w.owned[d] != nil
	})
	w.change(t, func(all *admin.Targets) error { all.Remove(all.List[0]); return nil })
	poll(t, "the session ends with its target", func() bool { _, err := c.Ping(nil); return err != nil })
}

// An image that gets another name is the same unit, and nobody is told of it.
func TestAMediumIsChangedUnderItsInitiators(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.image("default/b", 2<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a", Removable: true}))
	var conns []*iscsitest.Conn
	var gateways []*Gateway
	var members []*member
	for _, name := range []string{"n1", "n2"} {
		g, m, addr := w.start(t, name)
		gateways, members = append(gateways, g), append(members, m)
		conns = append(conns, login(t, addr, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:" + name}))
	}
	// It is on the way while an initiator locks the drive: every gateway follows.
	if r := do(t, conns[0], 1, 0, nil, 0x1e, 0, 0, 0, 1, 0); r.Status != 0 {
		t.Fatalf("prevent removal: %+v", r)
	}
	has := func(c *iscsitest.Conn, size uint32) func() bool {
		return func() bool {
			r := do(t, c, 1, 8, nil, 0x25, 0, 0, 0, 0, 0, 0, 0, 0, 0)
			if r.Status != 0 && len(r.Sense) > 12 && r.Sense[12] == 0x25 {
				t.Fatal("the logical unit is gone")
			}
			return r.Status == 0 && binary.BigEndian.Uint32(r.In) == size/512-1
		}
	}
	load := func(source string) {
		w.change(t, edit(func(x *admin.Target) error { x.LUN(1).Source = source; return nil }))
	}
	load("default/b")
	for _, c := range conns {
		poll(t, "the other medium", has(c, 2<<20))
	}
	// The masters do not answer for a moment: the unit stays as it was until they do.
	members[0].blind.Store(true)
	load("default/a")
	all, err := w.store(t).Read(t.Context())
	if err == nil {
		err = gateways[0].now.Load().await(t.Context(), all.Changes())
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := luns(t, conns[0]); got != "01" {
		t.Errorf("meanwhile there are the logical units %s", got)
	}
	members[0].blind.Store(false)
	for _, c := range conns {
		poll(t, "the medium of before", has(c, 1<<20))
	}
}

func TestARenamedImageStaysInUse(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	_, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	do(t, c, 1, 0, nil, 0, 0, 0, 0, 0, 0)
	w.mu.Lock()
	w.images["default/b"] = w.images["default/a"]
	delete(w.images, "default/a")
	w.mu.Unlock()
	w.change(t, edit(func(x *admin.Target) error { x.LUN(1).Source = "default/b"; return nil }))
	w.change(t, edit(func(x *admin.Target) error { return x.AddLUN(admin.LUN{Number: 2, Removable: true}) }))
	poll(t, "the change is served", func() bool { return luns(t, c) == "012" })
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.owned[w.images["default/b"]] == nil {
		t.Errorf("it is not open: %v", w.owned)
	}
}

// An image that gets another name while a gateway waits for it is behind its unit still,
// and not the one that has the old name by then.
func TestAUnitHasItsImageThoughAnotherHasTheName(t *testing.T) {
	t.Parallel()
	w := newWorld()
	d, given := w.image("default/a", 1<<20), make(chan struct{})
	w.owned[d] = given
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	_, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	other := w.image("default/a", 1<<20)
	w.mu.Lock()
	w.images["default/b"] = d
	delete(w.owned, d)
	close(given)
	w.mu.Unlock()
	poll(t, "what has the name is tried", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.other > 0 || w.owned[other] != nil
	})
	w.change(t, edit(func(x *admin.Target) error { x.LUN(1).Source = "default/b"; return nil }))
	block, got := bytes.Repeat([]byte{7}, 512), make([]byte, 512)
	if r := do(t, c, 1, 0, block, 0x2a, 0, 0, 0, 0, 3, 0, 0, 1, 0); r.Status != 0 {
		t.Fatalf("write: %+v", r)
	}
	if err := d.ReadAt(t.Context(), got, 3*512); err != nil || !bytes.Equal(got, block) {
		t.Errorf("the image has %v, %v", got[:4], err)
	}
}

func TestDiscoveryShowsWhatAnInitiatorMayUse(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: disk1, ACL: admin.ACL{Addresses: []string{"127.0.0.0/8"}, Initiators: []string{"iqn.2026-01.me"}}})
		_, err2 := all.Add(admin.Target{Name: disk1 + "b", ACL: admin.ACL{Addresses: []string{"10.0.0.0/8"}}})
		return errors.Join(err, err2)
	})
	_, _, addr := w.start(t, "n1")
	for who, want := range map[string]string{"iqn.2026-01.me": "TargetName=" + disk1 + " TargetAddress=" + addr + ",1 ", "iqn.2026-01.other": ""} {
		c := login(t, addr, iscsitest.Options{Initiator: who})
		pairs, err := c.Text(pdu.AppendText(nil, "SendTargets", "All"))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, p := range pairs {
			got += p.Key + "=" + p.Value + " "
		}
		if got != want {
			t.Errorf("%s sees %q, want %q", who, got, want)
		}
	}
	var refused *iscsitest.LoginError
	if _, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{Initiator: "iqn.2026-01.other", Target: disk1}); !errors.As(err, &refused) {
		t.Errorf("another initiator: %v", err)
	}
}

func TestAccountsAreAskedForAndProven(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, func(all *admin.Targets) error {
		if err := addTarget()(all); err != nil {
			return err
		}
		return errors.Join(all.AddAccount("in", []byte("secret of one"), false), all.AddAccount("out", []byte("another's"), false),
			all.Bind(all.List[0], "in", false), all.Bind(all.List[0], "out", true))
	})
	_, _, addr := w.start(t, "n1")
	login(t, addr, iscsitest.Options{Target: disk1, User: "in", Secret: "secret of one", ProveUser: "out", ProveSecret: "another's"})
	var refused *iscsitest.LoginError
	if _, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{Target: disk1, User: "in", Secret: "wrong"}); !errors.As(err, &refused) || refused.Status != pdu.AuthFailure {
		t.Errorf("with a wrong secret: %v", err)
	}
}

// RFC 7143 §13: what a target is set to offer holds from the next login on.
func TestSettingsHoldFromTheNextLoginOn(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, addTarget())
	_, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	if c.Keys["ImmediateData"] != "Yes" || c.Keys["MaxRecvDataSegmentLength"] != "262144" {
		t.Errorf("without settings: %v", c.Keys)
	}
	w.change(t, edit(func(x *admin.Target) error {
		x.Settings = map[string]string{"ImmediateData": "No", "MaxRecvDataSegmentLength": "8192"}
		return nil
	}))
	poll(t, "the next login is answered otherwise", func() bool {
		n := login(t, addr, iscsitest.Options{Target: disk1, ISID: [6]byte{1}})
		return n.Keys["ImmediateData"] == "No" && n.Keys["MaxRecvDataSegmentLength"] == "8192"
	})
	if _, err := c.Ping(nil); err != nil {
		t.Errorf("who was there before: %v", err)
	}
}

func TestALUNMayBeForOneInitiatorOnly(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.image("default/b", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}, admin.LUN{Number: 2, Source: "default/b"}))
	_, _, addr := w.start(t, "n1")
	me, other := iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.me"}, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.other"}
	c := login(t, addr, me)
	if got := luns(t, c); got != "012" {
		t.Errorf("it sees %s", got)
	}
	w.change(t, edit(func(x *admin.Target) error { x.LUN(2).ACL.Initiators = []string{me.Initiator}; return nil }))
	poll(t, "it has to log in again", func() bool { _, err := c.Ping(nil); return err != nil })
	if got := luns(t, login(t, addr, me)) + " " + luns(t, login(t, addr, other)); got != "012 01" {
		t.Errorf("they see %s", got)
	}
}

// I-6 and I-7: a gateway whose lease is over is heard of no more, and another goes
// on with what it had to remember.
func TestAnotherGatewayTakesTheImagesOfAFailedOne(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	_, m1, addr1 := w.start(t, "n1")
	me := iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.me"}
	c := login(t, addr1, me)
	key := make([]byte, 24)
	key[15] = 42 // SERVICE ACTION RESERVATION KEY
	if r := do(t, c, 1, 0, key, 0x5f, 0, 0, 0, 0, 0, 0, 0, 24, 0); r.Status != 0 {
		t.Fatalf("register: %+v", r)
	}
	wwid := do(t, c, 1, 255, nil, 0x12, 1, 0x83, 0, 255, 0).In[8:16]
	_, _, addr2 := w.start(t, "n2")
	login(t, addr2, me)
	m1.fence()
	poll(t, "its connections are closed", func() bool { _, err := c.Ping(nil); return err != nil })
	c = login(t, addr2, me)
	r := do(t, c, 1, 255, nil, 0x5e, 0, 0, 0, 0, 0, 0, 0, 255, 0)
	if len(r.In) < 16 || r.In[15] != 42 {
		t.Errorf("keys that are registered: %x", r.In)
	}
	if got := do(t, c, 1, 255, nil, 0x12, 1, 0x83, 0, 255, 0).In[8:16]; !bytes.Equal(got, wwid) || got[0]>>4 != 3 {
		t.Errorf("it was %x and is %x", wwid, got)
	}
}

func TestAnImageThatIsMadeLaterIsServedThen(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/late"}))
	_, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	if got := luns(t, c); got != "0" {
		t.Errorf("there is %s", got)
	}
	w.image("default/late", 1<<20)
	poll(t, "the unit", func() bool { return luns(t, c) == "01" })
}

// A logical unit has two LUNs, peripheral and flat, and one limit.
func TestLimitsHoldForAllAndForEachAndChangeAtOnce(t *testing.T) {
	l := admin.LUN{Number: 1, Limits: admin.IOLimits{IOPS: 100, BurstMS: 100}, PerInitiator: admin.IOLimits{Bandwidth: 1 << 20, BurstMS: 1000}}
	x := &target{Target: &admin.Target{LUNs: []admin.LUN{l, {Number: 2}}}}
	x.images.Store(new(map[int]*image))
	x.limit(nil)
	lun := [8]byte{1: 1}
	var wait time.Duration
	for range 21 {
		wait = x.take("a", lun, 512)
	}
	if wait < 50*time.Millisecond || wait > 200*time.Millisecond {
		t.Errorf("after 20 commands at 100 a second the next waits %v", wait)
	}
	if d := x.take("b", [8]byte{0x40, 1}, 512); d < 50*time.Millisecond { // SAM-5 §4.7.7.3
		t.Errorf("the same unit by its other LUN waits %v", d)
	}
	if d := x.take("b", [8]byte{1: 2}, 1<<30); d != 0 {
		t.Errorf("a unit without limits waits %v", d)
	}
	was := *x.Target
	x.Target = &admin.Target{LUNs: []admin.LUN{{Number: 1, PerInitiator: l.PerInitiator}}}
	x.limit(&was)
	x.take("a", lun, 8<<20)
	if d := x.take("a", lun, 512); d < 6*time.Second {
		t.Errorf("after 8 MiB at 1 MiB a second the same initiator waits %v", d)
	}
	if d := x.take("b", lun, 512); d != 0 {
		t.Errorf("and another one %v", d)
	}
}
