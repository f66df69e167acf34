package master

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// abandoned dials a session whose process then is gone.
func (c *cluster) abandoned(name string, first func(*masterconn.Conn)) ashlar.SessionID {
	cl := c.clientRPC(name)
	conn := c.dialConfig(masterconn.Config{RPC: cl, Name: name})
	first(conn)
	id := conn.Session()
	cl.Close()
	return id
}

// I-7: what a lost session had open is kept until its fence is acknowledged,
// and then released: its orphan's chunks are deleted.
func TestALostSessionIsFencedBeforeItsFilesAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		server.snapshot(func() { server.autoAck = false })
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		var e *wire.Entry
		lost := c.abandoned("lost", func(gone *masterconn.Conn) {
			e = c.makeFile(gone, dir, "f")
		})
		c.do(conn, &wire.Remove{Parent: dir, Name: "f"}, &wire.Entry{})
		eventually(t, "the chunkserver is told of the fence", func() (ok bool) {
			server.snapshot(func() {
				for _, f := range server.watched.Fences {
					ok = ok || f.Session == lost
				}
			})
			return ok
		})
		c.do(conn, &wire.GetAttr{Inode: e.Attr.Inode}, &wire.Entry{}) // still there
		server.ack(c.ctx())
		eventually(t, "the orphan's chunks are deleted", func() (ok bool) {
			server.snapshot(func() {
				for _, d := range server.deleted {
					for _, l := range d.Layers {
						ok = ok || l == e.Object.Layer
					}
				}
			})
			return ok
		})
		err := conn.Do(c.ctx(), root, &wire.GetAttr{Inode: e.Attr.Inode}, &wire.Entry{})
		if k := ashlar.KindOf(err); k != ashlar.Stale && k != ashlar.NotExist {
			t.Fatalf("the orphan: %v", err)
		}
		for _, s := range c.status().Sessions {
			if s.ID == uint64(lost) {
				t.Fatal("the session is still listed")
			}
		}
	})
}

// I-7: a client that leaves in order, but may have a write on its way, is fenced as well.
func TestWhoLeavesWithAWriteOnItsWayIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		for _, unsure := range []bool{false, true} {
			conn := c.dial("client")
			id := conn.Session()
			if err := conn.Close(c.ctx(), unsure); err != nil {
				t.Fatal(err)
			}
			fenced := func() (ok bool) {
				server.snapshot(func() {
					ok = slices.ContainsFunc(server.watched.Fences, func(f wire.Fence) bool { return f.Session == id })
				})
				return ok
			}
			if unsure {
				eventually(t, "it is fenced", fenced)
			} else if fenced() {
				t.Error("who has nothing on its way is fenced")
			}
		}
	})
}

// A new leader keeps an unlinked file that is open, because the hello says so.
func TestOpenFilesOutliveALeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		var e wire.Entry
		holder := c.dialConfig(masterconn.Config{
			RPC: c.clientRPC("holder"), Name: "holder",
			Opens: func() []ashlar.Inode { return []ashlar.Inode{e.Attr.Inode} },
		})
		dir := c.makeVolume(holder)
		c.do(holder, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile, Mode: 0o644, Open: true}, &e)
		c.do(holder, &wire.Remove{Parent: dir, Name: "f"}, &wire.Entry{})
		c.kill(c.leader().name)
		leader := c.leader()
		eventually(t, "every hello is in", func() bool {
			l := leader.master.core.Load()
			return l != nil && l.opens.complete()
		})
		c.do(holder, &wire.GetAttr{Inode: e.Attr.Inode}, &wire.Entry{})
		c.do(holder, &wire.Release{Inodes: []ashlar.Inode{e.Attr.Inode}}, &wire.Empty{})
		eventually(t, "the released orphan is gone", func() bool {
			return holder.Do(c.ctx(), root, &wire.GetAttr{Inode: e.Attr.Inode}, &wire.Entry{}) != nil
		})
		if err := holder.Close(c.ctx(), false); err != nil {
			t.Fatal(err)
		}
	})
}

// I-10: a truncate is answered only after the group's primary has cut.
func TestATruncateIsCutInEveryGroupFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		e := c.makeFile(conn, dir, "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		c.do(conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 5000}, e)
		if e.Attr.Size != 5000 || e.Object.Gen != 2 {
			t.Fatalf("size %d, generation %d", e.Attr.Size, e.Object.Gen)
		}
		server.snapshot(func() {
			if len(server.cuts) == 0 || server.cuts[0].Gen != 2 || server.cuts[0].Epoch == 0 || !server.cuts[0].Truncate {
				t.Fatalf("cuts: %+v", server.cuts)
			}
		})
	})
}

