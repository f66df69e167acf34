package chunkserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// besides makes a client in the process of a group's only member.
func besides(tb testing.TB, env environment) (*testbed, *rpc.Client) {
	local := rpc.NewLocal()
	c := newTestbedIn(tb, env, 1, func(n *node) { n.local = local })
	c.makeGroup(1, 0)
	return c, c.newGateway(local)
}

// ticket is a session's.
func ticket(sid ashlar.SessionID) []byte {
	return rpc.SignTicket(testSecret, &wire.Ticket{Cluster: testCluster, History: 1, Session: sid, Incarnation: 1, Expires: time.Now().Add(time.Hour).UnixNano()})
}

// What is answered without a socket is checked as what comes through one.
func TestADirectReadIsCheckedAsAnyOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cli := besides(t, simulated())
		cli.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
			return call(&wire.Attach{Ticket: ticket(c.sid)}, nil)
		})
		want := pattern(8192, 3)
		c.mustWrite(1, 5, 0, 0, want)
		g := c.groupNow(1)
		addr := g.Members[0].Addr
		ask := func(change func(*wire.Read)) (bool, []byte) {
			p := make([]byte, 4096)
			m, rep := &wire.Read{Address: c.address(&g, 5, 0), Off: 4096, Len: 4096}, &wire.ReadReply{Data: p[:0]}
			change(m)
			return cli.Direct(addr, m, rep), p
		}
		same := func(*wire.Read) {}
		if ok, _ := ask(same); ok {
			t.Fatal("answered before a ticket was shown")
		}
		if err := cli.Call(t.Context(), addr, &wire.Read{Address: c.address(&g, 5, 0), Len: 4096}, &wire.ReadReply{}); err != nil {
			t.Fatal(err)
		}
		if ok, p := ask(same); !ok || !bytes.Equal(p, want[4096:]) {
			t.Fatalf("answered %v", ok)
		}
		for name, change := range map[string]func(*wire.Read){
			"another session": func(m *wire.Read) { m.Session++ },
			"an older epoch":  func(m *wire.Read) { m.Epoch-- },
			"another group":   func(m *wire.Read) { m.Group = 9 },
		} {
			if ok, _ := ask(change); ok {
				t.Errorf("answered %s", name)
			}
		}
		if err := c.nodes[0].cs.disks[0].store.SetGeneration(1, 5, 2); err != nil {
			t.Fatal(err)
		}
		if ok, _ := ask(same); ok { // I-10
			t.Error("answered an older generation")
		}
		if ok, _ := ask(func(m *wire.Read) { m.Gen = 2 }); !ok {
			t.Error("the present generation is not answered")
		}
		c.leader.mu.Lock()
		c.leader.deaf["n1"] = true
		c.leader.mu.Unlock()
		c.eventually("the lease is over", func() bool { ok, _ := ask(func(m *wire.Read) { m.Gen = 2 }); return !ok }) // I-6
	})
}

// As much as one read may be is put where the caller wants it, unless a block of it
// is damaged.
func TestADirectReadIsOfUpToIOMax(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cli := besides(t, simulated())
		cli.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
			return call(&wire.Attach{Ticket: ticket(c.sid)}, nil)
		})
		want := pattern(ashlar.IOMax, 3)
		c.mustWrite(1, 5, 0, 0, want)
		g := c.groupNow(1)
		addr := g.Members[0].Addr
		p := make([]byte, 2*ashlar.IOMax)
		ask := func(n uint32) bool {
			return cli.Direct(addr, &wire.Read{Address: c.address(&g, 5, 0), Len: n}, &wire.ReadReply{Data: p[:0]})
		}
		if err := cli.Call(t.Context(), addr, &wire.Read{Address: c.address(&g, 5, 0), Len: 4096}, &wire.ReadReply{}); err != nil {
			t.Fatal(err)
		}
		if !ask(ashlar.IOMax) || !bytes.Equal(p[:ashlar.IOMax], want) {
			t.Fatal("a read of IOMax bytes is not answered as it was written")
		}
		if ask(ashlar.IOMax + 4096) {
			t.Error("answered more than IOMax bytes")
		}
		c.nodes[0].spoil(200)
		if ask(ashlar.IOMax) {
			t.Error("answered a damaged block")
		}
	})
}

