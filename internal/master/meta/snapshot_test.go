package meta_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// snapshotWorld is one volume. It plays the leader, and stands in for the chunkservers with a text for each layer.
type snapshotWorld struct {
	t       *testing.T
	mem     metatest.Mem
	tx      key.Tx
	env     namespace.Env
	opens   metatest.Opens
	volume  *wire.VolumeReply
	content map[ashlar.LayerID]string
}

func newSnapshotWorld(t *testing.T) *snapshotWorld {
	w := &snapshotWorld{t: t, opens: metatest.Opens{}, content: map[ashlar.LayerID]string{}}
	w.tx = namespace.WithSnapshots(&w.mem, func(err error) { t.Fatal(err) })
	w.env = namespace.Env{Now: 1e18, Opens: w.opens, Placer: metatest.Groups(4), Space: metatest.Free{Total: 1 << 40, Left: 1 << 40}}
	key.StoreNumber(w.tx, key.PoolName(namespace.DefaultPool), uint32(1))
	w.volume = w.must(&wire.SetVolume{Name: "v"}).(*wire.VolumeReply)
	return w
}

func (w *snapshotWorld) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *snapshotWorld) evaluate(env namespace.Env, m wire.Message) (wire.Message, error) {
	reply, _, _, err := meta.Namespace.Evaluate(w.tx, &env, &namespace.Call{Session: 1, Cred: &ashlar.Cred{Checked: true}, Body: m})
	if k := ashlar.KindOf(err); err != nil && (k == ashlar.Corrupt || k == ashlar.IO) {
		w.t.Fatalf("%T %+v: %v", m, m, err)
	}
	return reply, err
}

// do evaluates an operation with the cuts and snapshots that it needs.
func (w *snapshotWorld) do(m wire.Message) (wire.Message, error) {
	defer w.mem.Commit()
	for {
		w.env.Now += 1e9
		reply, err := w.evaluate(w.env, m)
		var need *snapshot.NeedSnapshot
		if errors.As(err, &need) {
			w.check(snapshot.Prepare(w.tx, w.env.Now, need))
			s, err := snapshot.Begin(w.tx, w.env.Now, need)
			w.check(err)
			env := w.env
			env.Sealed = s.ID
			return w.evaluate(env, m)
		}
		n := meta.AsNeedLayerChange(err)
		if n == nil {
			return reply, err
		}
		w.check(namespace.BeginLayerChange(w.tx, n))
		w.cut(n)
		env := w.env
		env.LayerChangeDone = func(l ashlar.LayerID, _ ashlar.Generation) bool { return l == n.Layer }
		reply, err = w.evaluate(env, m)
		if w.check(meta.Namespace.FinishLayerChange(w.tx, w.env.Now, n.Layer)); !errors.Is(err, ashlar.NotReady) {
			return reply, err
		}
	}
}

func (w *snapshotWorld) cut(n *namespace.NeedLayerChange) {
	text := w.content[n.Layer]
	if w.content[n.Layer] = text[:min(uint64(len(text)), n.Size)]; n.Freeze {
		w.content[n.Layer] = "frozen"
		for _, head := range n.Cuts[0].Heads {
			w.content[head] = text
		}
	}
}

func (w *snapshotWorld) must(m wire.Message) wire.Message {
	w.t.Helper()
	reply, err := w.do(m)
	w.check(err)
	return reply
}

// write announces a write as a client does, and then overwrites the start of a file.
func (w *snapshotWorld) write(ino ashlar.Inode, text string) {
	for {
		e := w.must(&wire.GetAttr{Inode: ino}).(*wire.Entry)
		if len(e.Object.Layout.Segments) == 0 {
			w.must(&wire.Grow{Inode: ino, Layer: e.Object.Layer})
		}
		m := &wire.Commit{Inode: ino, Layer: e.Object.Layer, Gen: e.Object.Gen}
		if _, err := w.do(m); !errors.Is(err, ashlar.WrongGeneration) {
			w.check(err)
			old := w.content[m.Layer]
			w.content[m.Layer], m.Size = text+old[min(len(old), len(text)):], uint64(len(text))
			w.must(m)
			return
		}
	}
}