func TestAChunkserverThatFallsSilentLosesItsSeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		c.makeFile(conn, dir, "first")
		eventually(t, "all is redundant", func() bool { s := c.status(); return s.Redundant && len(s.Groups) == 16 })
		s2.stop()
		eventually(t, "the other is told that it is alone", func() (ok bool) {
			s1.snapshot(func() {
				ok = len(s1.groups) == 16
				for _, g := range s1.groups {
					ok = ok && g.Count(ashlar.InSync) == 1 && g.Members[g.Primary()].Disk == s1.reg.Disks[0]
				}
			})
			return ok
		})
		s := c.status()
		if s.Health != atRisk || s.Redundant || len(s.Problems) == 0 || s.Problems[0].Severity != atRisk {
			t.Fatalf("health %q, problems %+v", s.Health, s.Problems)
		}
		// It returns as a new incarnation and is caught up.
		c.fakeServer("s2", 2, 2)
		eventually(t, "all is redundant again", func() bool { s := c.status(); return s.Redundant && s.Health != atRisk })
		// Through a change of leader nobody is lost.
		c.kill(c.leader().name)
		c.do(conn, &wire.Make{Parent: dir, Name: "after", Type: ashlar.TypeFile, Mode: 0o644}, &wire.Entry{})
		want := s1.renewed.Load() + 12 // one every 100 ms
		eventually(t, "it has renewed for longer than the dead threshold", func() bool {
			s1.snapshot(func() {
				if s1.lost {
					t.Fatal("a live chunkserver was declared lost")
				}
			})
			return s1.renewed.Load() >= want
		})
		if s := c.status(); !s.Redundant {
			t.Fatalf("problems: %+v", s.Problems)
		}
	})
}

func TestAPoolBelowItsWriteMinSaysThatItTakesNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		eventually(t, "all is redundant", func() bool { s := c.status(); return s.Redundant && len(s.Groups) == 16 })
		c.do(c.dial("admin"), &wire.SetPool{Name: "default", Update: true, WriteMin: 2}, nil)
		eventually(t, "the chunkservers know", func() (ok bool) {
			s1.snapshot(func() { ok = len(s1.watched.Rules) == 1 && s1.watched.Rules[0].Copies == 2 })
			return ok
		})
		if s := c.status(); s.Health != placement.StateOK {
			t.Fatalf("health %q, problems %+v", s.Health, s.Problems)
		}
		s2.stop()
		eventually(t, "it says so", func() bool {
			s := c.status()
			return s.Health == unavailable && s.Groups[0].State == placement.StateReadOnly && strings.Contains(s.Problems[0].What, "accept no writes")
		})
	})
}

func TestDrainingMovesPrimariesByConsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		s1 := c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		c.makeFile(conn, dir, "first")
		c.fakeServer("s2", 1, 2)
		c.do(conn, &wire.SetNode{Name: "s1", Drain: true}, &wire.Empty{})
		eventually(t, "the drained node is empty", func() bool {
			for _, d := range c.status().Disks {
				if d.State == "drained" && d.Groups == 0 {
					return true
				}
			}
			return false
		})
		s1.snapshot(func() {
			if len(s1.yields) == 0 {
				t.Fatal("no primary was asked")
			}
		})
	})
}

func TestStatusNamesWhatHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.dial("client")
		s := c.status()
		if s.Leader != "m1" || len(s.Masters) != 1 || !strings.Contains(s.Problems[0].Next, "ashlar node add") {
			t.Fatalf("%+v", s)
		}
	})
}

func TestAClientMayNotSpeakAsANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.leader()
		client := c.clientRPC("intruder")
		for _, m := range []wire.Message{
			&wire.Register{Name: "x"}, &wire.ServerRenew{}, &wire.Watch{}, &wire.Fenced{}, &wire.ReportMember{},
			&wire.ReportSynced{}, &wire.RenewEpoch{}, &wire.ReportDisk{}, &wire.SnapshotBegin{}, &wire.SnapshotData{}, &wire.SnapshotEnd{}, &wire.Raft{},
		} {
			if err := client.Call(c.ctx(), c.peers[0].Addr, m, nil); ashlar.KindOf(err) != ashlar.Auth {
				t.Errorf("%T: %v", m, err)
			}
		}
	})
}