// A write is done by who asks, checked as any other and done once.
func TestADirectWriteIsCheckedAsAnyOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cli := besides(t, simulated())
		cli.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
			return call(&wire.Attach{Ticket: ticket(c.sid)}, nil)
		})
		c.mustWrite(1, 5, 0, 0, pattern(4096, 3))
		g := c.groupNow(1)
		addr := g.Members[0].Addr
		if err := cli.Call(t.Context(), addr, &wire.Read{Address: c.address(&g, 5, 0), Len: 4096}, &wire.ReadReply{Data: make([]byte, 0, 4096)}); err != nil {
			t.Fatal(err)
		}
		want := pattern(4096, 4)
		write := func(change func(*wire.Write)) (bool, error) {
			w := c.makeWrite(&g, 5, 0, 0, want, c.nextSeq())
			change(w)
			return cli.DirectChange(addr, w)
		}
		for name, change := range map[string]func(*wire.Write){
			"of another session": func(w *wire.Write) { w.Session++ },
			"of an older epoch":  func(w *wire.Write) { w.Epoch-- },
			"that is a retry":    func(w *wire.Write) { w.Flags |= wire.WriteRetry },
			"that is damaged":    func(w *wire.Write) { w.Sums = []uint32{1} },
		} {
			if done, err := write(change); done {
				t.Errorf("a write %s was done: %v", name, err)
			}
		}
		if err := c.nodes[0].cs.disks[0].store.SetGeneration(1, 5, 2); err != nil {
			t.Fatal(err)
		}
		if done, err := write(func(*wire.Write) {}); done && !errors.Is(err, ashlar.WrongGeneration) { // I-10
			t.Errorf("a write of an older generation: %v", err)
		}
		seq := c.nextSeq()
		now := func(w *wire.Write) { w.Gen, w.Seq = 2, seq }
		if done, err := write(now); !done || err != nil {
			t.Fatalf("done %v: %v", done, err)
		}
		want = pattern(4096, 5)
		if done, err := write(now); !done || err != nil { // I-7: it has taken effect
			t.Fatalf("the same again: done %v: %v", done, err)
		}
		var rep wire.ReadReply
		if err := cli.Call(t.Context(), addr, &wire.Read{Address: c.address(&g, 5, 0), Len: 4096}, &rep); err == nil {
			t.Error("a read of the older generation is answered")
		}
		a := c.address(&g, 5, 0)
		a.Gen = 2
		if err := cli.Call(t.Context(), addr, &wire.Read{Address: a, Len: 4096}, &rep); err != nil || !bytes.Equal(rep.Data, pattern(4096, 4)) {
			t.Errorf("it holds something else than was written: %v", err)
		}
	})
}