// background makes one step of each kind of the leader's background work, and reports whether more is left.
func (w *snapshotWorld) background(limit int) (more bool) {
	defer w.mem.Commit()
	all, err := namespace.Snapshots(w.tx, w.volume.ID)
	w.check(err)
	for _, s := range all {
		if s.Phase == namespace.SnapshotDeleting {
			_, err := snapshot.Deletion{Volume: s.Volume, ID: s.ID}.Continue(w.tx, limit)
			w.check(err)
			more = true
		}
	}
	cuts, err := namespace.LayerChanges(w.tx, key.VolumePartition)
	w.check(err)
	for _, n := range cuts {
		w.cut(n)
		w.check(meta.Namespace.FinishLayerChange(w.tx, w.env.Now, n.Layer))
	}
	xattrs, err := namespace.DeleteLeftXattrs(w.tx)
	w.check(err)
	recount, err := namespace.Recount(w.tx, limit)
	w.check(err)
	deletions, err := namespace.Deletions(w.tx, 0, 1000)
	w.check(err)
	for _, d := range deletions {
		w.content[d.Layer] = "deleted"
		w.tx.Delete(key.Deletion(d.Layer))
	}
	return more || xattrs || recount
}

// seenFile is what a client can see of a file, apart from its access time.
type seenFile struct {
	Attr    ashlar.Attr
	Content string
	Xattrs  map[string]string
	Entries map[string]ashlar.Inode
}

type seenTree map[ashlar.Inode]seenFile

// tree reads all files below a directory, by their live numbers. It leaves out the entries of snapshots.
func (w *snapshotWorld) tree(root ashlar.Inode) seenTree {
	all := seenTree{}
	for queue := []ashlar.Inode{root}; len(queue) > 0; queue = queue[1:] {
		ino := queue[0]
		e := w.must(&wire.GetAttr{Inode: ino}).(*wire.Entry)
		a := &e.Attr
		a.Inode, a.Gen, a.Atime, a.Project = key.Live(ino), 0, 0, 0
		if a.Inode == w.volume.Root {
			a.Flags &^= wire.HidesSnapshots // a setting of the live volume
		}
		f := seenFile{Attr: *a, Xattrs: map[string]string{}, Entries: map[string]ashlar.Inode{}}
		if text := w.content[e.Object.Layer]; a.Type == ashlar.TypeFile && len(e.Object.Layout.Segments) > 0 {
			f.Content = text[:min(uint64(len(text)), a.Size)]
		}
		for _, name := range w.must(&wire.ListXattr{Inode: ino}).(*wire.ListXattrReply).Names {
			f.Xattrs[name] = string(w.must(&wire.GetXattr{Inode: ino, Name: name}).(*wire.XattrReply).Value)
		}
		for m := (&wire.Readdir{Inode: ino, Limit: 20}); a.Type == ashlar.TypeDir; {
			r := w.must(m).(*wire.ReaddirReply)
			for _, d := range r.Entries {
				if m.Cookie = d.Cookie; wire.InSnapshot(d.Inode) && !wire.InSnapshot(ino) {
					if d.Type == ashlar.TypeDir {
						f.Attr.Nlink--
					}
					continue
				}
				if found := w.must(&wire.Lookup{Parent: ino, Name: d.Name}).(*wire.Entry); found.Attr.Inode != d.Inode {
					w.t.Fatalf("%s is listed as %d, but found as %d", d.Name, d.Inode, found.Attr.Inode)
				}
				f.Entries[d.Name], queue = key.Live(d.Inode), append(queue, d.Inode)
			}
			if r.EOF {
				break
			}
		}
		all[a.Inode] = f
	}
	return all
}

