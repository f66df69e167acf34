package master

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var testBucket = wire.BucketRef{Name: "b", ID: 7}

// s3Gateway is the session of a gateway, in a cluster whose volume is a bucket with object lock.
type s3Gateway struct {
	*masterconn.Conn
	c      *cluster
	rpc    *rpc.Client
	server *fakeServer
	root   ashlar.Inode

	mu   sync.Mutex
	open []ashlar.Inode
}

func newS3Gateway(t *testing.T, masters int, tune func(*Config)) *s3Gateway {
	c := newCluster(t, masters, tune)
	c.startAll()
	g := &s3Gateway{c: c, rpc: c.clientRPC("gateway"), server: c.fakeServer("s1", 1, 1)}
	g.Conn = c.dialConfig(masterconn.Config{RPC: g.rpc, Name: "gateway", Opens: func() []ashlar.Inode {
		g.mu.Lock()
		defer g.mu.Unlock()
		return slices.Clone(g.open)
	}})
	g.root = c.makeVolume(g.Conn)
	c.do(g.Conn, &wire.CreateBucket{BucketRef: testBucket, Volume: "vol", Settings: wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true}}, &wire.BucketList{})
	return g
}

func (g *s3Gateway) lead() *leaderCore { return g.c.leader().master.core.Load() }

func (g *s3Gateway) stage() ashlar.Inode {
	var r wire.StageFilesReply
	g.c.do(g.Conn, &wire.StageFiles{BucketRef: testBucket, Count: 1}, &r)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = append(g.open, r.Files[0].Inode)
	return r.Files[0].Inode
}

func (g *s3Gateway) object(m wire.Message) *wire.BucketObject {
	g.c.t.Helper()
	o := new(wire.BucketObject)
	g.c.do(g.Conn, m, o)
	return o
}

func (g *s3Gateway) put(name string, lock wire.ObjectLock) *wire.BucketObject {
	g.c.t.Helper()
	g.object(&wire.PutObject{BucketRef: testBucket, Key: name, Inode: g.stage(), Size: 5, Lock: lock})
	return g.object(&wire.GetObject{BucketRef: testBucket, Key: name})
}

func (g *s3Gateway) begin(m, reply wire.Message) <-chan error {
	ctx, done := g.c.ctx(), make(chan error, 1)
	go func() { done <- g.Do(ctx, root, m, reply) }()
	return done
}

func (h *holder) awaitRecall(ino ashlar.Inode) {
	h.c.t.Helper()
	eventually(h.c.t, "the lease is recalled", func() bool { _, ok := h.asked()[ino]; return ok })
}

// extend reports a new size of a file.
func (h *holder) extend(ino ashlar.Inode, size uint64) {
	h.c.do(h.Conn, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: size}, &wire.Entry{})
}

// tryRaise asks for the exclusive lease on an inode, and reports whether it was granted.
func (h *holder) tryRaise(ino ashlar.Inode) bool {
	h.ask(wire.LeaseShared, &wire.GetAttr{Inode: ino})
	var r wire.RaiseLeasesReply
	h.c.do(h.Conn, &wire.RaiseLeases{Inodes: []ashlar.Inode{ino}}, &r)
	return len(r.Inodes) == 1
}

func TestAReadOfABucketShowsWhatAMountHasBuffered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		h, file := g.c.holder("mount"), g.put("d/f", wire.ObjectLock{})
		var dir wire.Entry
		g.c.do(g.Conn, &wire.Lookup{Parent: g.root, Name: "d"}, &dir)
		size := file.Size
		for _, ino := range []ashlar.Inode{g.root, dir.Attr.Inode, file.Inode} {
			var o wire.BucketObject
			var page wire.ObjectPage
			for _, read := range [][2]wire.Message{{&wire.GetObject{BucketRef: testBucket, Key: "d/f"}, &o}, {&wire.ListObjects{BucketRef: testBucket, Limit: 9, Brief: true}, &page}} {
				if !h.tryRaise(ino) {
					t.Fatal("no exclusive lease")
				}
				reading := g.begin(read[0], read[1])
				h.awaitRecall(ino)
				pending(t, "the read", reading)
				size++
				h.extend(file.Inode, size)
				h.give(ino, wire.LeaseShared, false)
				ended(t, "the read", reading)
			}
			if o.Size != size-1 || len(page.Objects) != 1 || page.Objects[0].Size != size {
				t.Fatalf("read %+v and %+v after the sizes %d and %d", o, page, size-1, size)
			}
		}
	})
}

// A listing shows an unchanged file from its summary, and does not read its inode.
func TestAListingFromSummariesRecallsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		h, file := g.c.holder("mount"), g.put("f", wire.ObjectLock{})
		if !h.tryRaise(file.Inode) {
			t.Fatal("no exclusive lease")
		}
		var page wire.ObjectPage
		reading := g.begin(&wire.ListObjects{BucketRef: testBucket, Limit: 9, Brief: true}, &page)
		h.awaitRecall(file.Inode)
		h.extend(file.Inode, file.Size+1)
		h.give(file.Inode, wire.LeaseShared, false)
		ended(t, "the listing", reading)
		if len(page.Objects) != 1 || page.Objects[0].Size != file.Size+1 {
			t.Errorf("listed %+v after a mount has extended the file", page)
		}
	})
}

