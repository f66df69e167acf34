package reconcile

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/meta/ownertest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

var histories = flag.Int("histories", 1000, "how many random histories to restore")

// content has a value for each block of a file, and 0 for zeros.
type content [fileBlocks]int

type modelSnapshot struct {
	*wire.VolumeSnapshot
	files map[ashlar.Inode]content
}

// history is a world whose operations change both the metadata and a model of the disks.
type history struct {
	*world
	disks     map[ashlar.PGID]modelGroup
	names     map[ashlar.Inode]string
	files     map[ashlar.Inode]content
	versions  map[ashlar.Inode][]content
	snapshots []*modelSnapshot
	counter   int
	steps     []string

	upwards func() bool // whether the next merge goes upwards
	// ambiguous allows wrong results that the restore lists. Different histories of clones can leave the same disks.
	ambiguous bool
	// replacing says that clones and rollbacks replace the layers of existing files.
	replacing bool

	// These fields describe the time between the backup and the restore.
	replaced   map[ashlar.Inode]bool // a clone or a rollback has given the file another layer
	keptLayer  map[ashlar.Inode]bool // the disks still have the file's old layer, and have not frozen or truncated it
	rolledBack bool

	// These fields are as of the backup.
	backup       memTx
	oldFiles     map[ashlar.Inode]content
	oldSnapshots []*modelSnapshot
	saved        map[content]bool        // the contents that these snapshots still have after the restore
	oldSizes     map[ashlar.Inode]uint64 // of the files that have not changed since
}

func newHistory(t *testing.T) *history {
	h := &history{world: newWorld(t), disks: map[ashlar.PGID]modelGroup{1: {}, 2: {}}, names: map[ashlar.Inode]string{}, files: map[ashlar.Inode]content{}}
	h.now, h.placer, h.versions = 0, 2, map[ashlar.Inode][]content{}
	h.upwards, h.saved = func() bool { return false }, map[content]bool{}
	h.replaced, h.keptLayer = map[ashlar.Inode]bool{}, map[ashlar.Inode]bool{}
	_, err := key.NextN(&h.meta, 0, key.CounterGroup, uint64(len(h.groups)))
	h.ok(err)
	h.do(&wire.SetOwnerQuota{Root: h.root, Owner: wire.QuotaOwner{Default: true}, Set: wire.QuotaBytes, Bytes: 1})
	_, err = namespace.CountOwners(&h.meta, 10)
	h.ok(err)
	return h
}

// disk returns the model of a group. A restore can add groups to a layout.
func (h *history) disk(id ashlar.PGID) modelGroup {
	if h.disks[id] == nil {
		h.disks[id] = modelGroup{}
	}
	return h.disks[id]
}

func (h *history) step(format string, args ...any) {
	h.now += int64(10 * time.Second)
	h.steps = append(h.steps, fmt.Sprintf(format, args...))
}

func (h *history) next() int {
	h.counter++
	return h.counter
}

func (h *history) inode(ino ashlar.Inode) *namespace.Inode {
	i := new(namespace.Inode)
	_, err := key.Load(&h.meta, key.Inode(ino), i)
	h.ok(err)
	return i
}

// cutIfNeeded makes the truncation or freeze that an error asks for, and returns it.
func (h *history) cutIfNeeded(err error) *namespace.NeedLayerChange {
	need, ok := errors.AsType[*namespace.NeedLayerChange](err)
	if !ok {
		h.ok(err)
		return nil
	}
	h.ok(namespace.BeginLayerChange(&h.meta, need))
	if c := need.Cuts[0]; need.Freeze {
		h.steps = append(h.steps, fmt.Sprintf("(freeze %d %d %d)", c.Layer&0xffff, c.Heads[0]&0xffff, c.Heads[1]&0xffff))
	}
	for _, c := range need.Cuts {
		h.disks[c.Group].cut(&c, h.now)
	}
	return need
}

func (h *history) unshare(ino ashlar.Inode) {
	if need := h.cutIfNeeded(namespace.Unshare(&h.meta, ino)); need != nil {
		h.ok(meta.Namespace.FinishLayerChange(&h.meta, h.now, need.Layer))
	}
}

// operate evaluates an operation that may need a layer change.
func (h *history) operate(m wire.Message) wire.Message {
	reply, err := h.try(m, false)
	if need := h.cutIfNeeded(err); need != nil {
		reply = h.do(m)
		h.ok(meta.Namespace.FinishLayerChange(&h.meta, h.now, need.Layer))
	}
	return reply
}

