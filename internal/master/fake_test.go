package master

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fakeServer is a chunkserver as the masters see it: it registers, renews,
// watches and answers, and keeps no data.
type fakeServer struct {
	t       testing.TB
	name    string
	addr    string
	inc     ashlar.Incarnation
	server  *rpc.Server
	client  *rpc.Client
	leader  *masterconn.Leader
	reg     wire.RegisterReply
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	disks   []wire.DiskInfo
	ahead   time.Duration // its time of day
	dataDir uint64        // beside its data directory, of 1 TiB
	deaf    atomic.Bool   // it gets no answer from other members
	renewed atomic.Int64  // how many renewals succeeded
	toCopy  uint64        // bytes that each of its syncing replicas still needs

	groupBytes uint64 // unless 0, the size that it reports for each group
	copied     uint64 // bytes that it has sent to them
	autoAck    bool   // acknowledge fences and catch-ups at once

	mu       sync.Mutex
	groups   map[ashlar.PGID]ashlar.Group
	watched  wire.WatchReply
	cuts     []wire.Cut
	deleted  []wire.DeleteLayers
	merged   []wire.Merge
	yields   []wire.Yield
	lost     bool
	silent   bool                      // it does not respond to wire.Yield
	givenUp  int                       // how many of those requests timed out
	optional map[wire.Kind]rpc.Handler // see handle
}

func (c *cluster) fakeServer(name string, inc ashlar.Incarnation, disks ...byte) *fakeServer {
	c.t.Helper()
	return c.fakeServerAt(name, c.net.Addr(), inc, disks...)
}

// fakeServerAt is fakeServer where an earlier incarnation listened.
func (c *cluster) fakeServerAt(name, addr string, inc ashlar.Incarnation, disks ...byte) *fakeServer {
	c.t.Helper()
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: name, Incarnation: inc, Secret: testSecret}
	f := &fakeServer{
		t: c.t, name: name, addr: addr, inc: inc, autoAck: true, dataDir: 1 << 39,
		server: rpc.NewServer(id, rpc.ServerOptions{}), client: rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial}),
		groups: map[ashlar.PGID]ashlar.Group{}, optional: map[wire.Kind]rpc.Handler{},
	}
	f.leader = masterconn.NewLeader(f.client, c.addrs(), clock.Real, testLogger(name))
	for _, d := range disks {
		f.disks = append(f.disks, wire.DiskInfo{UUID: wire.UUID{d}, Path: cmp.Or(c.paths[d], fmt.Sprint("/disk", d)), Total: 100 << 30, Free: 90 << 30, Owner: uint64(inc)})
	}
	f.serve(&c.net)
	ctx := c.ctx()
	req := &wire.Register{Name: name, UUID: wire.UUID{name[0], name[1]}, Addr: f.addr, Rack: c.racks[name], Incarnation: inc, Process: inc, Disks: f.disks}
	if err := f.leader.Call(ctx, req, &f.reg); err != nil {
		c.t.Fatalf("register %s: %v", name, err)
	}
	f.learn(&f.reg.Watch)
	run, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	f.wg.Go(func() { f.renew(run) })
	f.wg.Go(func() { f.watch(run) })
	c.t.Cleanup(f.stop)
	return f
}

func (f *fakeServer) serve(s sockets) {
	f.handle((&wire.Cut{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		f.snapshot(func() { f.cuts = append(f.cuts, *r.Msg.(*wire.Cut)) })
		return &wire.Empty{}, nil
	})
	f.server.Handle((&wire.DeleteLayers{}).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		var h rpc.Handler
		f.snapshot(func() { f.deleted, h = append(f.deleted, *r.Msg.(*wire.DeleteLayers)), f.optional[r.Msg.Kind()] })
		if h != nil {
			return h(ctx, r)
		}
		return &wire.Empty{}, nil
	})
	f.server.Handle((&wire.Merge{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		f.snapshot(func() { f.merged = append(f.merged, *r.Msg.(*wire.Merge)) })
		return &wire.MergeReply{Done: true}, nil
	})
	f.server.Handle((&wire.Yield{}).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		silent := false
		f.snapshot(func() {
			f.yields = append(f.yields, *r.Msg.(*wire.Yield))
			silent = f.silent
		})
		if silent {
			began := time.Now()
			<-ctx.Done()
			if time.Since(began) > leader.CallTimeout/2 { // otherwise the caller lost its leadership
				f.snapshot(func() { f.givenUp++ })
			}
		}
		return &wire.Empty{}, ctx.Err()
	})
	f.handle((&wire.MeasureLayer{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
		return &wire.LayerSize{}, nil // an empty layer is merged upwards
	})
	f.serveSeals()
	f.serveFootprints(func(wire.DeletedLayer) wire.Footprint { return wire.Footprint{Bytes: 10 << 30, Files: 1} })
	for _, m := range []wire.Message{&wire.Cut{}, &wire.MeasureLayer{}, &wire.MergeDown{}, &wire.GetDiskPositions{}, &wire.OpenDisk{}, &wire.CheckReplica{}, &wire.SalvageLayers{}, &wire.ListColdLayers{}, &wire.MeasureFootprints{}, &wire.SnapshotBegin{}, &wire.SnapshotData{}, &wire.SnapshotEnd{}, &wire.ListTargetSessions{}, &wire.GetEncryption{}} {
		f.server.Handle(m.Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			var h rpc.Handler
			f.snapshot(func() { h = f.optional[m.Kind()] })
			if h == nil {
				return nil, ashlar.Unsupported
			}
			return h(ctx, r)
		})
	}
	ln, err := s.Listen(f.addr)
	if err != nil {
		f.t.Fatal(err)
	}
	f.wg.Go(func() { _ = f.server.Serve(ln) })
}