// A refusal must not rest on a directory that a mount may have changed.
func TestAConditionIsEvaluatedAfterTheChangesOfAMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		h := g.c.holder("mount")
		g.put("f", wire.ObjectLock{})
		if !h.tryRaise(g.root) {
			t.Fatal("no exclusive lease")
		}
		putting := g.begin(&wire.PutObject{BucketRef: testBucket, Key: "f", If: wire.Condition{Absent: true}}, &wire.BucketObject{})
		h.awaitRecall(g.root)
		g.c.do(h.Conn, &wire.Remove{Parent: g.root, Name: "f"}, &wire.Entry{})
		h.give(g.root, wire.LeaseShared, false)
		h.awaitRecall(g.root)
		pending(t, "the put", putting)
		h.give(g.root, wire.LeaseNone, false)
		ended(t, "the put", putting)
	})
}

func TestStagedFilesOutliveALeaderAndEndWithTheirSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 3, nil)
		published, abandoned := g.stage(), g.stage()
		var upload wire.Upload
		g.c.do(g.Conn, &wire.BeginUpload{BucketRef: testBucket, Key: "u"}, &upload)
		g.c.kill(g.c.leader().name)
		eventually(t, "the gateway has said hello", g.lead().opens.complete)
		if n := g.c.orphansLeft(); n != 2 {
			t.Fatalf("%d of 2 staged files are left", n)
		}
		g.object(&wire.PutObject{BucketRef: testBucket, Key: "f", Inode: published, Size: 5})
		if g.lead().opens.IsOpen(published) {
			t.Error("the published file is still open")
		}
		g.rpc.Close()
		eventually(t, "the abandoned file is removed", func() bool { return g.c.orphansLeft() == 0 })
		next := g.c.dial("next")
		if err := next.Do(g.c.ctx(), root, &wire.PutObject{BucketRef: testBucket, Key: "g", Inode: abandoned}, &wire.BucketObject{}); !errors.Is(err, ashlar.Stale) {
			t.Errorf("publishing a removed file: %v", err)
		}
		g.c.do(next, &wire.GetObject{BucketRef: testBucket, Key: "f"}, &wire.BucketObject{})
		g.c.do(next, &wire.ListParts{UploadRef: wire.UploadRef{BucketRef: testBucket, Key: "u", Upload: upload.ID}}, &upload)
	})
}

// I-13
func TestRootOnAMountCannotChangeALockedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		h, was, other := g.c.holder("mount"), g.put("d/f", wire.ObjectLock{}), g.put("other", wire.ObjectLock{})
		ino := was.Inode
		h.ask(wire.LeaseExclusive, &wire.Open{Inode: ino, Write: true})
		locking := g.begin(&wire.SetObject{BucketRef: testBucket, Key: "d/f", SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}}, &wire.BucketObject{})
		h.give(ino, wire.LeaseShared, true)
		h.give(ino, wire.LeaseNone, true)
		ended(t, "the lock", locking)
		now := g.object(&wire.GetObject{BucketRef: testBucket, Key: "d/f"})
		g.server.snapshot(func() {
			if !slices.ContainsFunc(g.server.cuts, func(m wire.Cut) bool { return m.Layer == was.Data.Layer && slices.Contains(m.Heads, now.Data.Layer) }) {
				t.Errorf("the layer of the old write grants was not frozen: %+v", g.server.cuts)
			}
		})
		dir := h.ask(wire.LeaseShared, &wire.Lookup{Parent: g.root, Name: "d"}).Attr.Inode
		remove := &wire.Remove{Parent: dir, Name: "f"}
		for _, m := range []wire.Message{
			&wire.Open{Inode: ino, Write: true}, &wire.Open{Inode: ino, Truncate: true}, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive},
			&wire.SetAttr{Inode: ino, Valid: wire.SetSize}, &wire.SetAttr{Inode: ino, Valid: wire.SetMode}, &wire.Reserve{Inode: ino, Len: 1},
			&wire.Commit{Inode: ino, Layer: now.Data.Layer, Gen: now.Data.Gen, Size: 9}, &wire.Grow{Inode: ino, Layer: now.Data.Layer, Chunk: 1},
			&wire.RemoveXattr{Inode: ino, Name: "trusted.ashlar.s3"}, &wire.Link{Inode: ino, Parent: dir, Name: "g"}, remove,
			&wire.Rename{OldParent: dir, OldName: "f", NewParent: dir, NewName: "g"}, &wire.Rename{OldParent: g.root, OldName: "other", NewParent: dir, NewName: "f"},
			&wire.Rename{OldParent: g.root, OldName: "d", NewParent: g.root, NewName: "e"},
			&wire.Rename{OldParent: g.root, OldName: "other", NewParent: g.root, NewName: "d", Flags: wire.RenameExchange},
			&wire.CloneInto{Source: other.Inode, Target: ino}, &wire.Clone{Source: other.Inode, Parent: dir, Name: "f", Replace: true},
		} {
			if err := h.Do(g.c.ctx(), ashlar.Cred{Checked: true}, m, &wire.Entry{}); !errors.Is(err, ashlar.NotOwner) {
				t.Errorf("%T%+v: %v", m, m, err)
			}
		}
		if err := h.Do(g.c.ctx(), root, &wire.DeleteVolume{Name: "vol", Force: true}, nil); !errors.Is(err, ashlar.Busy) {
			t.Errorf("delete the volume: %v", err)
		}
		var journal wire.JournalReply
		g.c.do(h.Conn, &wire.Journal{List: []wire.Journaled{{At: 1 << 62, Inode: ino, Body: remove}}}, &journal)
		if got := journal.Results[0].What; got != ashlar.NotOwner {
			t.Errorf("remove in a journal: %v", got)
		}
		if h.tryRaise(ino) {
			t.Error("the lease was raised")
		}
		h.mu.Lock()
		h.held[ino] = wire.LeaseExclusive
		h.mu.Unlock()
		g.c.kill("m1")
		g.c.start(g.c.peers[0])
		eventually(t, "every session has said hello", g.lead().opens.complete)
		if l := g.lead(); l.leases.Blocked(g.Session(), []ashlar.Inode{ino}, wire.LeaseShared) {
			t.Error("a hello has claimed the exclusive lease")
		}
	})
}