func (h *history) create(blocks ...int) ashlar.Inode {
	name := fmt.Sprint("f", h.next())
	h.step("create %s", name)
	ino := h.do(&wire.Make{Parent: h.root, Name: name, Type: ashlar.TypeFile}).(*wire.Entry).Attr.Inode
	h.names[ino] = name
	for _, b := range blocks {
		h.write(ino, b)
	}
	return ino
}

func (h *history) write(ino ashlar.Inode, block int) {
	h.unshare(ino)
	index, data := uint32(block/chunkBlocks), h.files[ino]
	data[block] = h.next()
	h.step("write %s[%d]=%d", h.names[ino], block, data[block])
	h.do(&wire.Grow{Inode: ino, Layer: h.inode(ino).Object.Layer, Chunk: index})
	o := h.inode(ino).Object
	g, _ := o.Layout.Group(index)
	s, _ := o.Layout.SegmentOf(index)
	origin := wire.Origin{Owner: ino, UID: 7, GID: 8, Width: uint8(len(s.Groups)), Unit: s.StripeUnit, First: s.First, Hint: "v:/" + h.names[ino]}
	h.disks[g].edit(o.Layer, index, origin, h.now-1).blocks[block%chunkBlocks] = data[block]
	h.do(&wire.Commit{Inode: ino, Layer: o.Layer, Gen: o.Gen, Size: uint64(block+1) * blockSize, Mtime: h.now})
	h.change(ino, data)
}

func (h *history) change(ino ashlar.Inode, data content) {
	h.files[ino], h.versions[ino] = data, append(h.versions[ino], data)
	delete(h.oldSizes, ino)
}

func (h *history) resize(ino ashlar.Inode, blocks int) {
	h.step("resize %s to %d", h.names[ino], blocks)
	if blocks > 0 {
		h.unshare(ino)
	}
	h.operate(&wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: uint64(blocks) * blockSize})
	data := h.files[ino]
	clear(data[blocks:])
	h.change(ino, data)
}

func (h *history) clone(source ashlar.Inode) ashlar.Inode {
	name := fmt.Sprint("f", h.next())
	h.step("clone %s to %s", h.names[source], name)
	ino := h.operate(&wire.Clone{Source: source, Parent: h.root, Name: name}).(*wire.Entry).Attr.Inode
	h.names[ino], h.files[ino] = name, h.files[source]
	return ino
}

func (h *history) cloneFrom(s *modelSnapshot, source ashlar.Inode) ashlar.Inode {
	name := fmt.Sprint("f", h.next())
	h.step("clone %s/%s to %s", s.Name, h.names[source], name)
	saved := ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(s.Root), uint64(source))
	ino := h.operate(&wire.Clone{Source: saved, Parent: h.root, Name: name}).(*wire.Entry).Attr.Inode
	h.names[ino], h.files[ino] = name, s.files[source]
	return ino
}

func (h *history) remove(ino ashlar.Inode) {
	h.step("remove %s", h.names[ino])
	h.do(&wire.Remove{Parent: h.root, Name: h.names[ino]})
	delete(h.files, ino)
}

func (h *history) takeSnapshot() *modelSnapshot {
	name := fmt.Sprint("s", h.next())
	h.step("snapshot %s", name)
	s := &modelSnapshot{h.snapshot(name), maps.Clone(h.files)}
	h.snapshots = append(h.snapshots, s)
	return s
}

func (h *history) deleteSnapshot(s *modelSnapshot) {
	h.step("delete %s", s.Name)
	volume := namespace.VolumeOfInode(&h.meta, h.root)
	h.do(&wire.DeleteSnapshot{Volume: volume, ID: s.ID})
	for d := (&snapshot.Deletion{Volume: volume, ID: s.ID}); d != nil; {
		var err error
		d, err = d.Continue(&h.meta, 100)
		h.ok(err)
	}
	h.snapshots = slices.DeleteFunc(h.snapshots, func(other *modelSnapshot) bool { return other == s })
}

// allSteps is enough for cleanUp to finish.
const allSteps = 1000

// cleanUp makes the pending deletions, and up to limit steps of the merges.
func (h *history) cleanUp(limit int) {
	h.step("clean up for %d steps", limit)
	for {
		deletions, err := namespace.Deletions(&h.meta, 0, allSteps)
		h.ok(err)
		for _, d := range deletions {
			for _, g := range d.Groups {
				h.disk(g).remove(d.Layer)
				h.ok(namespace.DeletionDone(&h.meta, g, []ashlar.LayerID{d.Layer}))
			}
		}
		merges, _, err := namespace.Merges(&h.meta, 0, 100)
		if h.ok(err); len(merges) == 0 || limit == 0 {
			return
		}
		limit = h.merge(&merges[0], limit)
	}
}

