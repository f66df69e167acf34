package master

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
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
		r := &reconciliation{tx: newStagedTx(t.Context(), store), behind: behind, report: ashlar.MetadataRestore{Exact: true}}
		env := &namespace.Env{Now: 1, Opens: metatest.Opens{}, Placer: metatest.Groups(1), TrashRetention: int64(time.Hour)}
		do := func(m wire.Message) wire.Message {
			reply, _, _, err := namespace.Evaluate(r.tx, env, &namespace.Call{Cred: &root, Body: m})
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