// I-3, I-13: the freeze and the lock end in one commit, whichever leader began them.
func TestANewLeaderEndsTheLockWithItsFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		was := g.put("f", wire.ObjectLock{})
		set := &wire.SetObject{BucketRef: testBucket, Key: "f", SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}}
		o := &wire.Operation{Session: g.Session(), Seq: 500, Lowest: 400, Cred: root, If: new(wire.Precondition), Body: set}
		need := &meta.NeedLayerChange{Inode: was.Inode, Layer: was.Data.Layer, Gen: was.Data.Gen + 1, Freeze: true, Op: o}
		if err := g.lead().Change(g.c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) { return "", namespace.BeginLayerChange(tx, need) }); err != nil {
			t.Fatal(err)
		}
		tx := &readTx{store: g.lead().m.store}
		eventually(t, "the freeze is over", func() bool { _, pending := tx.Get(key.LayerChange(need.Layer)); return !pending })
		if got := g.object(&wire.GetObject{BucketRef: testBucket, Key: "f"}); got.Lock != set.Lock || got.Data.Layer == need.Layer {
			t.Errorf("%+v", got)
		}
	})
}

// I-13
func TestRetentionOutlastsAJumpOfTheClockAndEndsWithTheUptime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := &wallClock{Clock: clock.Real}
		g := newS3Gateway(t, 1, func(cfg *Config) { cfg.Clock = clk })
		o := g.put("f", wire.ObjectLock{Mode: wire.Compliance, Until: clk.Wall() + int64(time.Hour)})
		remove := func() error {
			return g.Do(g.c.ctx(), root, &wire.DeleteObject{BucketRef: testBucket, Key: "f", Version: o.Version, Bypass: true}, &wire.BucketObject{})
		}
		clk.off.Store(int64(24 * time.Hour))
		if err := remove(); !errors.Is(err, ashlar.NotOwner) {
			t.Fatalf("after the jump: %v", err)
		}
		restartAt := func(uptime time.Duration) {
			err := g.lead().Change(g.c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
				meta.SetUptime(tx, int64(uptime))
				return "", nil
			})
			if err != nil {
				t.Fatal(err)
			}
			g.c.kill("m1")
			g.c.start(g.c.peers[0])
		}
		restartAt(50 * time.Minute)
		if err := remove(); !errors.Is(err, ashlar.NotOwner) {
			t.Fatalf("after 50 minutes of uptime: %v", err)
		}
		restartAt(70 * time.Minute)
		if err := remove(); err != nil {
			t.Fatalf("after 70 minutes of uptime: %v", err)
		}
	})
}

func TestTheLeaderStoresItsUptimeOnceAnObjectWasLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		l := g.lead()
		advance(11 * time.Second)
		if _, used, _ := meta.Uptime(&readTx{store: l.m.store}); used {
			t.Fatal("the uptime is stored without a lock")
		}
		err := l.Change(g.c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
			meta.SetUptime(tx, -int64(time.Minute))
			return "", nil
		})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the uptime advances", func() bool { stored, _, _ := meta.Uptime(&readTx{store: l.m.store}); return stored > 0 })
	})
}
