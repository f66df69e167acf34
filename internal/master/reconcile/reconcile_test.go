package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	chunkSize = ashlar.ChunkSizeMin
	backedUp  = int64(time.Hour) // the time of the metadata
)

type memTx struct {
	metatest.Mem
	gets int
}

func (m *memTx) Get(k []byte) ([]byte, bool) {
	m.gets++
	return m.Mem.Get(k)
}

func (m *memTx) Flush() error {
	m.Commit()
	return nil
}

// world is metadata with the volume v, and the disks of its groups 1 to 6.
type world struct {
	*testing.T
	meta     memTx
	scratch  *memTx // of the last run
	root     ashlar.Inode
	groups   []placement.GroupSource
	firstNew ashlar.LayerID
	layers   map[ashlar.PGID]*wire.LayerPage
	chunks   map[ashlar.PGID][]wire.ChunkSummary

	now    int64
	placer metatest.Groups

	exact      bool
	contentEnd uint32          // of all chunks; 0 for their stored end
	peer       *wire.LayerPage // of a second replica of group 1
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, now: backedUp - 1, placer: 1, layers: map[ashlar.PGID]*wire.LayerPage{}, chunks: map[ashlar.PGID][]wire.ChunkSummary{}}
	for g := ashlar.PGID(1); g <= 6; g++ {
		w.groups, w.layers[g] = append(w.groups, placement.GroupSource{ID: g, Node: new(wire.NodeContents), Pool: &placement.Pool{ID: 1, Name: "default"}}), new(wire.LayerPage)
	}
	key.StoreNumber(&w.meta, key.PoolName("default"), uint32(1))
	w.root = w.do(&wire.SetVolume{Name: "v", Policy: ashlar.Policy{ChunkSize: chunkSize, StripeWidth: 2, StripeUnit: chunkSize}}).(*wire.VolumeReply).Root
	return w
}

func (w *world) ok(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) try(m wire.Message, cutDone bool) (wire.Message, error) {
	env := &namespace.Env{Now: w.now, Opens: metatest.Opens{}, Placer: w.placer, LayerChangeDone: func(ashlar.LayerID, ashlar.Generation) bool { return cutDone }}
	reply, _, _, err := meta.Namespace.Evaluate(namespace.WithSnapshots(&w.meta, w.ok), env, &namespace.Call{Cred: &ashlar.Cred{}, Body: m})
	return reply, err
}

func (w *world) do(m wire.Message) wire.Message {
	w.Helper()
	reply, err := w.try(m, true)
	w.ok(err)
	return reply
}

// file creates a file whose data is in group 1, in the metadata only.
func (w *world) file(name string, size uint64) *wire.Entry {
	e := w.do(&wire.Make{Parent: w.root, Name: name, Type: ashlar.TypeFile}).(*wire.Entry)
	w.do(&wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: 1, Size: size})
	return e
}

// beginCut leaves an operation waiting for its truncation or freeze.
func (w *world) beginCut(m wire.Message) {
	_, err := w.try(m, false)
	w.ok(namespace.BeginLayerChange(&w.meta, err.(*namespace.NeedLayerChange)))
}

func (w *world) lookup(path ...string) *wire.Entry {
	w.Helper()
	e := &wire.Entry{Attr: ashlar.Attr{Inode: w.root}}
	for _, name := range path {
		e = w.do(&wire.Lookup{Parent: e.Attr.Inode, Name: name}).(*wire.Entry)
	}
	return e
}

// backUp marks the time of the metadata, and returns the first of the layers that are newer.
func (w *world) backUp() ashlar.LayerID {
	id, err := key.NextN(&w.meta, key.VolumePartition, key.CounterID, 1000)
	w.ok(err)
	w.firstNew = ashlar.InPartition[ashlar.LayerID](key.VolumePartition, id)
	return w.firstNew
}