// withoutChangeTimes returns a tree without the attributes that a rollback or a new snapshot changes.
func (w *snapshotWorld) withoutChangeTimes(t seenTree) seenTree {
	t = maps.Clone(t)
	dir := t[w.volume.Root].Entries[wire.SnapshotsDir]
	for ino, f := range t {
		if f.Attr.Ctime, f.Attr.Version = 0, 0; ino == dir {
			f.Attr.Mtime = 0
		}
		t[ino] = f
	}
	return t
}

func (w *snapshotWorld) same(what string, want, got seenTree) {
	w.t.Helper()
	if !maps.EqualFunc(want, got, seenFile.equal) {
		w.t.Fatalf("%s (-want +got):\n%s", what, cmp.Diff(want, got))
	}
}

func (f seenFile) equal(g seenFile) bool {
	return f.Attr == g.Attr && f.Content == g.Content && maps.Equal(f.Xattrs, g.Xattrs) && maps.Equal(f.Entries, g.Entries)
}

// applyChanges updates a copy of one snapshot as a backup would, by reading only what ListChanges names.
func (w *snapshotWorld) applyChanges(from, to takenSnapshot) seenTree {
	t := maps.Clone(from.tree)
	for m := (&wire.ListChanges{Volume: w.volume.ID, From: from.ID, To: to.ID}); ; {
		page := w.must(m).(*wire.ChangeList)
		for _, c := range page.List {
			old, f := t[c.Inode], to.tree[c.Inode]
			switch {
			case c.Name != "":
				old.Entries = maps.Clone(old.Entries)
				if old.Entries[c.Name] = c.After; c.After == 0 {
					delete(old.Entries, c.Name)
				}
				t[c.Inode] = old
			case c.After == 0:
				delete(t, c.Inode)
			case c.Before == 0:
				t[c.Inode] = f
			default:
				if f.Entries = old.Entries; !c.Data {
					f.Content = old.Content
				}
				t[c.Inode] = f
			}
		}
		if m.After = page.Next; len(m.After) == 0 {
			return t
		}
	}
}

type takenSnapshot struct {
	*wire.VolumeSnapshot
	tree seenTree
}

// take evaluates a request for a snapshot, and checks that the snapshot has the state before the request.
func (w *snapshotWorld) take(m wire.Message) takenSnapshot {
	w.check(snapshot.Prepare(w.tx, w.env.Now, &snapshot.NeedSnapshot{CreateSnapshot: wire.CreateSnapshot{Volume: w.volume.ID}}))
	return takenSnapshot{tree: w.tree(w.volume.Root), VolumeSnapshot: w.must(m).(*wire.VolumeSnapshot)}
}

func (w *snapshotWorld) rollBack(to takenSnapshot, limit int) takenSnapshot {
	before := w.tree(w.volume.Root)
	safety := takenSnapshot{w.must(&wire.RollbackSnapshot{Volume: w.volume.ID, ID: to.ID}).(*wire.VolumeSnapshot), before}
	if _, err := w.do(&wire.GetAttr{Inode: w.volume.Root}); !errors.Is(err, ashlar.NotReady) {
		w.t.Fatalf("a client got %v during a rollback", err)
	}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; w.background(limit) {
		var err error
		step, err = snapshot.ContinueRollback(w.tx, &w.env, w.volume.ID, limit)
		w.check(err)
	}
	after := w.tree(w.volume.Root)
	w.same("after the rollback", w.withoutChangeTimes(to.tree), w.withoutChangeTimes(after))
	for ino, f := range after {
		if old, ok := before[ino]; ok && old.Content != f.Content && f.Attr.Version <= old.Attr.Version {
			w.t.Fatalf("the content of %d has changed, but its version has not risen", ino)
		}
	}
	return safety
}