// deleteInGroup makes the pending deletions in only one group.
func (h *history) deleteInGroup(g ashlar.PGID) {
	h.step("delete in group %d", g)
	deletions, err := namespace.Deletions(&h.meta, 0, allSteps)
	h.ok(err)
	for _, d := range deletions {
		h.disk(g).remove(d.Layer)
	}
}

// merge continues a merge, and returns how many of the steps are left.
func (h *history) merge(m *namespace.Merging, steps int) int {
	tombstone := func(id ashlar.LayerID) bool {
		return slices.ContainsFunc(m.AllGroups, func(g ashlar.PGID) bool { return h.disk(g).layer(id).gen == wire.GenerationMerged })
	}
	method := m.Method
	switch {
	case method == namespace.MergeDown:
	case tombstone(m.Layer):
		method = namespace.MergeUp
	case tombstone(m.Child) && !m.Writable:
		method = namespace.MergeDown
	case method != namespace.MergeUndecided:
	case h.upwards():
		method = namespace.MergeUp
	case m.Writable:
		method = namespace.MergePrune
	default:
		method = namespace.MergeDown
	}
	if method != m.Method {
		_, err := namespace.BeginMerge(&h.meta, m, method)
		h.ok(err)
	}
	h.steps = append(h.steps, fmt.Sprintf("(%s %d %d)", [...]string{"up", "", "down", "prune"}[method], m.Layer&0xffff, m.Child&0xffff))
	for _, id := range m.Groups {
		for g, done := h.disk(id), false; !done; steps-- {
			switch {
			case steps == 0:
				return 0
			case method == namespace.MergeUp:
				done = g.mergeUp(m.Layer, m.Child, m.Origin, h.now)
			case method == namespace.MergeDown:
				done = g.mergeDown(m.Layer, m.Child, h.now)
			default:
				g.prune(m.Layer, m.Child, h.now)
				done = true
			}
		}
	}
	h.ok(namespace.MergeDone(&h.meta, m, func(ashlar.PGID) bool { return false }))
	return steps
}

func (h *history) expireTombstones() {
	h.step("expire tombstones")
	for _, g := range h.disks {
		maps.DeleteFunc(g, func(id ashlar.LayerID, l *modelLayer) bool {
			_, used := h.meta.Get(key.Layer(id))
			return l.gen == wire.GenerationMerged && l.stack.Layer == 0 && !used
		})
	}
}

func (h *history) takeBackup() {
	h.step("back up")
	h.meta.Scan(nil, []byte{0xff, 0xff, 0xff}, func(k, v []byte) bool {
		h.backup.Set(k, v)
		return true
	})
	h.now, h.oldFiles, h.oldSnapshots = backedUp, maps.Clone(h.files), slices.Clone(h.snapshots)
	h.oldSizes, h.replaced, h.rolledBack = map[ashlar.Inode]uint64{}, map[ashlar.Inode]bool{}, false
	for ino := range h.files {
		h.oldSizes[ino] = h.inode(ino).Attr.Size
	}
}

// restore reconciles the backup with the disks, and returns the counts of changes.
func (h *history) restore() map[string]uint64 {
	h.step("restore")
	h.meta = h.backup
	h.backUp()
	for id, g := range h.disks {
		h.layers[id], h.chunks[id] = g.contents()
		for ino := range h.oldFiles {
			o := h.inode(ino).Object
			if l := g[o.Layer]; l != nil && l.gen <= o.Gen && (len(l.chunks) > 0 || l.stack.Layer != 0) {
				h.keptLayer[ino] = true
			}
		}
	}
	return h.run()
}

// finishCuts makes the pending truncations and freezes, as a new leader does.
func (h *history) finishCuts() {
	cuts, err := namespace.LayerChanges(&h.meta, key.VolumePartition)
	h.ok(err)
	for _, need := range cuts {
		for _, c := range need.Cuts {
			h.disk(c.Group).cut(&c, h.now)
		}
		h.ok(meta.Namespace.FinishLayerChange(namespace.WithSnapshots(&h.meta, h.ok), h.now, need.Layer))
	}
}

// deleteAgain deletes the snapshots and files that the restore has brought back, as the manual advises.
func (h *history) deleteAgain() {
	for _, s := range h.oldSnapshots {
		if !slices.Contains(h.snapshots, s) {
			h.deleteSnapshot(s)
		}
	}
	h.oldSnapshots = slices.DeleteFunc(h.oldSnapshots, func(s *modelSnapshot) bool { return !slices.Contains(h.snapshots, s) })
	for _, ino := range slices.Sorted(maps.Keys(h.oldFiles)) {
		if _, kept := h.files[ino]; !kept {
			h.remove(ino)
		}
	}
}