// I-3: the leader serves a session only through its newest connection, and only after its hello.
// It does not serve a session that is unknown, closed or lost.
func TestOnlyTheNewestConnectionOfALiveSessionIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, patient)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		server.snapshot(func() { server.autoAck = false }) // the leader keeps a lost session until it is fenced
		dir, client := c.makeVolume(c.dial("admin")), c.clientRPC("raw")
		call := func(req, reply wire.Message, want error) {
			t.Helper()
			synctest.Wait() // only an idle leader takes the fast path
			if err := client.Call(c.ctx(), c.peers[0].Addr, req, reply); !errors.Is(err, want) {
				t.Fatalf("%T %+v: got error %v, want %v", req, req, err, want)
			}
		}
		open := func(nonce uint64) ashlar.SessionID {
			var r wire.SessionOpenReply
			call(&wire.SessionOpen{Name: "raw", Incarnation: 5, Nonce: nonce}, &r, nil)
			return r.Session
		}
		hello := func(id ashlar.SessionID, inc ashlar.Incarnation, generation uint64, want error) {
			t.Helper()
			call(&wire.SessionHello{Session: id, Incarnation: inc, Generation: generation}, &wire.SessionRenewReply{}, want)
		}
		renew := func(id ashlar.SessionID, inc ashlar.Incarnation, want error) (r wire.SessionRenewReply) {
			t.Helper()
			call(&wire.SessionRenew{Session: id, Incarnation: inc}, &r, want)
			return r
		}
		const served = ashlar.NotExist // every operation names a missing object
		var seq uint64
		operate := func(id ashlar.SessionID, generation uint64, want error) {
			t.Helper()
			for _, body := range []wire.Message{ // the normal path, and each branch of quickOperation
				&wire.FindVolume{Name: "none"}, &wire.Lookup{Parent: dir, Name: "none"},
				&wire.GetObject{BucketRef: testBucket, Key: "none"}, &wire.Remove{Parent: dir, Name: "none"},
			} {
				seq++
				call(&wire.Operation{Session: id, Generation: generation, Seq: seq, Body: body}, nil, want)
			}
		}
		refused := func(id ashlar.SessionID) {
			t.Helper()
			hello(id, 5, 9, ashlar.NoSession)
			renew(id, 5, ashlar.NoSession)
			operate(id, 9, ashlar.NoSession)
		}

		id, lost := open(6), open(7)
		if again := open(6); again != id {
			t.Fatalf("a retry opened session %d after %d", again, id)
		}
		hello(id, 5, 3, nil)
		hello(id, 5, 3, nil) // a retry
		hello(id, 5, 2, ashlar.Stale)
		hello(id, 4, 4, ashlar.NoSession)
		renew(id, 4, ashlar.NoSession)
		operate(id, 3, served)
		operate(id, 2, ashlar.NoSession)
		refused(id + 99)
		operate(lost, 0, served)
		call(&wire.SessionClose{Session: lost, Unsure: true}, nil, nil)
		refused(lost)

		c.kill("m1")
		c.start(c.peers[0])
		c.leader()
		refused(lost)
		if !renew(id, 5, nil).NeedHello {
			t.Error("the new leader does not ask for a hello")
		}
		operate(id, 3, ashlar.NotReady)
		hello(id, 5, 4, nil)
		operate(id, 4, served)
		operate(id, 3, ashlar.NoSession)
		call(&wire.SessionClose{Session: id}, nil, nil)
		refused(id)
	})
}

// More sessions are lost than the list of fences holds: the rest waits, is not
// served and keeps what it had, and nothing breaks. I-7
func TestLostSessionsWaitForRoomInTheListOfFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		l := c.leader().master.core.Load()
		l.sessMu.Lock()
		l.fencesMax = 1
		l.sessMu.Unlock()
		server := c.fakeServer("s1", 1, 1)
		c.makeVolume(c.dial("client"))
		ids := []ashlar.SessionID{c.abandoned("a", func(*masterconn.Conn) {}), c.abandoned("b", func(*masterconn.Conn) {})}
		fenced := func() (n int) {
			server.snapshot(func() { n = len(server.watched.Fences) })
			return n
		}
		eventually(t, "both are lost, and one is fenced", func() bool {
			l.sessMu.Lock()
			defer l.sessMu.Unlock()
			logged := 0
			for _, id := range ids {
				if s := l.sessions[id]; s != nil && !s.expiring {
					return false
				} else if s == nil || s.fence != 0 {
					logged++
				}
			}
			return fenced() == 1 && logged > 0
		})
		waiting := 0
		for _, id := range ids {
			l.sessMu.Lock()
			_, err := l.live(id)
			if s := l.sessions[id]; s != nil && s.fence == 0 {
				waiting++
			}
			l.sessMu.Unlock()
			if err == nil {
				t.Fatalf("session %d is served", id)
			}
		}
		if waiting != 1 {
			t.Fatalf("%d wait", waiting)
		}
		l.sessMu.Lock()
		l.fencesMax = 2
		l.sessMu.Unlock()
		eventually(t, "the other is fenced", func() bool { return fenced() == 2 })
	})
}