// change makes one random file operation, which may fail.
func (w *snapshotWorld) change(r *rand.Rand, inodes *[]ashlar.Inode, snapshots []takenSnapshot) {
	some := func() ashlar.Inode { return (*inodes)[max(r.IntN(len(*inodes)), r.IntN(len(*inodes)))] }
	dir := func() ashlar.Inode {
		for {
			ino := (*inodes)[r.IntN(len(*inodes))]
			if e, err := w.do(&wire.GetAttr{Inode: ino}); err == nil && e.(*wire.Entry).Attr.Type == ashlar.TypeDir {
				return ino
			}
		}
	}
	name := func() string { return string(rune('a' + r.IntN(4))) }
	source := some()
	if len(snapshots) > 0 && r.IntN(3) > 0 {
		source = ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(snapshots[r.IntN(len(snapshots))].Root), uint64(source))
	}
	var m wire.Message
	switch ino := some(); r.IntN(20) {
	case 0, 1, 2, 3:
		types := []ashlar.FileType{ashlar.TypeFile, ashlar.TypeFile, ashlar.TypeFile, ashlar.TypeDir, ashlar.TypeDir, ashlar.TypeSymlink}
		m = &wire.Make{Parent: dir(), Name: name(), Type: types[r.IntN(len(types))], Mode: 0o755, Target: "x", Exclusive: true}
	case 4, 5, 6, 7:
		if e, err := w.do(&wire.GetAttr{Inode: ino}); err == nil && e.(*wire.Entry).Attr.Type == ashlar.TypeFile {
			w.write(ino, fmt.Sprint(r.Uint32()))
		}
		return
	case 8, 9:
		m = &wire.Remove{Parent: dir(), Name: name(), Dir: r.IntN(3) == 0}
	case 10, 11:
		m = &wire.Rename{OldParent: dir(), OldName: name(), NewParent: dir(), NewName: name(), Flags: []uint32{0, wire.RenameExchange, wire.RenameAcrossQuotas}[r.IntN(3)]}
	case 12:
		m = &wire.Link{Inode: ino, Parent: dir(), Name: name()}
	case 13:
		m = &wire.SetAttr{Inode: ino, Valid: []uint32{wire.SetSize, wire.SetMode}[r.IntN(2)], Size: uint64(r.IntN(3) * 7), Mode: uint16(r.IntN(0o777))}
	case 14:
		m = &wire.SetXattr{Inode: ino, Name: "user." + name(), Value: []byte(strings.Repeat(name(), 1+r.IntN(300)))}
	case 15:
		m = &wire.RemoveXattr{Inode: ino, Name: "user." + name()}
	case 16:
		m = &wire.Clone{Source: source, Parent: dir(), Name: name(), Replace: true}
	case 17:
		m = &wire.CloneInto{Source: source, Target: []ashlar.Inode{ino, key.Live(source)}[r.IntN(2)]}
	case 18:
		m = &wire.SetQuota{Inode: dir(), Set: wire.QuotaBytes, Bytes: 1 << 30}
	default:
		if w.opens.IsOpen(ino) {
			delete(w.opens, ino)
			w.check(namespace.Reap(w.tx, ino))
		} else {
			w.opens.Open(ino, ashlar.SessionID(1+r.IntN(2)))
		}
		return
	}
	if reply, err := w.do(m); err == nil {
		if e, ok := reply.(*wire.Entry); ok && e.Created {
			*inodes = append(*inodes, e.Attr.Inode)
		}
	}
}

func TestSnapshotsNeverChangeUnderRandomOperations(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, r := newSnapshotWorld(t), rand.New(rand.NewPCG(seed, 1))
			w.must(&wire.SetTrash{Volume: "v", Retention: int64(seed % 2)})
			inodes := []ashlar.Inode{w.volume.Root}
			var snapshots []takenSnapshot
			for round := range 30 {
				for range r.IntN(60) {
					if w.change(r, &inodes, snapshots); r.IntN(10) == 0 {
						w.background(3)
						w.useTrash(r)
					}
				}
				switch n := r.IntN(max(len(snapshots), 1)); {
				case len(snapshots) < 2 || len(snapshots) < 5 && r.IntN(2) == 0:
					m := []wire.CreateSnapshot{{}, {Name: fmt.Sprint("s", round)}, {Temporary: true}}[r.IntN(3)]
					m.Volume = w.volume.ID
					snapshots = append(snapshots, w.take(&m))
				case r.IntN(3) == 0 && snapshots[n].Session == 0:
					snapshots = append(snapshots, w.rollBack(snapshots[n], 1+r.IntN(20)))
				default:
					w.must(&wire.DeleteSnapshot{Volume: w.volume.ID, ID: snapshots[n].ID})
					snapshots = slices.Delete(snapshots, n, n+1)
				}
				for n, s := range snapshots {
					w.same(fmt.Sprint("round ", round, ", snapshot ", n), s.tree, w.tree(s.Root))
					w.same("the listed changes", s.tree, w.applyChanges(snapshots[r.IntN(n+1)], s))
				}
				if problems := checkInvariants(&w.mem); len(problems) > 0 {
					t.Fatal(round, problems)
				}
			}
			for _, s := range snapshots {
				w.must(&wire.DeleteSnapshot{Volume: w.volume.ID, ID: s.ID})
			}
			for w.background(100) {
			}
			w.checkNothingIsLeft()
		})
	}
}