// chunk puts a chunk on the disks. All but the first of a file are striped over two groups.
func (w *world) chunk(g ashlar.PGID, l ashlar.LayerID, index, end uint32, owner ashlar.Inode, modified int64) {
	origin := wire.Origin{Owner: owner, Width: uint8(1 + min(index, 1)), Unit: chunkSize, First: min(index, 1), Hint: "v:/dir/name"}
	w.chunks[g] = append(w.chunks[g], wire.ChunkSummary{
		ChunkKey: wire.ChunkKey{Layer: l, Index: index}, Size: chunkSize, End: end, Cover: chunkSize, Modified: modified, Origin: origin,
	})
}

func (w *world) gen(g ashlar.PGID, l ashlar.LayerID, gen ashlar.Generation) {
	w.layers[g].Generations = append(w.layers[g].Generations, wire.ObjectGen{Layer: l, Gen: gen})
}

func (w *world) stack(g ashlar.PGID, parent ashlar.LayerID, over ...ashlar.LayerID) {
	for _, l := range over {
		w.layers[g].Stacks = append(w.layers[g].Stacks, wire.Stacked{Layer: l, Parent: parent, Hidden: wire.HiddenNone})
	}
}

// run reconciles the metadata, and returns the counts of changes.
func (w *world) run() map[string]uint64 {
	w.Helper()
	w.scratch = new(memTx)
	r := New(Config{Meta: &w.meta, Scratch: w.scratch, Groups: w.groups, FirstNew: w.firstNew, Behind: true, Now: 2 * backedUp, Dir: []string{"found"}, Progress: func(uint64) {},
		Exact: w.exact, ContentEnd: func(_ *placement.GroupSource, c *wire.ChunkSummary) (uint32, error) {
			return cmp.Or(w.contentEnd, c.End), nil
		}})
	if w.peer != nil {
		w.groups[0].Peers = []wire.UUID{{1}}
		w.ok(r.AddPeerLayers(1, w.peer))
	}
	for g, page := range w.layers {
		w.ok(cmp.Or(r.AddLayers(g, page), r.AddChunks(g, w.chunks[g], backedUp)))
	}
	got, err := r.Finish()
	w.ok(err)
	return got
}

// reconcile runs, and checks the counts of changes.
func (w *world) reconcile(want map[string]uint64) {
	w.Helper()
	if got := w.run(); !maps.Equal(got, want) {
		w.Fatalf("the changes are %v, want %v", got, want)
	}
	if deletions, _ := namespace.Deletions(&w.meta, 0, 10); slices.ContainsFunc(deletions, func(d namespace.Deletion) bool { return d.Layer >= w.firstNew }) {
		w.Fatalf("newer data is to be deleted: %v", deletions)
	}
}

func (w *world) want(e *wire.Entry, layer ashlar.LayerID, gen ashlar.Generation, size uint64) {
	w.Helper()
	if e.Object.Layer != layer || e.Object.Gen != gen || e.Attr.Size != size {
		w.Fatalf("the file has layer %x, generation %d and size %d, want %x, %d and %d", e.Object.Layer, e.Object.Gen, e.Attr.Size, layer, gen, size)
	}
}

func TestAFileThatGrewIntoOtherGroupsGetsTheirLayout(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	w.backUp()
	w.chunk(1, f.Object.Layer, 0, chunkSize, f.Attr.Inode, backedUp+1)
	w.chunk(5, f.Object.Layer, 4, 7, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1})
	e := w.lookup("f")
	w.want(e, f.Object.Layer, 1, 4*chunkSize+7)
	if at, err := e.Object.Layout.Locate(4*chunkSize, 1); err != nil || at.Group != 5 || slices.Contains(e.Object.Layout.AllGroups(), 0) {
		t.Fatalf("the layout %+v puts chunk 4 at %+v, %v", e.Object.Layout, at, err)
	}
}

