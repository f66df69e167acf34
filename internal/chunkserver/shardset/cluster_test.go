package shardset

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	testSet  wire.ShardSetID = 0x51
	testPool uint32          = 2
)

var (
	code21 = wire.Code{Data: 2, Parity: 1}
	code42 = wire.Code{Data: 4, Parity: 2}
)

// cluster has one shard set and a leader whose map the test changes. Each node has one disk. Node p starts as the
// member of position p. Two further nodes are spare.
type cluster struct {
	t       testing.TB
	clock   *jumpingClock
	nodes   []*testNode
	nonce   uint64
	paused  atomic.Bool  // the repair
	fetched atomic.Int64 // bytes of shards over the network
	spent   atomic.Int64 // of the repair budget

	mu         sync.Mutex
	tierMap    wire.TierMap
	leaderDown bool
	holdings   map[ashlar.DiskID][]wire.Holding
}

// jumpingClock skips time, because a day of reports would take too long.
type jumpingClock struct {
	clock.Clock
	skipped atomic.Int64
}

func (c *jumpingClock) Now() clock.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

type testNode struct {
	*Node
	id         ashlar.DiskID
	mem        *vfs.Mem
	inject     atomic.Pointer[errfs.Injector]
	down, mute atomic.Bool // requests fail, or get no reply
	garble     atomic.Bool // replies are damaged in transit
	stop       func()
}

// run runs a test in a new cluster.
func run(t *testing.T, code wire.Code, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, clock: &jumpingClock{Clock: clocktest.Bubble}, holdings: map[ashlar.DiskID][]wire.Holding{}}
		set := wire.ShardSet{ID: testSet, Pool: testPool, Code: code, Epoch: 1, Weight: 1}
		for i := range code.Shards() + 2 {
			n := &testNode{id: ashlar.DiskID(i + 1), mem: vfs.NewMem()}
			must(t, vfs.MakeDir(n.mem, "/d"))
			c.nodes = append(c.nodes, n)
			c.tierMap.Disks = append(c.tierMap.Disks, wire.DiskAddr{Disk: n.id, Addr: fmt.Sprint(i)})
			if i < code.Shards() {
				set.Holders = append(set.Holders, wire.ShardHolder{Disk: n.id, Position: uint8(i), Role: wire.HolderComplete})
			}
		}
		c.tierMap.Digest, c.tierMap.Settled, c.tierMap.Sets = 1, true, []wire.ShardSet{set}
		c.tierMap.Policies = []wire.TierPolicy{{Pool: testPool}}
		for _, n := range c.nodes {
			c.create(n)
		}
		for _, n := range c.nodes {
			n.start()
			defer func() { n.stop() }()
		}
		c.pass(5 * time.Second)
		test(t, c)
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (c *cluster) create(n *testNode) {
	var tasks sync.WaitGroup
	fsys := errfs.Wrap(n.mem, func(op errfs.Op) error {
		if inject := n.inject.Load(); inject != nil {
			return (*inject)(op)
		}
		return nil
	})
	n.Node = New(Config{
		Session: ashlar.SessionID(n.id), Clock: c.clock, Log: slog.New(slog.DiscardHandler), CallLeader: c.callLeader, CallNode: c.callNode,
		Spawn: func(f func()) bool { tasks.Go(f); return true },
		Disks: []Disk{{
			ID: n.id,
			Store: shardstore.Config{
				FS: fsys, Dir: "/d", Reserve: func(uint64) error { return nil }, Enable: func() error { return nil },
				Present: func() error { _, err := n.mem.Stat("/d"); return err },
				GiveUp:  func(err error) { c.t.Errorf("disk %d failed: %v", n.id, err) }, Failed: func() error { return nil },
			},
			Spend: func(_ context.Context, _ uint32, bytes, fanIn int) error {
				if c.paused.Load() {
					return ashlar.NotReady
				}
				c.spent.Add(int64(bytes * fanIn))
				return nil
			},
			ServeClient: func() func() { return func() {} }, YieldToClients: func(context.Context) {},
			Usage: func() (free, total uint64) { return uint64(n.id) * 100, 1000 },
		}},
	})
	n.stop = tasks.Wait
}

func (n *testNode) start() {
	ctx, cancel := context.WithCancel(context.Background())
	node, wait := n.Node, n.stop
	node.cfg.Spawn(func() { node.Run(ctx) })
	n.stop = func() { cancel(); wait() }
}

func (c *cluster) restart(n *testNode) {
	n.stop()
	synctest.Wait()
	c.create(n)
	n.start()
}

// transfer copies a message as the network does.
func transfer(to, from wire.Message) error {
	body, err := wire.Encode(nil, from)
	if err != nil {
		return err
	}
	if p, ok := from.(wire.Payloader); ok {
		copy(to.(wire.Payloader).PayloadBuffer(len(p.Payload())), p.Payload())
	}
	return wire.Decode(body, to)
}

func (c *cluster) callLeader(_ context.Context, request, reply wire.Message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderDown {
		return ashlar.Timeout
	}
	m := request.(*wire.ReportTier)
	if c.holdings[ashlar.DiskID(m.Session)] = m.Holdings; m.Digest == c.tierMap.Digest {
		return transfer(reply, &wire.TierMap{Digest: m.Digest})
	}
	return transfer(reply, &c.tierMap)
}

func (c *cluster) callNode(ctx context.Context, addr string, request, reply wire.Message) error {
	n := c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return fmt.Sprint(int(n.id-1)) == addr })]
	if n.mute.Load() {
		<-ctx.Done()
		return ashlar.Timeout
	}
	if n.down.Load() {
		return ashlar.Unreachable
	}
	received := wire.New(request.Kind())
	if err := transfer(received, request); err != nil {
		return err
	}
	answer, err := n.Serve(ctx, received, func(n int) []byte { return make([]byte, n) })
	if err != nil || reply == nil {
		return err
	}
	if data, ok := answer.(*wire.ShardData); ok {
		if c.fetched.Add(int64(len(data.Data))); n.garble.Load() {
			data.Data[0] ^= 1
		}
	}
	return transfer(reply, answer)
}

