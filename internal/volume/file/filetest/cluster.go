// Package filetest is a whole cluster in memory for tests of the client side: names,
// attributes and leases by the masters' own rules (meta, master/leasing), and objects as
// the chunkservers would keep them. It knows nothing of replicas, sessions' liveness or
// masters that fail, and merges no layers. Everything is lost with it.
package filetest

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/delegation"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/master/wanted"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cluster is one volume in memory, shared by any number of Clients.
type Cluster struct {
	volume  wire.VolumeReply
	leases  *lease.Table
	leasing leasing.Tables
	wanted  wanted.Table

	delegations *delegation.Table

	mu      sync.Mutex
	tx      tx
	now     int64
	seq     uint64
	opens   metatest.Opens
	waits   waits
	clients []*Client
	objects map[ashlar.LayerID]*object
	// Reservation is how much a client may have closed and not written, in bytes.
	Reservation uint64
	full        bool

	delayedCut chan<- func() error // see DelayNextCut

	count         map[string]int // operations served, by type
	writes, syncs int
}

// Root is the inode of the volume's root directory.
const Root ashlar.Inode = 1<<52 | 1

var admin = ashlar.Cred{Checked: true}

// New returns an empty volume.
func New() *Cluster {
	c := &Cluster{
		leases: lease.New(1), opens: metatest.Opens{}, objects: map[ashlar.LayerID]*object{},
		Reservation: 64 << 20, count: map[string]int{},
		waits: waits{lock.NewQueue(), map[lock.WaitID]chan lock.Outcome{}},
	}
	c.delegations = delegation.New(clock.Real)
	c.leasing = leasing.Tables{Leases: c.leases, Opens: c.opens}
	meta.InitCluster(&c.tx, &meta.Cluster{ID: ashlar.ClusterID{1}, History: 1})
	key.StoreNumber(&c.tx, key.PoolName(namespace.DefaultPool), uint32(1))
	c.must(&wire.SetVolume{Name: "main", Policy: ashlar.Policy{
		ChunkSize: ashlar.ChunkSizeMin, StripeWidth: 4, StripeUnit: ashlar.ChunkSizeMin,
	}}, &c.volume)
	if c.volume.Root != Root {
		panic("filetest: the root has another number")
	}
	return c
}

// must does what an administrator does.
func (c *Cluster) must(body, reply wire.Message) {
	if err := c.Client().Do(context.Background(), admin, body, reply); err != nil {
		panic(err)
	}
}

// Volume describes the volume.
func (c *Cluster) Volume() wire.VolumeReply { return c.volume }

// SetQuota bounds the sizes of all files together, in bytes.
func (c *Cluster) SetQuota(bytes uint64) {
	c.must(&wire.SetQuota{Inode: Root, Set: wire.QuotaBytes, Bytes: bytes}, nil)
}

// Count returns how many operations of a type were served, such as "Commit"; by "DirEntry",
// how many names were listed.
func (c *Cluster) Count(name string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count[name]
}

// Open tells how many clients have an inode open.
func (c *Cluster) Open(ino ashlar.Inode) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.opens[ino])
}

// Exists tells whether an inode exists, named or not.
func (c *Cluster) Exists(ino ashlar.Inode) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.tx.Get(key.Inode(ino))
	return ok
}

// Inode returns the inode that a name in the root leads to, 0 if there is none.
func (c *Cluster) Inode(name string) ashlar.Inode {
	c.mu.Lock()
	defer c.mu.Unlock()
	var d namespace.Dentry
	if _, err := key.Load(&c.tx, key.Dentry(Root, name), &d); err != nil {
		panic(err)
	}
	return d.Inode
}

// Holder gives leases back. file.FS is one.
type Holder interface {
	Recall(ino ashlar.Inode, keep wire.LeaseMode) wire.HeldLease
	Returned(inos []ashlar.Inode)
	Moving(d wire.Moving)
}

// Client is one session of a Cluster. It serves as file.Meta and file.Data.
type Client struct {
	c      *Cluster
	faults atomic.Pointer[func(op string) error]
	// Synced, if set, is called when an object is synced and that not yet answered.
	Synced func()
	hang   atomic.Pointer[chan struct{}]
	copies atomic.Int64
	// shown is the session, 0 while one has expired and its holder not told.
	shown    atomic.Uint64
	expiring sync.Mutex // held meanwhile

	session ashlar.SessionID // guarded by Cluster.mu, as all below
	expired chan struct{}    // closed when it is
	holder  Holder
	heard   uint64 // of recalls
}

// Client opens a session.
func (c *Cluster) Client() *Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	cl := &Client{c: c}
	c.clients = append(c.clients, cl)
	cl.begin()
	cl.shown.Store(uint64(cl.session))
	return cl
}