func (w *snapshotWorld) checkNothingIsLeft() {
	w.mem.Scan(nil, []byte{0xff}, func(k, v []byte) bool {
		var i namespace.Inode
		kind := key.KindOf(k)
		ofSnapshot := kind >= key.KindSnapshot && kind <= key.KindLeftXattrs && kind != key.KindBucketSnapshots // one number for the cluster
		if ofSnapshot || kind == key.KindInode && key.Decode(v, &i) == nil && namespace.IsHolder(&i) {
			w.t.Errorf("%s is left", key.String(k))
		}
		return true
	})
}

func (w *snapshotWorld) make(dir ashlar.Inode, name string, t ashlar.FileType) ashlar.Inode {
	return w.must(&wire.Make{Parent: dir, Name: name, Type: t, Mode: 0o755}).(*wire.Entry).Attr.Inode
}

func TestASnapshotKeepsAFileThatIsDeletedDuringAFreeze(t *testing.T) {
	w := newSnapshotWorld(t)
	root := w.volume.Root
	f := w.make(root, "f", ashlar.TypeFile)
	w.write(f, "data")
	s := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
	freeze := meta.AsNeedLayerChange(namespace.Unshare(w.tx, f))
	w.check(namespace.BeginLayerChange(w.tx, freeze))
	w.cut(freeze)
	w.must(&wire.Remove{Parent: root, Name: "f"})
	w.check(meta.Namespace.FinishLayerChange(w.tx, w.env.Now, freeze.Layer))
	w.mem.Commit()
	w.same("the snapshot", s.tree, w.tree(s.Root))
	if problems := checkInvariants(&w.mem); len(problems) > 0 {
		t.Error(problems)
	}
	w.rollBack(s, 100)
}

func TestARollbackGivesOnlyADeletedDirectoryANewGeneration(t *testing.T) {
	w := newSnapshotWorld(t)
	dir := w.make(w.volume.Root, "d", ashlar.TypeDir)
	generation := func() uint32 { return w.must(&wire.GetAttr{Inode: dir}).(*wire.Entry).Attr.Gen }
	s := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
	rollBack := func() uint32 {
		w.env.Now += 1e9
		w.rollBack(s, 100)
		return generation()
	}
	used := map[uint32]bool{}
	for range 2 {
		used[generation()] = true
		w.must(&wire.Remove{Parent: w.volume.Root, Name: "d", Dir: true})
		if gen := rollBack(); used[gen] {
			t.Fatalf("the directory has returned with its old generation %d", gen)
		}
	}
	if before, after := generation(), rollBack(); after != before {
		t.Errorf("the generation of an existing directory has changed from %d to %d", before, after)
	}
}