// read returns the content of a file. It returns false if a read would fail.
func (h *history) read(o wire.Object, size uint64) (data content, ok bool) {
	for b := range int(size / blockSize) {
		index := uint32(b / chunkBlocks)
		id, ok := o.Layout.Group(index)
		if !ok || o.Layout.Limit > 0 && index >= o.Layout.Limit {
			continue
		}
		g := h.disks[id]
		if _, lost := h.meta.Get(key.LostGroup(id)); lost || g != nil && g.layer(o.Layer).gen > o.Gen {
			return data, false
		}
		if g != nil {
			data[b] = g.read(o.Layer, b)
		}
	}
	return data, true
}

// listed returns the paths that the restore reports as changed.
func (h *history) listed() map[string]bool {
	listed := map[string]bool{}
	lo, hi := key.Range(0, key.KindChanged)
	h.meta.Scan(lo, hi, func(_, v []byte) bool {
		var c Change
		h.ok(key.Decode(v, &c))
		listed[c.Name] = listed[c.Name] || !slices.Equal(c.Changes, []string{report.ChangeSnapshotted})
		return true
	})
	return listed
}

func (h *history) namedFiles() (out []*namespace.Inode) {
	lo, hi := key.Range(key.VolumePartition, key.KindInode)
	h.meta.Scan(lo, hi, func(k, v []byte) bool {
		i := new(namespace.Inode)
		h.ok(key.Decode(v, i))
		if i.Attr.Inode = ashlar.Inode(key.Tail64(k, 0)); i.Attr.Type == ashlar.TypeFile && i.Attr.Nlink > 0 {
			out = append(out, i)
		}
		return true
	})
	return out
}

func (h *history) fail(format string, args ...any) {
	h.Helper()
	h.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(h.steps, "\n"))
}

// checkSnapshots checks the snapshots of the backup.
func (h *history) checkSnapshots() {
	listed := h.listed()
	for _, s := range h.oldSnapshots {
		for ino, want := range s.files {
			e, kept := h.inSnapshot(s.VolumeSnapshot, &wire.Entry{Attr: ashlar.Attr{Inode: ino}}), slices.Contains(h.snapshots, s)
			got, readable := h.read(e.Object, e.Attr.Size)
			h.saved[got] = h.saved[got] || got == want
			excused := listed["v:/.snapshots/"+s.Name] && (!kept || h.ambiguous)
			if got != want && !excused {
				h.fail("%s in snapshot %s has %v, want %v (readable: %v)", h.names[ino], s.Name, got, want, readable)
			}
		}
	}
}

// checkFiles checks the files of the backup. A removed or emptied file may have any of its versions.
func (h *history) checkFiles() {
	listed := h.listed()
	for _, i := range h.namedFiles() {
		ino, name := i.Attr.Inode, h.names[i.Attr.Inode]
		got, readable := h.read(i.Object, i.Attr.Size)
		old, known := h.oldFiles[ino]
		_, reported := listed["v:/"+name] // also if it is only snapshotted
		switch want := h.files[ino]; {
		case !readable:
			h.fail("file %x is unreadable", ino)
		case !known:
		case want == content{}:
			if got != want && got != old && !slices.Contains(h.versions[ino], got) && !listed["v:/"+name] {
				h.fail("%s has %v, which it never had, and is not listed", name, got)
			}
		case h.replacing && reported: // any inferred layer can be wrong
		case got != want && got == old && h.replaced[ino] && h.keptLayer[ino]: // see TestTheDisksDoNotShowThatAFileWasReplacedIfASnapshotKeepsItsLayer
		case got != want && !(h.ambiguous && listed["v:/"+name]):
			h.fail("%s has %v, want %v", name, got, want)
		case got == want && h.oldSizes[ino] != 0 && h.oldSizes[ino] != i.Attr.Size:
			h.fail("the unchanged file %s has %d bytes instead of %d", name, i.Attr.Size, h.oldSizes[ino])
		}
	}
}

// check checks that the data of each file is under its inode or in lost+found.
func (h *history) check() {
	h.checkSnapshots()
	h.checkFiles()
	if problems := ownertest.Check(&h.meta); len(problems) > 0 {
		h.fail("%q", problems)
	}
	recovered := map[content]bool{{}: true}
	restored := map[ashlar.Inode]content{}
	for _, i := range h.namedFiles() {
		data, _ := h.read(i.Object, i.Attr.Size)
		if _, known := h.oldFiles[i.Attr.Inode]; known {
			restored[i.Attr.Inode] = data
		} else {
			recovered[data] = true
		}
	}
	for ino, data := range h.files {
		if h.rolledBack && h.saved[data] { // a repeated rollback brings it back
			continue
		}
		if restored[ino] != data && !recovered[data] {
			h.fail("the data %v of %s is neither in that file nor in lost+found", data, h.names[ino])
		}
	}
}

