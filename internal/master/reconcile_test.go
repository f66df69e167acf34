package master

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// If a restore misses that the disks are newer, a deleted file keeps its size and reads as zeros.
func TestARestoreNoticesNewerDisksAfterAnyNumberOfElections(t *testing.T) {
	t.Parallel()
	const term, index, nonce = 3, 440, 7
	for name, c := range map[string]struct {
		disk   wire.Position
		behind bool
	}{
		"no position":    {wire.Position{}, false},
		"last entry":     {wire.Position{Term: term, Index: index, Nonce: nonce}, false},
		"next entry":     {wire.Position{Term: term, Index: index + 1, Nonce: nonce}, true},
		"one election":   {wire.Position{Term: term + 1, Index: 2 * index, Nonce: nonce + 1}, true},
		"two elections":  {wire.Position{Term: term + 2, Index: 2 * index, Nonce: nonce + 2}, true},
		"many elections": {wire.Position{Term: term + 50, Index: 2 * index, Nonce: nonce + 3}, true},
	} {
		store, err := kv.Open(kv.Options{Dir: "staging", InMemory: true})
		if err != nil {
			t.Fatal(err)
		}
		node := &reachedNode{NodeContents: wire.NodeContents{Disks: []wire.DiskContents{{Position: c.disk}}}}
		r := &reconciliation{tx: newStagedTx(t.Context(), store), oldIndex: index, nodes: []*reachedNode{node}}
		meta.InitCluster(r.tx, &meta.Cluster{})
		key.Store(r.tx, key.Term(term), &termRecord{Start: 1, Nonce: nonce})
		if err := errors.Join(r.beginHistory(), store.Close()); err != nil || r.behind != c.behind {
			t.Errorf("%s: behind is %v, want %v: %v", name, r.behind, c.behind, err)
		}
	}
}

func TestARestoreFromBeforeAnotherRestoreSaysSo(t *testing.T) {
	t.Parallel()
	for onDisk, notes := range map[ashlar.History]int{1: 0, 2: 1} {
		store, err := kv.Open(kv.Options{Dir: "staging", InMemory: true})
		if err != nil {
			t.Fatal(err)
		}
		node := &reachedNode{NodeContents: wire.NodeContents{Disks: []wire.DiskContents{{History: onDisk}}}}
		r := &reconciliation{tx: newStagedTx(t.Context(), store), nodes: []*reachedNode{node}}
		meta.InitCluster(r.tx, &meta.Cluster{History: 1})
		if err := errors.Join(r.beginHistory(), store.Close()); err != nil || len(r.report.Notes) != notes {
			t.Errorf("with history %d on a disk, the notes are %q: %v", onDisk, r.report.Notes, err)
		}
	}
}

// The log archive can lack any number of entries without making a restore inexact, if none has changed a layer.
func TestAnExactRestoreThatLacksEntriesWarnsOfTheTrashAndOfRevokedKeys(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, behind := range []bool{false, true} {
		store, err := kv.Open(kv.Options{Dir: "staging", InMemory: true})
		must(err)
		r := &reconciliation{tx: newStagedTx(t.Context(), store), behind: behind, report: report.MetadataRestore{Exact: true}}
		env := &namespace.Env{Now: 1, Opens: metatest.Opens{}, Placer: metatest.Groups(1), TrashRetention: int64(time.Hour)}
		do := func(m wire.Message) wire.Message {
			reply, _, _, err := meta.Namespace.Evaluate(r.tx, env, &namespace.Call{Cred: &root, Body: m})
			must(err)
			return reply
		}
		key.StoreNumber(r.tx, key.PoolName("default"), uint32(1))
		dir := do(&wire.SetVolume{Name: "v"}).(*wire.VolumeReply).Root
		f := do(&wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile}).(*wire.Entry)
		do(&wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: 1, Size: 1})
		do(&wire.Remove{Parent: dir, Name: "f"})
		must(errors.Join(r.holdCleanup(), store.Close()))
		for _, command := range []string{"ashlar trash list", "ashlar key list"} {
			if strings.Contains(strings.Join(r.report.Notes, "\n"), command) != behind {
				t.Errorf("behind %v: the notes are %q", behind, r.report.Notes)
			}
		}
	}
}