// Who writes in the process of the primary is held up by no disk that stalls, neither by that
// of the primary: he may ask again, and it is done once.
func TestADirectWriteWaitsForNoDiskThatStalls(t *testing.T) {
	for victim, name := range []string{"the primary's", "a member's"} {
		runInBubble(t, name, func(t *testing.T) {
			local := rpc.NewLocal()
			var s *stuckFS
			c := newTestbedWith(t, 2, func(n *node) {
				if n.name == "n1" {
					n.local = local
				}
				if n.name == fmt.Sprintf("n%d", victim+1) {
					s = sticky(n)
					n.clk = n.c.clk // nobody notices
				}
			})
			t.Cleanup(s.answer)
			c.makeGroup(1, 0, 1)
			cli := c.newGateway(local)
			cli.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
				return call(&wire.Attach{Ticket: ticket(c.sid)}, nil)
			})
			c.mustWrite(1, 5, 0, 0, pattern(8192, 1))
			c.mustRead(1, 5, 0, 0, pattern(8192, 1))
			g := c.groupNow(1)
			addr := g.Members[0].Addr
			if err := cli.Call(t.Context(), addr, &wire.Read{Address: c.address(&g, 5, 0), Len: 4096}, &wire.ReadReply{}); err != nil {
				t.Fatal(err)
			}
			data := pattern(4096, 2)
			if done, err := cli.DirectChange(addr, c.makeWrite(&g, 5, 0, 0, data, c.nextSeq())); !done || err != nil {
				t.Fatalf("done %v: %v", done, err)
			}
			s.stall("disk", nil)
			w := c.makeWrite(&g, 5, 0, 4096, data, c.nextSeq())
			if done, err := cli.DirectChange(addr, w); !done || !errors.Is(err, ashlar.Timeout) {
				t.Fatalf("with a disk that stalls: done %v: %v", done, err)
			}
			w.Data, w.Flags = bytes.Clone(data), wire.WriteRetry
			clear(data) // it is the caller's again
			s.answer()
			if err := cli.Call(t.Context(), addr, w, nil); err != nil {
				t.Fatal(err)
			}
			want := bytes.Repeat(pattern(4096, 2), 2)
			c.mustRead(1, 5, 0, 0, want)
			c.nodes[0].kill()
			c.dead(0)
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// masters is what an object store needs of them.
type masters struct {
	c   *testbed
	sid ashlar.SessionID
}

func (m masters) Do(_ context.Context, _ ashlar.Cred, body, reply wire.Message) error {
	q, ok := body.(*wire.GetGroups)
	if !ok {
		return errors.New("not a question for groups")
	}
	reply.(*wire.GroupsReply).Groups = []ashlar.Group{m.c.groupNow(q.Groups[0])}
	return nil
}

func (m masters) WaitSession(context.Context) (ashlar.SessionID, <-chan struct{}, error) {
	return m.sid, nil, nil
}
func (m masters) Ticket() []byte            { return ticket(m.sid) }
func (m masters) NotifyTicket(func([]byte)) {}

// BenchmarkObject is what a gateway does: in the process of the primary, and beside
// it.
func BenchmarkObject(b *testing.B) {
	c, inside := besides(b, loopback(b))
	outside := rpc.NewClient(rpc.Identity{Cluster: testCluster, Role: wire.RoleClient, Name: "other", Incarnation: 1, Secret: testSecret}, rpc.ClientOptions{})
	defer outside.Close()
	for i, x := range []struct {
		name string
		cli  *rpc.Client
	}{{"inside", inside}, {"outside", outside}} {
		s := object.New(masters{c, ashlar.SessionID(50 + i)}, x.cli, object.Options{})
		ref := &object.Ref{Object: wire.Object{Layer: 5, Gen: 1, Layout: ashlar.Layout{
			ChunkSize: testChunk, Segments: []ashlar.Segment{{StripeUnit: testChunk, Groups: []ashlar.PGID{1}}},
		}}}
		if err := s.WriteAt(context.Background(), ref, pattern(1<<20, 1), 0, 0); err != nil {
			b.Fatal(err)
		}
		for what, do := range map[string]func(p []byte, off uint64) error{
			"read":  func(p []byte, off uint64) error { return s.ReadAt(context.Background(), ref, p, off) },
			"write": func(p []byte, off uint64) error { return s.WriteAt(context.Background(), ref, p, off, 0) },
		} {
			b.Run(what+"/4KiB/"+x.name, func(b *testing.B) {
				b.ReportAllocs()
				p, i := make([]byte, 4096), uint64(0)
				for b.Loop() {
					i++
					if err := do(p, i%256*4096); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		s.Close()
	}
}