// I-3: a file without a name (O_TMPFILE) is made, and the leader is lost before it has said so.
// Its maker does not know that it has it open when it greets the next one, and asks again.
func TestAFileWithoutANameIsThereWhenItsMakerHearsOfIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		ask := func(l *leaderCore) *wire.Entry {
			reply, err := l.evaluated(c.ctx(), &wire.Operation{
				Session: conn.Session(), Generation: 1 << 40, Seq: 20, Cred: root,
				Body: &wire.Make{Parent: dir, Type: ashlar.TypeFile, Mode: 0o600, Open: true, Unnamed: true},
			})
			if err != nil {
				t.Fatal(err)
			}
			return reply.(*wire.Entry)
		}
		ask(c.leader().master.core.Load())
		c.kill("m1")
		c.start(c.peers[0])
		c.do(conn, &wire.GetAttr{Inode: dir}, &wire.Entry{}) // which comes after its hello
		l := c.leader().master.core.Load()
		c.reapOrphans()
		e := ask(l)
		c.do(conn, &wire.GetAttr{Inode: e.Attr.Inode}, e)
	})
}

// stalledOpens blocks every caller that asks whether a file is open.
type stalledOpens struct {
	meta.OpenTable
	until   <-chan struct{}
	stalled atomic.Bool
}

func (o *stalledOpens) IsOpen(ino ashlar.Inode) bool {
	o.stalled.Store(true)
	<-o.until
	return o.OpenTable.IsOpen(ino)
}

// To remove what nobody has open any more may take long, as when a session ended that had tens
// of thousands of such files. No fence waits for it.
func TestASessionIsFencedWhileOrphansAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		dir, l := c.makeVolume(conn), c.leader().master.core.Load()
		lost := c.abandoned("lost", func(*masterconn.Conn) {})
		e := new(wire.Entry)
		c.do(conn, &wire.Make{Parent: dir, Type: ashlar.TypeFile, Mode: 0o600, Open: true, Unnamed: true}, e)
		opens := &stalledOpens{OpenTable: &l.opens, until: t.Context().Done()}
		synctest.Wait()
		l.inEvaluator(func() { l.leasing.Opens = opens })
		l.wakeups.Closed.Notify()
		eventually(t, "the removal of orphans is stalled", opens.stalled.Load)
		l.sessMu.Lock()
		l.sessions[lost].expiring = true
		l.sessMu.Unlock()
		l.wakeups.Failure.Notify()
		eventually(t, "it is fenced", func() bool {
			s, err := session.Get(&readTx{store: l.m.store}, lost)
			return err == nil && s != nil && s.State == session.Fenced
		})
	})
}

// The number of a session whose batch lost its place is given to the next.
func TestASessionThatWasNeverMadeIsNotTakenForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		next := c.dial("client").Session() + 1
		l := c.leader().master.core.Load()
		l.sessMu.Lock()
		l.sessions[next] = &clientSession{id: next, name: "never made", incarnation: 9, renewed: l.m.clk.Now(), hello: true}
		l.sessMu.Unlock()
		if got := c.dial("next").Session(); got != next {
			t.Errorf("session %d is kept, want %d", got, next)
		}
	})
}

// I-6: the failure model allows the holder's clock to be 10 % slower than the leader's.
func TestASessionOutlastsItsLeaseOnASlowClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Lease, cfg.Dead = 30*time.Second, 31*time.Second })
		c.startAll()
		var lease time.Duration
		id := c.abandoned("slow", func(conn *masterconn.Conn) { lease = conn.LeaseLeft() })
		advance(lease*10/9 - time.Millisecond)
		l := c.leader().master.core.Load()
		l.sessMu.Lock()
		defer l.sessMu.Unlock()
		if s := l.sessions[id]; s == nil || s.expiring {
			t.Errorf("the session expired before its lease of %v ended on a slow clock", lease)
		}
	})
}