func TestATruncationOfTheBackupThatHasFinishedDoesNotCutNewerData(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 100)
	w.beginCut(&wire.SetAttr{Inode: f.Attr.Inode, Valid: wire.SetSize, Size: 5})
	w.backUp()
	w.gen(1, f.Object.Layer, 2)
	w.chunk(1, f.Object.Layer, 0, 50, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeTruncated: 1})
	w.want(w.lookup("f"), f.Object.Layer, 2, 50)
	if cuts, _ := namespace.LayerChanges(&w.meta, key.VolumePartition); len(cuts) != 0 {
		t.Fatalf("the truncation is still pending: %v", cuts)
	}
}

func TestAFreezeThatReachedOnlySomeGroupsIsCompleted(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	head := w.backUp()
	w.chunk(1, f.Object.Layer, 0, chunkSize, f.Attr.Inode, backedUp+1)
	w.chunk(2, f.Object.Layer, 1, 9, f.Attr.Inode, backedUp+1)
	w.gen(1, f.Object.Layer, 2)
	w.stack(1, f.Object.Layer, head, head+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeSnapshotted: 1})
	cuts, err := namespace.LayerChanges(&w.meta, key.VolumePartition)
	if w.ok(err); len(cuts) != 1 || cuts[0].Gen != 2 || !slices.Equal(cuts[0].Cuts[0].Heads, []ashlar.LayerID{head, head + 1}) {
		t.Fatalf("the pending operations are %+v", cuts)
	}
	w.ok(meta.Namespace.FinishLayerChange(&w.meta, 0, f.Object.Layer))
	w.want(w.lookup("f"), head, 1, chunkSize+9)
}

func TestAFileWhoseUnwrittenLayerWasMergedKeepsItsData(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	clone := &wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "snapshot"}
	w.beginCut(clone)
	w.do(clone)
	snapshot := w.lookup("snapshot").Object.Layer
	head := w.backUp()
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.stack(1, f.Object.Layer, snapshot, head) // a later snapshot was taken and deleted
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeSnapshotted: 1, report.ChangeRecovered: 1})
	w.want(w.lookup("f"), head, 1, 10)
	w.want(w.lookup("snapshot"), snapshot, 1, 10)
	if n := namespace.CountMerges(&w.meta, 10); n != 0 {
		t.Fatalf("%d layers are to be merged", n)
	}
}

func TestASourceDoesNotTakeTheLayerOfItsTruncatedClone(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	head := w.backUp()
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.gen(1, f.Object.Layer, 2)
	w.stack(1, f.Object.Layer, head, head+1)
	w.gen(1, head+1, 2)
	w.chunk(1, head+1, 0, 3, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeSnapshotted: 1, report.ChangeRecovered: 2})
	w.want(w.lookup("f"), head, 1, 10)
	if got := w.lookup("found", "files", "dir", "name").Object.Layer; got != head+1 {
		t.Fatalf("the clone has layer %x", got)
	}
}

// A snapshot and its file were frozen one after the other. Upward merges have left one layer of each freeze.
func TestAFileKeepsAWrittenLayerWhoseSiblingHasThePrecedingNumber(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	snapshot := w.backUp() + 3
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.gen(1, f.Object.Layer, 2)
	w.stack(1, f.Object.Layer, snapshot, snapshot+1)
	w.chunk(1, snapshot+1, 0, 3, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeSnapshotted: 1, report.ChangeRecovered: 2})
	w.want(w.lookup("f"), snapshot+1, 1, 10)
}

func TestANewFileKeepsItsInodeSoThatItsCreationCannotBeRepeated(t *testing.T) {
	w := newWorld(t)
	ino := ashlar.Inode(w.backUp())
	w.chunk(1, ashlar.LayerID(ino)+1, 0, 10, ino, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeRecovered: 1})
	if got := w.lookup("found", "files", "dir", "name").Attr.Inode; got != ino {
		t.Fatalf("the file has inode %x, want %x", got, ino)
	}
}

