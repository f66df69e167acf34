package master

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// holder is a client with leases: it notes what is recalled, and returns only
// what it is told to.
type holder struct {
	*masterconn.Conn
	c   *cluster
	rpc *rpc.Client

	mu       sync.Mutex
	held     map[ashlar.Inode]wire.LeaseMode
	recalled map[ashlar.Inode]wire.LeaseMode // and what may be kept
}

func (c *cluster) holder(name string) *holder {
	c.t.Helper()
	h := &holder{c: c, held: map[ashlar.Inode]wire.LeaseMode{}, recalled: map[ashlar.Inode]wire.LeaseMode{}}
	cl := c.clientRPC(name)
	conn := c.dialConfig(masterconn.Config{
		RPC: cl, Name: name, Leases: h.leases, OnRecall: h.recall,
	})
	h.Conn, h.rpc = conn, cl
	return h
}

func (h *holder) leases() (out []wire.HeldLease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ino, m := range h.held {
		out = append(out, wire.HeldLease{Inode: ino, Mode: m})
	}
	return out
}

func (h *holder) recall(r wire.Recall) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recalled[r.Inode] = r.Keep
}

// ask does an operation and checks the lease on what it answers with.
func (h *holder) ask(want wire.LeaseMode, m wire.Message) *wire.Entry {
	h.c.t.Helper()
	e := new(wire.Entry)
	h.c.do(h.Conn, m, e)
	if e.Lease != want {
		h.c.t.Fatalf("%T: a lease that is %v, want %v", m, e.Lease, want)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.held[e.Attr.Inode] = e.Lease; e.Lease == wire.LeaseNone {
		delete(h.held, e.Attr.Inode)
	}
	for _, a := range e.Also {
		if a.Lease != wire.LeaseNone {
			h.held[a.Attr.Inode] = a.Lease
		}
	}
	return e
}

// give waits for a recall and answers it.
func (h *holder) give(ino ashlar.Inode, keep wire.LeaseMode, open bool) {
	h.c.t.Helper()
	eventually(h.c.t, "the lease is recalled", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		_, ok := h.recalled[ino]
		return ok
	})
	h.mu.Lock()
	may := h.recalled[ino]
	delete(h.recalled, ino)
	if h.held[ino] = keep; keep == wire.LeaseNone {
		delete(h.held, ino)
	}
	h.mu.Unlock()
	if may != keep {
		h.c.t.Errorf("%v may be kept, want %v", may, keep)
	}
	h.c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino, Mode: keep, Open: open}}}, nil)
}

// begin begins an operation; the channel tells how it ended.
func (c *cluster) begin(conn *masterconn.Conn, m wire.Message, e wire.Message) <-chan error {
	ctx, done := c.ctx(), make(chan error, 1)
	go func() { done <- conn.Do(ctx, root, m, e) }()
	return done
}

// leased makes a cluster with a holder that has made a file and put it away, and
// somebody without leases.
func leased(t *testing.T) (c *cluster, h *holder, other *masterconn.Conn, dir ashlar.Inode, file *wire.Entry) {
	c = newCluster(t, 3, nil)
	c.startAll()
	c.fakeServer("s1", 1, 1)
	h, other = c.holder("holder"), c.dial("other")
	dir = c.makeVolume(other)
	file = h.ask(wire.LeaseExclusive, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile, Mode: 0o644, Open: true})
	return c, h, other, dir, file
}

// What a holder may have written is with the leader before others are told of
// the file, and the holder may go on reading.
func TestALookAtAFileWaitsForItsWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, file := leased(t)
		var seen wire.Entry
		looking := c.begin(other, &wire.Lookup{Parent: dir, Name: "f"}, &seen)
		eventually(t, "the lease is recalled", func() bool { return len(h.asked()) > 0 })
		pending(t, "the look-up", looking)
		c.do(h.Conn, &wire.Commit{Inode: file.Attr.Inode, Layer: file.Object.Layer, Gen: file.Object.Gen, Size: 77}, &wire.Entry{})
		h.give(file.Attr.Inode, wire.LeaseShared, true)
		ended(t, "the look-up", looking)
		if seen.Attr.Size != 77 {
			t.Errorf("size %d, want what was committed", seen.Attr.Size)
		}
		c.do(other, &wire.GetAttr{Inode: file.Attr.Inode}, &seen) // shared leases stand in nobody's way
	})
}