// reconcileWith reconciles empty metadata with a node whose handlers serve installs, and then calls check.
func reconcileWith(t *testing.T, serve func(handlers), check func(*reconciliation)) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := newCluster(t, 1, nil)
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: "n1", Incarnation: 1, Secret: testSecret}
	server, client := rpc.NewServer(id, rpc.ServerOptions{}), rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
	defer server.Close()
	defer client.Close()
	// Unless serve replaces these handlers, no catalog was rebuilt, and only the stored ends of chunks are known.
	served := handlers{}
	for kind, reply := range map[wire.Kind]wire.Message{
		(&wire.ListRebuiltGroups{}).Kind(): &wire.RebuiltGroups{},
		(&wire.GetContentEpoch{}).Kind():   &wire.ContentEpoch{},
		(&wire.GetContentEnd{}).Kind():     &wire.ContentEnd{},
	} {
		served.Handle(kind, func(context.Context, *rpc.Request) (wire.Message, error) { return reply, nil })
	}
	serve(served)
	for kind, h := range served {
		server.Handle(kind, h.usual)
	}
	cfg := &Config{Name: "n1", Addr: c.peers[0].Addr, Dir: c.dir, FS: c.fs, Cluster: testCluster, RPC: client, Clock: clock.Real, Logger: testLogger("n1")}
	cfg.recovery = newRecovery()
	ln, err := c.net.Listen(cfg.Addr)
	must(err)
	go server.Serve(ln)
	store, err := kv.Open(kv.Options{Dir: "staging", InMemory: true})
	must(err)
	defer store.Close()
	r := &reconciliation{c: cfg, tx: newStagedTx(t.Context(), store)}
	r.progress = func(string, uint64, uint64) {}
	meta.InitCluster(r.tx, &meta.Cluster{})
	_, err = r.run(t.Context())
	must(err)
	check(r)
}

// serveHalfMadeFreeze serves two disks that are in sync in one group. Only one of them has made a freeze.
func serveHalfMadeFreeze(server handlers, frozen wire.UUID) {
	g := ashlar.Group{ID: 1, Pool: 1, Epoch: 5, Members: []ashlar.Member{{Disk: 1, State: ashlar.InSync}, {Disk: 2, State: ashlar.InSync}}}
	node := &wire.NodeContents{Name: "n1", Disks: make([]wire.DiskContents, 2)}
	for i := range node.Disks {
		node.Disks[i].UUID, node.Disks[i].Replicas = wire.UUID{byte(i + 1)}, []wire.Replica{{Config: g, LastInSync: g.Epoch}}
	}
	server.Handle((&wire.GetNodeContents{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) { return node, nil })
	server.Handle((&wire.ListChunks{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) { return &wire.ChunkPage{}, nil })
	server.Handle((&wire.ListLayers{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		page, l := new(wire.LayerPage), ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 100)
		if r.Msg.(*wire.ListLayers).Disk == frozen {
			page.Generations = []wire.ObjectGen{{Layer: l, Gen: 2}}
			page.Stacks = []wire.Stacked{{Layer: l + 1, Parent: l, Hidden: wire.HiddenNone}, {Layer: l + 2, Parent: l, Hidden: wire.HiddenNone}}
		}
		return page, nil
	})
}

// No position shows that the metadata lacks the freeze. A replica without it would read the new layers as zeros. I-5
func TestARestoreThatFindsAnUnknownFreezeComparesTheReplicas(t *testing.T) {
	t.Parallel()
	for name, frozen := range map[string]wire.UUID{"first replica": {1}, "second replica": {2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reconcileWith(t, func(s handlers) { serveHalfMadeFreeze(s, frozen) }, func(r *reconciliation) {
					v, err := placement.Load(r.tx)
					if err != nil {
						t.Fatal(err)
					}
					if g := v.Group(1); r.report.Exact || g.Count(ashlar.InSync) != 1 || v.Disks[g.Members[g.Primary()].Disk].UUID != frozen {
						t.Errorf("exact is %v, and the members are %+v", r.report.Exact, g.Members)
					}
				})
			})
		})
	}
}