// handle sets the handler of wire.Cut, or of a request that is unsupported by default. Unlike
// rpc.Server.Handle, it may be called while the server runs.
func (f *fakeServer) handle(k wire.Kind, h rpc.Handler) {
	f.snapshot(func() { f.optional[k] = h })
}

func (f *fakeServer) renew(ctx context.Context) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		m := &wire.ServerRenew{Session: f.reg.Session, Incarnation: f.inc, Wall: clock.Real.Wall()}
		f.snapshot(func() {
			m.Disks, m.Wall = slices.Clone(f.disks), m.Wall+int64(f.ahead)
			m.Total, m.Free, m.Synced = 1<<40, f.dataDir, f.copied
			for _, g := range f.groups {
				if f.groupBytes > 0 && len(m.Sizes) < wire.SizesMax {
					m.Sizes = append(m.Sizes, wire.GroupSize{Group: g.ID, Bytes: f.groupBytes})
				}
				for _, x := range g.Members {
					if f.toCopy > 0 && x.State == ashlar.Syncing && x.Node != f.reg.Node {
						f.copied += 1 << 20
						m.Progress = append(m.Progress, wire.SyncProgress{Group: g.ID, Disk: x.Disk, Left: f.toCopy})
					}
					if f.deaf.Load() && x.Node != f.reg.Node {
						m.Silent = append(m.Silent, wire.Silence{Group: g.ID, Disk: x.Disk, Ms: 5000})
					}
				}
			}
		})
		err := f.leader.Call(ctx, m, &wire.ServerRenewReply{})
		if err == nil {
			f.renewed.Add(1)
		}
		if ashlar.KindOf(err) == ashlar.NoSession {
			f.mu.Lock()
			f.lost = true
			f.mu.Unlock()
			return
		}
	}
}

func (f *fakeServer) watch(ctx context.Context) {
	rev := f.reg.Watch.Revision
	for ctx.Err() == nil {
		var w wire.WatchReply
		if err := f.leader.Call(ctx, &wire.Watch{Session: f.reg.Session, Revision: rev}, &w); err != nil {
			if ashlar.KindOf(err) == ashlar.NoSession {
				return
			}
			continue
		}
		rev = w.Revision
		f.learn(&w)
		var autoAck bool
		if f.snapshot(func() { autoAck = f.autoAck }); autoAck {
			f.ack(ctx)
		}
	}
}

func (f *fakeServer) learn(w *wire.WatchReply) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watched = *w
	f.groups = map[ashlar.PGID]ashlar.Group{}
	for _, g := range w.Groups {
		f.groups[g.ID] = g
	}
}

// ack acknowledges every fence, and says of each syncing member that it has
// everything.
func (f *fakeServer) ack(ctx context.Context) {
	f.mu.Lock()
	groups, fences := f.groups, f.watched.Fences
	f.mu.Unlock()
	for _, fence := range fences {
		_ = f.leader.Call(ctx, &wire.Fenced{Session: f.reg.Session, Revision: fence.Revision}, nil)
	}
	for _, g := range groups {
		if p := g.Primary(); p < 0 || g.Members[p].Node != f.reg.Node {
			continue
		}
		for _, m := range g.Members {
			if f.deaf.Load() {
				if m.State == ashlar.InSync && m.Node != f.reg.Node {
					_ = f.leader.Call(ctx, &wire.ReportMember{Session: f.reg.Session, Group: g.ID, Epoch: g.Epoch, Disk: m.Disk, Reason: "no answer"}, nil)
				}
				continue
			}
			if m.State == ashlar.Syncing && m.Incarnation != 0 {
				_ = f.leader.Call(ctx, &wire.ReportSynced{Session: f.reg.Session, Group: g.ID, Epoch: g.Epoch, Disk: m.Disk}, nil)
				break
			}
		}
	}
}

func (f *fakeServer) snapshot(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// stop ends the process, as a crash would.
func (f *fakeServer) stop() {
	f.cancel()
	f.server.Close()
	f.client.Close()
	f.wg.Wait()
}

// status asks the leader.
func (c *cluster) status() *wire.Status {
	c.t.Helper()
	l := masterconn.NewLeader(c.observer, c.addrs(), clock.Real, testLogger("status"))
	var r wire.StatusReply
	if err := l.Call(c.ctx(), &wire.GetStatusPage{Limit: wire.StatusPageMax}, &r); err != nil {
		c.t.Fatal(err)
	}
	s, err := r.Get()
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}