func TestNoFileOperationChangesASnapshot(t *testing.T) {
	w := newSnapshotWorld(t)
	root := w.volume.Root
	live := w.make(root, "f", ashlar.TypeFile)
	w.write(live, "data")
	s := w.take(&wire.CreateSnapshot{Volume: w.volume.ID, Name: "named"})
	dir := w.must(&wire.Lookup{Parent: s.Root, Name: ".."}).(*wire.Entry).Attr.Inode
	f := w.must(&wire.Lookup{Parent: s.Root, Name: "f"}).(*wire.Entry)
	link := w.must(&wire.Lookup{Parent: dir, Name: "named"}).(*wire.Entry).Attr.Inode
	if got := w.must(&wire.Readlink{Inode: link}).(*wire.ReadlinkReply).Target; got != s.Directory {
		t.Errorf("the name leads to %q, not to %q", got, s.Directory)
	}
	if got, want := namespace.FullPath(w.tx, f.Attr.Inode), "v:/.snapshots/"+s.Directory+"/f"; got != want {
		t.Errorf("the path is %q, not %q", got, want)
	}
	ino := f.Attr.Inode
	for _, m := range []wire.Message{
		&wire.Make{Parent: s.Root, Name: "new", Type: ashlar.TypeFile},
		&wire.Remove{Parent: s.Root, Name: "f"},
		&wire.Remove{Parent: dir, Name: s.Directory, Dir: true},
		&wire.Remove{Parent: dir, Name: "named"},
		&wire.Rename{OldParent: dir, OldName: s.Directory, NewParent: root, NewName: "x"},
		&wire.Rename{OldParent: root, OldName: "f", NewParent: dir, NewName: "named"},
		&wire.Rename{OldParent: root, OldName: "f", NewParent: s.Root, NewName: "g"},
		&wire.Link{Inode: ino, Parent: root, Name: "x"},
		&wire.Open{Inode: ino, Write: true},
		&wire.SetAttr{Inode: ino, Valid: wire.SetMode},
		&wire.SetXattr{Inode: ino, Name: "user.a"},
		&wire.Commit{Inode: ino, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 9},
		&wire.CloneInto{Source: live, Target: ino},
		&wire.SetQuota{Inode: s.Root, Set: wire.QuotaBytes, Bytes: 1},
	} {
		if _, err := w.do(m); !errors.Is(err, ashlar.ReadOnly) {
			t.Errorf("%T %+v: %v", m, m, err)
		}
	}
	if _, err := w.do(&wire.Rename{OldParent: root, OldName: wire.SnapshotsDir, NewParent: root, NewName: "x"}); !errors.Is(err, ashlar.Busy) {
		t.Errorf("renaming /.snapshots: %v", err)
	}
	w.must(&wire.Remove{Parent: root, Name: "f"})
	w.same("the snapshot", s.tree, w.tree(s.Root))

	w.must(&wire.DeleteVolume{Name: "v", Force: true})
	for more := true; more; {
		var err error
		more, err = namespace.ReapTree(w.tx, w.env.Now, w.opens, 100)
		w.check(err)
		more = w.background(100) || more
	}
	w.checkNothingIsLeft()
}

func TestTheCostOfASnapshotDoesNotDependOnTheNumberOfFiles(t *testing.T) {
	var sizes []int
	for _, files := range []int{300, 3000} {
		w := newSnapshotWorld(t)
		for n := range files {
			w.make(w.volume.Root, fmt.Sprint(n), ashlar.TypeFile)
		}
		first := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
		before := w.mem.Len()
		w.must(&wire.Accessed{List: []wire.AccessTime{{Inode: w.volume.Root, Was: w.must(&wire.GetAttr{Inode: w.volume.Root}).(*wire.Entry).Attr.Atime, At: 1}}})
		if w.mem.Len() != before {
			t.Error("an access time was saved")
		}
		w.must(&wire.CreateSnapshot{Volume: w.volume.ID})
		sizes = append(sizes, w.mem.Len()-before)

		// More changes than one page or one batch has.
		for n := range files {
			w.must(&wire.Remove{Parent: w.volume.Root, Name: fmt.Sprint(n)})
		}
		last := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
		w.same("the first snapshot", first.tree, w.tree(first.Root))
		w.same("the listed changes", last.tree, w.applyChanges(first, last))
		w.rollBack(first, 256)
	}
	if sizes[0] != sizes[1] || sizes[0] > 8 {
		t.Errorf("the snapshots have added %v keys", sizes)
	}
}