func TestAFileKeepsTheLayerThatAFreezeOfTheBackupGaveIt(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	w.beginCut(&wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "snapshot"})
	head := w.backUp() - 2
	w.gen(1, f.Object.Layer, wire.GenerationMerged)
	w.chunk(1, head, 0, 10, 0, 1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1})
	w.want(w.lookup("f"), head, 1, 10)
}

func TestAFileDoesNotTakeTheEmptyLayerOfADeletedSnapshot(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	w.beginCut(&wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "snapshot"})
	head := w.backUp() - 2
	w.gen(1, f.Object.Layer, wire.GenerationMerged)
	w.chunk(1, head, 0, 10, f.Attr.Inode, 1)
	w.stack(1, f.Object.Layer, head+1) // the group still has the record of the snapshot's layer
	w.reconcile(map[string]uint64{report.ChangeWritten: 1})
	if _, deleted := w.meta.Get(key.Deletion(head + 1)); !deleted {
		t.Error("the record is not deleted")
	}
	w.want(w.lookup("f"), head, 1, 10)
}

func TestTheDataOfAnOpenFileWithoutANameIsKept(t *testing.T) {
	w := newWorld(t)
	f := w.do(&wire.Make{Parent: w.root, Type: ashlar.TypeFile, Unnamed: true, Open: true}).(*wire.Entry)
	w.backUp()
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.reconcile(map[string]uint64{report.ChangeRecovered: 1})
	w.ok(namespace.Reap(&w.meta, f.Attr.Inode))
	if _, doomed := w.meta.Get(key.Deletion(f.Object.Layer)); doomed {
		t.Fatal("the data is to be deleted")
	}
	w.want(w.lookup("found", "files", "dir", "name"), f.Object.Layer, 1, 10)
}

func TestAFileIsEmptiedOnlyIfItsGroupHasAnswered(t *testing.T) {
	for unavailable, want := range map[bool]map[string]uint64{true: {report.ChangeIncomplete: 1}, false: {report.ChangeDeleted: 1}} {
		w := newWorld(t)
		w.file("f", 10)
		w.backUp()
		w.groups[0].Unavailable = unavailable
		w.reconcile(want)
		if size := w.lookup("f").Attr.Size; (size == 10) != unavailable {
			t.Errorf("unavailable %v: the size is %d", unavailable, size)
		}
	}
}

func TestAnImageGrowsToTheDataThatWasWrittenAfterAResize(t *testing.T) {
	const description = `{"block_size":512,"inode":%d,"name":"a","size":%d}`
	w := newWorld(t)
	f, name := w.file("a", 1024), ashlar.ImageDocument("default", "a")
	_, _, _, err := document.Evaluate(&w.meta, &wire.PutDocuments{Documents: []wire.Document{{Name: name, Value: fmt.Appendf(nil, description, f.Attr.Inode, 1024)}}}, wire.LatestCapability)
	w.ok(err)
	w.backUp()
	w.chunk(1, f.Object.Layer, 0, 4000, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1})
	w.want(w.lookup("a"), f.Object.Layer, 1, 4096)
	got, _, err := document.Value(&w.meta, name)
	if w.ok(err); string(got) != fmt.Sprintf(description, f.Attr.Inode, 4096) {
		t.Fatalf("the image's description is %s", got)
	}
}

// After the backup, the source was deleted. The clone was frozen, and its layer was merged downwards.
func TestADeletedFileDoesNotTakeTheLayerOfItsMergedClone(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	clone := &wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "clone"}
	w.beginCut(clone)
	w.do(clone)
	head := w.backUp()
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.gen(1, w.lookup("clone").Object.Layer, wire.GenerationMerged)
	w.stack(1, f.Object.Layer, head)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeSnapshotted: 1, report.ChangeDeleted: 1, report.ChangeRecovered: 1})
	w.want(w.lookup("clone"), head, 1, 10)
}