// asked returns what is recalled now.
func (h *holder) asked() map[ashlar.Inode]wire.LeaseMode {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := map[ashlar.Inode]wire.LeaseMode{}
	for ino, m := range h.recalled {
		out[ino] = m
	}
	return out
}

// A name is in nobody's cache when it is changed, nor is what it led to.
func TestAChangeWaitsForWhoMayHaveItCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, _ := leased(t)
		d := h.ask(wire.LeaseShared, &wire.Make{Parent: dir, Name: "d", Type: ashlar.TypeDir, Mode: 0o755})
		if h.held[dir] != wire.LeaseShared {
			t.Fatal("no lease on the directory of a name that was made")
		}
		h.ask(wire.LeaseShared, &wire.Make{Parent: d.Attr.Inode, Name: "own", Type: ashlar.TypeDir, Mode: 0o755}) // it does not wait for itself
		var gone wire.Entry
		removing := c.begin(other, &wire.Rename{OldParent: dir, OldName: "d", NewParent: dir, NewName: "e"}, &gone)
		h.give(dir, wire.LeaseNone, false)
		pending(t, "before all is returned", removing)
		h.give(d.Attr.Inode, wire.LeaseNone, false)
		ended(t, "the rename", removing)
	})
}

// I-7: a lost session's lease goes when it is fenced.
func TestALostSessionsLeaseGoesOnceItIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, file := leased(t)
		var e wire.Entry
		changing := c.begin(other, &wire.SetAttr{Inode: file.Attr.Inode, Valid: wire.SetMode, Mode: 0o600}, &e)
		eventually(t, "the lease is recalled", func() bool { return len(h.asked()) > 0 })
		began := time.Now()
		h.vanish()
		ended(t, "the change", changing)
		if waited := time.Since(began); waited < c.leader().master.cfg.Lease/2 {
			t.Errorf("changed %v after the holder fell silent: its lease still held", waited)
		}
		c.do(other, &wire.Lookup{Parent: dir, Name: "f"}, &e)
	})
}

// vanish lets the holder fall silent, as a killed process does.
func (h *holder) vanish() { h.rpc.Close() }

// A new leader does nothing that an unknown lease might stand against before
// every session has said what it holds; and what was said is recalled.
func TestLeasesOutliveALeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, _, file := leased(t)
		c.kill(c.leader().name)
		var e wire.Entry
		changing := c.begin(other, &wire.SetAttr{Inode: file.Attr.Inode, Valid: wire.SetMode, Mode: 0o600}, &e)
		h.give(file.Attr.Inode, wire.LeaseNone, false)
		ended(t, "the change", changing)
		if h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: file.Attr.Inode, Mode: wire.LeaseExclusive}).Attr.Mode != 0o600 {
			t.Error("the lease came without the change")
		}
	})
}

// A lease that is asked for waits for others', and for changes under way.
func TestALeaseIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, _, _, file := leased(t)
		second := c.holder("second")
		var e wire.Entry
		asking := c.begin(second.Conn, &wire.AcquireLease{Inode: file.Attr.Inode, Mode: wire.LeaseExclusive}, &e)
		h.give(file.Attr.Inode, wire.LeaseNone, false)
		ended(t, "the lease", asking)
		if e.Lease != wire.LeaseExclusive {
			t.Errorf("a lease that is %v", e.Lease)
		}
	})
}