// begin makes a session. Cluster.mu must be held.
func (cl *Client) begin() {
	s, _, err := session.Make(&cl.c.tx, cl.c.tick(), &session.Request{Name: "test", Incarnation: 1})
	if err != nil {
		panic(err)
	}
	cl.c.tx.Commit()
	cl.session, cl.heard, cl.expired = s.ID, 0, make(chan struct{})
}

// Attach makes h the holder of the session's leases. Without one it gets none.
func (cl *Client) Attach(h Holder) {
	cl.c.mu.Lock()
	defer cl.c.mu.Unlock()
	cl.holder = h
}

// Hang makes operations wait, as when no master answers, until the function
// that it returns is called or their context ends.
func (cl *Client) Hang() (resume func()) {
	ch := make(chan struct{})
	cl.hang.Store(&ch)
	return func() {
		cl.hang.Store(nil)
		close(ch)
	}
}

// Expire ends the session, as when it was fenced: its leases go, what holds them is
// told, and then there is another session.
func (cl *Client) Expire() { cl.ExpireWhile(func() {}) }

// ExpireWhile is Lose of a paused client: meanwhile runs before the client learns of the loss.
func (cl *Client) ExpireWhile(meanwhile func()) {
	cl.expiring.Lock()
	defer cl.expiring.Unlock()
	c := cl.c
	c.mu.Lock()
	cl.shown.Store(0)
	close(cl.expired)
	c.fence(cl.session)
	cl.begin()
	next, holder := cl.session, cl.holder
	c.mu.Unlock()
	meanwhile()
	if h, ok := holder.(interface{ SessionExpired() }); ok {
		h.SessionExpired()
	}
	cl.shown.Store(uint64(next))
}

// fence ends a session and releases what it holds. c.mu must be held.
func (c *Cluster) fence(id ashlar.SessionID) {
	if _, err := session.Expire(&c.tx, id, c.tick()); err != nil {
		panic(err)
	}
	if err := session.FenceDone(&c.tx, id); err != nil {
		panic(err)
	}
	c.tx.Commit()
	c.wanted.Left(id, 0)
	for ino := range c.opens {
		c.opens.Close(ino, id)
	}
	c.leases.End(id)
	c.release(id)
}

// SetFault has f asked before every data request ("read", "write", "sync") and operation; an
// error is returned in its place.
func (cl *Client) SetFault(f func(op string) error) { cl.faults.Store(&f) }

func (cl *Client) faulty(op string) error {
	if f := cl.faults.Load(); f != nil {
		return (*f)(op)
	}
	return nil
}

func (cl *Client) Session() ashlar.SessionID { return ashlar.SessionID(cl.shown.Load()) }

func (cl *Client) Cluster() (ashlar.ClusterID, ashlar.History) { return ashlar.ClusterID{1}, 1 }

// WaitSession returns the session, and a channel that is closed when it expires.
func (cl *Client) WaitSession(context.Context) (ashlar.SessionID, <-chan struct{}, error) {
	cl.expiring.Lock()
	defer cl.expiring.Unlock()
	return cl.session, cl.expired, nil
}

// LeaseLeft is how long the session surely holds.
func (cl *Client) LeaseLeft() time.Duration { return time.Minute }

func (cl *Client) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return cl.do(ctx, nil, cred, body, reply)
}

func (cl *Client) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	return cl.do(ctx, &in, cred, body, reply)
}

// do does an operation, in one session only if in is set.
func (cl *Client) do(ctx context.Context, in *ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if ch := cl.hang.Load(); ch != nil {
		select {
		case <-*ch:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	name := reflect.TypeOf(body).Elem().Name()
	if err := cl.faulty(name); err != nil {
		return err
	}
	c := cl.c
	c.mu.Lock()
	o := &wire.Operation{Session: cl.session, Cred: cred, Body: body, Leases: cl.holder != nil}
	if a := masterconn.ActingIn(ctx); a != nil && wire.AllowedOnBehalf(body) {
		in, o.For = &a.Gateway, a.OnBehalf
	}
	if in != nil && (*in == 0 || *in != cl.Session()) {
		c.mu.Unlock()
		return e(ashlar.NoSession, name)
	}
	c.count[name]++
	c.mu.Unlock()
	r, err := c.operation(ctx, o)
	if in == nil && errors.Is(err, ashlar.NoSession) { // masterconn repeats a refused operation in the next session
		if next, _, _ := cl.WaitSession(ctx); next != o.Session {
			return cl.do(ctx, nil, cred, body, reply)
		}
	}
	if list, ok := r.(*wire.ReaddirReply); ok {
		c.mu.Lock()
		c.count["DirEntry"] += len(list.Entries)
		c.mu.Unlock()
	}
	if err == nil && reply != nil {
		reflect.ValueOf(reply).Elem().Set(reflect.ValueOf(r).Elem())
	}
	return err
}

func e(kind ashlar.Kind, what string) error { return ashlar.E("fake", kind, what, nil) }