// edit changes the leader's map.
func (c *cluster) edit(change func(*wire.TierMap)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.tierMap)
	c.tierMap.Digest++
}

// assign gives a node a role, in a new epoch. The role 0 drops it.
func (c *cluster) assign(node, position int, role wire.HolderRole) {
	c.edit(func(m *wire.TierMap) {
		set, id := &m.Sets[0], c.nodes[node].id
		set.Holders = slices.DeleteFunc(set.Holders, func(h wire.ShardHolder) bool { return h.Disk == id })
		if set.Epoch++; role != 0 {
			set.Holders = append(set.Holders, wire.ShardHolder{Disk: id, Position: uint8(position), Role: role})
		}
	})
}

// replace makes a spare node the filling member of a position, and returns it.
func (c *cluster) replace(position, spare int) *testNode {
	node := len(c.nodes) - 2 + spare
	c.assign(position, position, wire.HolderSource)
	c.assign(node, position, wire.HolderFilling)
	return c.nodes[node]
}

func (c *cluster) set() wire.ShardSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := c.tierMap.Sets[0]
	set.Holders = slices.Clone(set.Holders)
	return set
}

// holding returns a node's last report.
func (c *cluster) holding(n *testNode) wire.Holding {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.holdings[n.id]) == 0 {
		return wire.Holding{}
	}
	return c.holdings[n.id][0]
}

func (c *cluster) isComplete(n *testNode) bool { return c.holding(n).CompleteIn == c.set().Epoch }

// client returns a node that is no member at first.
func (c *cluster) client() *testNode { return c.nodes[len(c.nodes)-1] }

type testStripe struct {
	wire.StripeRef
	encoded *stripe.Encoded
	data    []byte
}

// encode returns a stripe of group 1. If compress is set, every other region is compressible.
func (c *cluster) encode(regions int, compress bool) *testStripe {
	c.nonce++
	set, source := c.set(), rand.NewChaCha8([32]byte{byte(c.nonce)})
	s := &testStripe{data: make([]byte, regions*ashlar.RegionSize)}
	var compressor *stripe.Compressor
	if compress {
		compressor = new(stripe.Compressor)
	}
	b := stripe.NewBuilder(set.Code, compressor, len(s.data))
	for region := range regions {
		data := s.data[region*ashlar.RegionSize:][:ashlar.RegionSize]
		if source.Read(data); compress && region%2 == 0 {
			clear(data[9999:])
		}
		b.Add(region, 0xffff, data)
	}
	var err error
	s.encoded, err = b.Finish()
	must(c.t, err)
	s.Layout, s.ID = s.encoded.Layout, wire.StripeID{Set: testSet, Group: 1, Epoch: 4, Nonce: c.nonce, Code: set.Code, ShardSize: s.encoded.ShardSize}
	return s
}

func (c *cluster) tryStore(set wire.ShardSet, s *testStripe) error {
	return c.client().Store(c.t.Context(), &set, s.ID, s.encoded, stripe.Chunk{Key: wire.ChunkKey{Layer: 8}, Size: 4 << 20, End: uint32(len(s.data))})
}

func (c *cluster) store(regions int, compress bool) *testStripe {
	s := c.encode(regions, compress)
	must(c.t, c.tryStore(c.set(), s))
	return s
}

// read reads blocks through a node. It checks those that are not missing.
func (c *cluster) read(n *testNode, s *testStripe, first, blocks int) (missing []int, err error) {
	c.t.Helper()
	got := bytes.Repeat([]byte{0xee}, blocks*pageSize)
	missing, err = n.Read(c.t.Context(), s.StripeRef, uint32(first*pageSize), got)
	for i := 0; i < blocks && err == nil; i++ {
		if !slices.Contains(missing, i) && !bytes.Equal(got[i*pageSize:][:pageSize], s.data[(first+i)*pageSize:][:pageSize]) {
			c.t.Fatalf("block %d is wrong", first+i)
		}
	}
	return missing, err
}

func (c *cluster) readAll(n *testNode, s *testStripe) {
	c.t.Helper()
	if missing, err := c.read(n, s, 0, len(s.data)/pageSize); err != nil || len(missing) > 0 {
		c.t.Fatalf("cannot read the stripe: %d blocks are missing, error %v", len(missing), err)
	}
}

func shardPath(s *testStripe, position int) string {
	slot := shardstore.Slot{Set: testSet, Pool: testPool, Code: s.ID.Code, Position: uint8(position)}
	return path.Join("/d/shards", slot.String(), fmt.Sprintf("%08x/%016x.%016x.%08x", uint32(s.ID.Group), uint64(s.ID.Epoch), s.ID.Nonce, s.ID.ShardSize))
}

// damage makes a page of a shard's data unreadable. Page -1 is the header.
func (c *cluster) damage(s *testStripe, position, page int) {
	must(c.t, c.nodes[position].mem.MakeUnreadable(shardPath(s, position), int64(1+page)*pageSize))
}

// has reports whether a node has the exact data of a shard, in a file whose header is readable.
func (n *testNode) has(s *testStripe, position int) bool {
	f, err := n.mem.Open(shardPath(s, position))
	if err != nil {
		return false
	}
	got := make([]byte, pageSize+s.ID.ShardSize)
	_, err = f.ReadAt(got, 0)
	return err == nil && bytes.Equal(got[pageSize:], slices.Concat(slices.Collect(s.encoded.Pieces(position))...))
}