// Who has a file open that has lost its name may get leases on it, although the
// leader may not know that it is open.
func TestALeaseOnAFileWithoutANameIsGiven(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, _, dir, file := leased(t)
		c.do(h.Conn, &wire.Release{Inodes: []ashlar.Inode{file.Attr.Inode}}, nil)
		second := c.holder("second")
		looking := c.begin(second.Conn, &wire.Lookup{Parent: dir, Name: "f"}, new(wire.Entry))
		h.give(file.Attr.Inode, wire.LeaseShared, false)
		ended(t, "the look", looking)
		var e wire.Entry
		removing := c.begin(h.Conn, &wire.Remove{Parent: dir, Name: "f"}, &e)
		second.give(file.Attr.Inode, wire.LeaseNone, false)
		second.give(dir, wire.LeaseNone, false)
		ended(t, "the removal", removing)
		h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: file.Attr.Inode, Mode: wire.LeaseExclusive})
	})
}

// A file without a name stays for who may have it open under a lease.
func TestAFileStaysForItsLeaseholder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, file := leased(t)
		c.do(h.Conn, &wire.Release{Inodes: []ashlar.Inode{file.Attr.Inode}}, nil)
		var e wire.Entry
		removing := c.begin(other, &wire.Remove{Parent: dir, Name: "f"}, &e)
		h.give(dir, wire.LeaseNone, false)
		h.give(file.Attr.Inode, wire.LeaseNone, true) // it is open there again, which nobody knew
		ended(t, "the removal", removing)
		c.do(h.Conn, &wire.GetAttr{Inode: file.Attr.Inode}, &e)
		c.do(h.Conn, &wire.Release{Inodes: []ashlar.Inode{file.Attr.Inode}}, nil)
		eventually(t, "it is gone", func() bool {
			return ashlar.KindOf(other.Do(c.ctx(), root, &wire.GetAttr{Inode: file.Attr.Inode}, &e)) == ashlar.Stale
		})
	})
}

// I-3: leases that were returned, and files that were closed, once more through a
// newer connection may be held and open again since: what was sent through the
// older one comes too late, wherever in this leader it was held up.
func TestWhatWasReturnedThroughAnOldConnectionStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, _, _, file := leased(t)
		l := c.leader().master.core.Load()
		l.sessMu.Lock()
		old := l.sessions[h.Session()].generation - 1
		l.sessMu.Unlock()
		ino := file.Attr.Inode
		late := &wire.Operation{Session: h.Session(), Generation: old, Body: &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino}}}}
		if _, err := l.returnLeases(late); ashlar.KindOf(err) != ashlar.NoSession {
			t.Errorf("a late return: %v", err)
		}
		if _, err := l.release(late, &wire.Release{Inodes: []ashlar.Inode{ino}}); ashlar.KindOf(err) != ashlar.NoSession {
			t.Errorf("a late release: %v", err)
		}
		if !l.leases.Holds(ino) || !l.opens.OpenElsewhere(ino, 0) {
			t.Error("the lease is returned, or the file closed")
		}
	})
}

// raise has a lease made exclusive.
func (h *holder) raise(ino ashlar.Inode) {
	h.c.t.Helper()
	var r wire.RaiseLeasesReply
	h.c.do(h.Conn, &wire.RaiseLeases{Inodes: []ashlar.Inode{ino}}, &r)
	if len(r.Inodes) != 1 {
		h.c.t.Fatal("a lease that nobody else has is not made exclusive")
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held[ino] = wire.LeaseExclusive
}

// A file may be made, opened and unlinked before the leader hears of any of that.
func TestAFileThatWasUnlinkedWhileOpenComesWithItsJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, _, dir, _ := leased(t)
		var numbers wire.ReserveInodesReply
		c.do(h.Conn, &wire.ReserveInodes{Inode: dir, N: 100}, &numbers)
		h.raise(dir)
		for _, closed := range []ashlar.Inode{0, numbers.First + 2} {
			ino := max(numbers.First, closed)
			var r wire.JournalReply
			c.do(h.Conn, &wire.Journal{List: []wire.Journaled{
				{At: time.Now().UnixNano(), Inode: ino, Body: &wire.Make{Parent: dir, Name: "x", Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true}},
				{At: time.Now().UnixNano(), Inode: ino, Closed: closed, Body: &wire.Remove{Parent: dir, Name: "x"}},
			}}, &r)
			err := h.Do(c.ctx(), root, &wire.GetAttr{Inode: ino}, new(wire.Entry))
			if gone := ashlar.KindOf(err) == ashlar.Stale; gone != (closed != 0) || r.Results[1].Gone != gone {
				t.Errorf("closed: %v, and then: %v, %+v", closed != 0, err, r.Results)
			}
		}
	})
}