// checkKeptSnapshots checks that some file or snapshot has the data of each snapshot that was not deleted.
func (h *history) checkKeptSnapshots() {
	found := map[content]bool{{}: true}
	for _, i := range h.namedFiles() {
		data, _ := h.read(i.Object, i.Attr.Size)
		found[data] = true
	}
	for _, s := range h.snapshots {
		for ino, data := range s.files {
			if !found[data] && !h.saved[data] {
				h.fail("the data %v of %s in snapshot %s is gone", data, h.names[ino], s.Name)
			}
		}
	}
}

// restoreAndCheck restores the backup. It checks the result before and after the cleanup.
func (h *history) restoreAndCheck() {
	h.restore()
	h.finishCuts()
	h.check()
	h.cleanUp(allSteps)
	h.check()
	h.checkKeptSnapshots()
	h.deleteAgain()
	h.cleanUp(allSteps)
	h.check()
}

// rotate changes files, and takes and deletes snapshots or clones of them.
func (h *history) rotate(rng *rand.Rand, rounds int, clones bool) {
	for range rounds {
		if h.replacing {
			h.replaceAtRandom(rng)
		}
		files := slices.Sorted(maps.Keys(h.files))
		if len(files) == 0 {
			files = append(files, h.create(rng.IntN(fileBlocks)))
		}
		ino := files[rng.IntN(len(files))]
		if rng.IntN(3) == 0 {
			h.resize(ino, rng.IntN(fileBlocks+1))
		}
		if rng.IntN(4) > 0 {
			h.write(ino, rng.IntN(fileBlocks))
		}
		switch n := rng.IntN(6); {
		case n == 0 && clones && len(h.snapshots) > 0:
			s := h.snapshots[rng.IntN(len(h.snapshots))]
			if s.files[ino] != (content{}) {
				h.cloneFrom(s, ino)
			}
		case n < 3 && clones:
			h.clone(ino)
		case n < 5:
			h.takeSnapshot()
		}
		if len(h.snapshots) > rng.IntN(4) {
			h.deleteSnapshot(h.snapshots[rng.IntN(2)*rng.IntN(len(h.snapshots))])
		}
		if len(files) > rng.IntN(3) && (clones && !h.replacing || rng.IntN(4) == 0) {
			h.remove(files[rng.IntN(len(files))])
		}
		if rng.IntN(3) > 0 {
			h.cleanUp(allSteps)
		} else {
			h.cleanUp(rng.IntN(10))
		}
	}
}

// beginDeletion deletes some files and snapshots in the metadata, and their data in one group.
func (h *history) beginDeletion(rng *rand.Rand) {
	for _, s := range slices.Clone(h.snapshots) {
		if rng.IntN(2) == 0 {
			h.deleteSnapshot(s)
		}
	}
	for _, ino := range slices.Sorted(maps.Keys(h.files)) {
		if rng.IntN(2) == 0 {
			h.remove(ino)
		}
	}
	h.deleteInGroup(ashlar.PGID(1 + rng.IntN(2)))
}

// playAtRandom plays a random history, and checks its restore.
func (h *history) playAtRandom(seed uint64, clones bool) {
	rng := rand.New(rand.NewPCG(seed, 0))
	h.upwards, h.ambiguous = func() bool { return rng.IntN(3) == 0 }, clones
	h.create(rng.Perm(fileBlocks)[:1+rng.IntN(3)]...)
	h.rotate(rng, rng.IntN(5), clones)
	h.takeBackup()
	h.rotate(rng, 1+rng.IntN(9), clones)
	if rng.IntN(4) == 0 {
		h.expireTombstones()
	}
	if rng.IntN(4) == 0 {
		h.beginDeletion(rng)
	}
	h.restoreAndCheck()
}

func TestAnInexactRestoreOfARandomHistoryLosesNoDataAndListsItsErrors(t *testing.T) {
	for seed := range uint64(*histories) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newHistory(t).playAtRandom(seed, seed%2 == 0) })
		t.Run(fmt.Sprint("replacing", seed), func(t *testing.T) {
			h := newHistory(t)
			h.replacing = true
			h.playAtRandom(seed, true)
		})
	}
}