// Names that a client has changed under its lease on their directory are known to
// the leader before it answers anybody about them, that there is none included.
func TestALookAtADirectoryWaitsForWhoChangesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, _ := leased(t)
		var numbers wire.ReserveInodesReply
		c.do(h.Conn, &wire.ReserveInodes{Inode: dir, N: 100}, &numbers)
		for name, ask := range map[string]wire.Message{
			"looked up": &wire.Lookup{Parent: dir, Name: "looked up"}, "counted": &wire.GetAttr{Inode: dir},
			"removed": &wire.Remove{Parent: dir, Name: "removed", Dir: true},
		} {
			if h.held[dir] == wire.LeaseNone {
				h.ask(wire.LeaseShared, &wire.GetAttr{Inode: dir})
			}
			h.raise(dir)
			asking := c.begin(other, ask, new(wire.Entry))
			eventually(t, "the lease is recalled", func() bool { return len(h.asked()) > 0 })
			pending(t, "the answer", asking)
			var r wire.JournalReply
			c.do(h.Conn, &wire.Journal{List: []wire.Journaled{{
				At: time.Now().UnixNano(), Inode: numbers.First,
				Body: &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true},
			}}}, &r)
			if r.Results[0].What != ashlar.Other {
				t.Fatal("the change is refused:", r.Results[0].What)
			}
			if wire.Changes(ask) {
				h.give(dir, wire.LeaseNone, false)
				h.give(numbers.First, wire.LeaseNone, false) // who has made it has it leased
			} else {
				h.give(dir, wire.LeaseShared, false)
			}
			if _, shown := ask.(*wire.Lookup); shown {
				h.give(numbers.First, wire.LeaseShared, false)
			}
			ended(t, "the answer", asking)
			numbers.First += 2
		}
	})
}

// The leader must not refuse a directory as not empty whose last name a client has just removed.
func TestARefusalOfAFullDirectoryWaitsForWhoChangesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, _ := leased(t)
		mkdir := func(parent ashlar.Inode, name string) ashlar.Inode {
			return h.ask(wire.LeaseShared, &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755}).Attr.Inode
		}
		for _, how := range []string{"rmdir", "rename"} {
			parent := mkdir(dir, how)
			full, empty := mkdir(parent, "full"), mkdir(parent, "empty")
			last := mkdir(full, "last")
			c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: parent}, {Inode: empty}}}, nil)
			m := wire.Message(&wire.Remove{Parent: parent, Name: "full", Dir: true})
			if how == "rename" {
				m = &wire.Rename{OldParent: parent, OldName: "empty", NewParent: parent, NewName: "full"}
			}
			h.raise(full)
			ctx, done := c.ctx(), make(chan error, 1)
			go func() { done <- other.Do(ctx, root, m, new(wire.Entry)) }()
			eventually(t, "the lease is recalled", func() bool { return len(h.asked())+len(done) > 0 })
			pending(t, "the answer", done)
			c.do(h.Conn, &wire.Remove{Parent: full, Name: "last", Dir: true}, new(wire.Entry))
			c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: last}}}, nil)
			h.give(full, wire.LeaseShared, false)
			h.give(full, wire.LeaseNone, false) // for the change, which can now be made
			if err := <-done; err != nil {
				t.Errorf("%s of the emptied directory: %v", how, err)
			}
		}
	})
}

// Its times and links are told with the name of a directory, too, by whoever asks for
// that: a name that is looked up, listed, or renamed to itself.
func TestWhatLeadsToADirectoryWaitsForWhoChangesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, _ := leased(t)
		dir = h.ask(wire.LeaseShared, &wire.Make{Parent: dir, Name: "parent", Type: ashlar.TypeDir, Mode: 0o755}).Attr.Inode
		d := h.ask(wire.LeaseShared, &wire.Make{Parent: dir, Name: "d", Type: ashlar.TypeDir, Mode: 0o755}).Attr.Inode
		c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: dir}}}, nil)
		for _, ask := range []struct{ m, reply wire.Message }{
			{&wire.Lookup{Parent: dir, Name: "d"}, new(wire.Entry)},
			{&wire.Readdir{Inode: dir, Plus: true}, new(wire.ReaddirReply)},
			{&wire.Rename{OldParent: dir, OldName: "d", NewParent: dir, NewName: "d"}, new(wire.Entry)},
		} {
			h.raise(d)
			ctx, done := c.ctx(), make(chan error, 1)
			go func() { done <- other.Do(ctx, root, ask.m, ask.reply) }()
			eventually(t, "the lease is recalled", func() bool { return len(h.asked()) > 0 })
			pending(t, "the answer", done)
			h.give(d, wire.LeaseShared, false)
			ended(t, "the answer", done)
		}
	})
}

// A client has an exclusive lease on every inode that it has created in its journal.
func TestLookupAndReaddirWaitForBufferedAttributesOfSymlinksAndSpecialFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, top, _ := leased(t)
		var numbers wire.ReserveInodesReply
		c.do(h.Conn, &wire.ReserveInodes{Inode: top, N: 100}, &numbers)
		ino, dir := numbers.First, top
		for _, m := range []wire.Make{{Type: ashlar.TypeSymlink, Target: "f"}, {Type: ashlar.TypeFIFO}} {
			for _, list := range []bool{false, true} {
				dir = h.ask(wire.LeaseShared, &wire.Make{Parent: dir, Name: "d", Type: ashlar.TypeDir, Mode: 0o755}).Attr.Inode
				h.raise(dir)
				m.Parent, m.Name, m.Mode, m.Exclusive = dir, "x", 0o644, true
				c.do(h.Conn, &wire.Journal{List: []wire.Journaled{{At: time.Now().UnixNano(), Inode: ino, Body: &m}}}, new(wire.JournalReply))
				c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: dir}}}, nil)
				var ask, reply wire.Message = &wire.Lookup{Parent: dir, Name: "x"}, new(wire.Entry)
				if list {
					ask, reply = &wire.Readdir{Inode: dir, Plus: true}, new(wire.ReaddirReply)
				}
				done := c.begin(other, ask, reply)
				eventually(t, "the lease is recalled", func() bool { return len(h.asked())+len(done) > 0 })
				pending(t, "the answer", done)
				h.give(ino, wire.LeaseShared, false)
				ended(t, "the answer", done)
				ino += 2
			}
		}
	})
}

// The successor of a dead client gets its leases before any waiting client does. I-7
func TestAnHeirGetsTheLeasesOfASessionThatItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dead, other, dir, file := leased(t)
		ino, session := file.Attr.Inode, dead.Session()
		var seen wire.Entry
		looking := c.begin(other, &wire.Lookup{Parent: dir, Name: "f"}, &seen)
		eventually(t, "the lease is recalled", func() bool { return len(dead.asked()) > 0 })

		heir := c.holder("heir")
		var got wire.InheritedLeases
		c.do(heir.Conn, &wire.InheritLeases{Session: session, Inodes: []ashlar.Inode{dir, ino}}, &got)
		if !slices.Equal(got.Inodes, []ashlar.Inode{ino}) {
			t.Fatalf("inherited %v, want the exclusive lease on %v", got.Inodes, ino)
		}
		commit := &wire.Commit{Inode: ino, Layer: file.Object.Layer, Gen: file.Object.Gen, Size: 77}
		if err := dead.DoIn(c.ctx(), session, root, commit, new(wire.Entry)); err == nil {
			t.Error("the ended session has changed the file")
		}
		pending(t, "the look-up", looking)
		c.do(heir.Conn, commit, new(wire.Entry))
		heir.give(ino, wire.LeaseShared, false)
		ended(t, "the look-up", looking)
		if seen.Attr.Size != 77 {
			t.Errorf("size %d, want what the heir has committed", seen.Attr.Size)
		}
	})
}
