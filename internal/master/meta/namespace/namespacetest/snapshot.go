package namespacetest

import (
	"errors"
	"fmt"
	"github.com/google/go-cmp/cmp"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SnapshotWorld is one volume. It plays the leader, and stands in for the chunkservers with a text for each layer.
type SnapshotWorld struct {
	T       *testing.T
	Mem     metatest.Mem
	Tx      key.Tx
	Env     namespace.Env
	Opens   metatest.Opens
	Volume  *wire.VolumeReply
	content map[ashlar.LayerID]string
}

// NewSnapshotWorld returns the empty volume "v".
func NewSnapshotWorld(t *testing.T) *SnapshotWorld {
	w := &SnapshotWorld{T: t, Opens: metatest.Opens{}, content: map[ashlar.LayerID]string{}}
	w.Tx = namespace.WithSnapshots(&w.Mem, func(err error) { t.Fatal(err) })
	w.Env = namespace.Env{Now: 1e18, Opens: w.Opens, Placer: metatest.Groups(4), Space: metatest.Free{Total: 1 << 40, Left: 1 << 40}}
	key.StoreNumber(w.Tx, key.PoolName(namespace.DefaultPool), uint32(1))
	w.Volume = w.Must(&wire.SetVolume{Name: "v"}).(*wire.VolumeReply)
	return w
}

// Check fails the test on an error.
func (w *SnapshotWorld) Check(err error) {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
}

// Evaluate evaluates an operation once, without the leader's further steps.
func (w *SnapshotWorld) Evaluate(env namespace.Env, m wire.Message) (wire.Message, error) {
	reply, _, _, err := meta.Namespace.Evaluate(w.Tx, &env, &namespace.Call{Session: 1, Cred: &ashlar.Cred{Checked: true}, Body: m})
	if k := ashlar.KindOf(err); err != nil && (k == ashlar.Corrupt || k == ashlar.IO) {
		w.T.Fatalf("%T %+v: %v", m, m, err)
	}
	return reply, err
}

// Do evaluates an operation with the layer changes and snapshots that it needs.
func (w *SnapshotWorld) Do(m wire.Message) (wire.Message, error) {
	defer w.Mem.Commit()
	for {
		w.Env.Now += 1e9
		reply, err := w.Evaluate(w.Env, m)
		var need *snapshot.NeedSnapshot
		if errors.As(err, &need) {
			w.Check(snapshot.Prepare(w.Tx, w.Env.Now, need))
			s, err := snapshot.Begin(w.Tx, w.Env.Now, need)
			w.Check(err)
			env := w.Env
			env.Sealed = s.ID
			return w.Evaluate(env, m)
		}
		n := meta.AsNeedLayerChange(err)
		if n == nil {
			return reply, err
		}
		w.Check(namespace.BeginLayerChange(w.Tx, n))
		w.ChangeLayer(n)
		env := w.Env
		env.LayerChangeDone = func(l ashlar.LayerID, _ ashlar.Generation) bool { return l == n.Layer }
		reply, err = w.Evaluate(env, m)
		if w.Check(meta.Namespace.FinishLayerChange(w.Tx, w.Env.Now, n.Layer)); !errors.Is(err, ashlar.NotReady) {
			return reply, err
		}
	}
}

// ChangeLayer makes a truncation or freeze on the simulated disks.
func (w *SnapshotWorld) ChangeLayer(n *namespace.NeedLayerChange) {
	text := w.content[n.Layer]
	if w.content[n.Layer] = text[:min(uint64(len(text)), n.Size)]; n.Freeze {
		w.content[n.Layer] = "frozen"
		for _, top := range n.Cuts[0].Heads {
			w.content[top] = text
		}
	}
}

// Must is Do for an operation that must succeed.
func (w *SnapshotWorld) Must(m wire.Message) wire.Message {
	w.T.Helper()
	reply, err := w.Do(m)
	w.Check(err)
	return reply
}

// Write announces a write as a client does, and then overwrites the start of a file.
func (w *SnapshotWorld) Write(ino ashlar.Inode, text string) {
	for {
		e := w.Must(&wire.GetAttr{Inode: ino}).(*wire.Entry)
		if len(e.Object.Layout.Segments) == 0 {
			w.Must(&wire.Grow{Inode: ino, Layer: e.Object.Layer})
		}
		m := &wire.Commit{Inode: ino, Layer: e.Object.Layer, Gen: e.Object.Gen}
		if _, err := w.Do(m); !errors.Is(err, ashlar.WrongGeneration) {
			w.Check(err)
			old := w.content[m.Layer]
			w.content[m.Layer], m.Size = text+old[min(len(old), len(text)):], uint64(len(text))
			w.Must(m)
			return
		}
	}
}

// Background makes one step of each kind of the leader's background work, and reports whether more is left.
func (w *SnapshotWorld) Background(limit int) (more bool) {
	defer w.Mem.Commit()
	all, err := namespace.Snapshots(w.Tx, w.Volume.ID)
	w.Check(err)
	for _, s := range all {
		if s.Phase == namespace.SnapshotDeleting {
			_, err := snapshot.Deletion{Volume: s.Volume, ID: s.ID}.Continue(w.Tx, limit)
			w.Check(err)
			more = true
		}
	}
	changes, err := namespace.LayerChanges(w.Tx, key.VolumePartition)
	w.Check(err)
	for _, n := range changes {
		w.ChangeLayer(n)
		w.Check(meta.Namespace.FinishLayerChange(w.Tx, w.Env.Now, n.Layer))
	}
	xattrs, err := namespace.DeleteLeftXattrs(w.Tx)
	w.Check(err)
	recount, err := namespace.Recount(w.Tx, limit)
	w.Check(err)
	deletions, err := namespace.Deletions(w.Tx, 0, 1000)
	w.Check(err)
	for _, d := range deletions {
		w.content[d.Layer] = "deleted"
		w.Tx.Delete(key.Deletion(d.Layer))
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

// Tree reads all files below a directory, by their live numbers. It leaves out the entries of snapshots.
func (w *SnapshotWorld) Tree(root ashlar.Inode) seenTree {
	all := seenTree{}
	for queue := []ashlar.Inode{root}; len(queue) > 0; queue = queue[1:] {
		ino := queue[0]
		e := w.Must(&wire.GetAttr{Inode: ino}).(*wire.Entry)
		a := &e.Attr
		a.Inode, a.Gen, a.Atime, a.Project = key.Live(ino), 0, 0, 0
		if a.Inode == w.Volume.Root {
			a.Flags &^= wire.HidesSnapshots // a setting of the live volume
		}
		f := seenFile{Attr: *a, Xattrs: map[string]string{}, Entries: map[string]ashlar.Inode{}}
		if text := w.content[e.Object.Layer]; a.Type == ashlar.TypeFile && len(e.Object.Layout.Segments) > 0 {
			f.Content = text[:min(uint64(len(text)), a.Size)]
		}
		for _, name := range w.Must(&wire.ListXattr{Inode: ino}).(*wire.ListXattrReply).Names {
			f.Xattrs[name] = string(w.Must(&wire.GetXattr{Inode: ino, Name: name}).(*wire.XattrReply).Value)
		}
		for m := (&wire.Readdir{Inode: ino, Limit: 20}); a.Type == ashlar.TypeDir; {
			r := w.Must(m).(*wire.ReaddirReply)
			for _, d := range r.Entries {
				if m.Cookie = d.Cookie; wire.InSnapshot(d.Inode) && !wire.InSnapshot(ino) {
					if d.Type == ashlar.TypeDir {
						f.Attr.Nlink--
					}
					continue
				}
				if found := w.Must(&wire.Lookup{Parent: ino, Name: d.Name}).(*wire.Entry); found.Attr.Inode != d.Inode {
					w.T.Fatalf("%s is listed as %d, but found as %d", d.Name, d.Inode, found.Attr.Inode)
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

// WithoutChangeTimes returns a tree without the attributes that a rollback or a new snapshot changes.
func (w *SnapshotWorld) WithoutChangeTimes(t seenTree) seenTree {
	t = maps.Clone(t)
	dir := t[w.Volume.Root].Entries[wire.SnapshotsDir]
	for ino, f := range t {
		if f.Attr.Ctime, f.Attr.Version = 0, 0; ino == dir {
			f.Attr.Mtime = 0
		}
		t[ino] = f
	}
	return t
}

// Same fails the test if two trees differ.
func (w *SnapshotWorld) Same(what string, want, got seenTree) {
	w.T.Helper()
	if !maps.EqualFunc(want, got, seenFile.equal) {
		w.T.Fatalf("%s (-want +got):\n%s", what, cmp.Diff(want, got))
	}
}

func (f seenFile) equal(g seenFile) bool {
	return f.Attr == g.Attr && f.Content == g.Content && maps.Equal(f.Xattrs, g.Xattrs) && maps.Equal(f.Entries, g.Entries)
}

// ApplyChanges updates a copy of one snapshot as a backup would, by reading only what ListChanges names.
func (w *SnapshotWorld) ApplyChanges(from, to TakenSnapshot) seenTree {
	t := maps.Clone(from.Tree)
	for m := (&wire.ListChanges{Volume: w.Volume.ID, From: from.ID, To: to.ID}); ; {
		page := w.Must(m).(*wire.ChangeList)
		for _, c := range page.List {
			old, f := t[c.Inode], to.Tree[c.Inode]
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

// TakenSnapshot is a snapshot with the tree that it must show.
type TakenSnapshot struct {
	*wire.VolumeSnapshot
	Tree seenTree
}

// Take evaluates a request for a snapshot, and checks that the snapshot has the state before the request.
func (w *SnapshotWorld) Take(m wire.Message) TakenSnapshot {
	w.Check(snapshot.Prepare(w.Tx, w.Env.Now, &snapshot.NeedSnapshot{CreateSnapshot: wire.CreateSnapshot{Volume: w.Volume.ID}}))
	return TakenSnapshot{Tree: w.Tree(w.Volume.Root), VolumeSnapshot: w.Must(m).(*wire.VolumeSnapshot)}
}

// RollBack returns the volume to a snapshot in batches of limit keys. It returns the safety snapshot.
func (w *SnapshotWorld) RollBack(to TakenSnapshot, limit int) TakenSnapshot {
	before := w.Tree(w.Volume.Root)
	safety := TakenSnapshot{w.Must(&wire.RollbackSnapshot{Volume: w.Volume.ID, ID: to.ID}).(*wire.VolumeSnapshot), before}
	if _, err := w.Do(&wire.GetAttr{Inode: w.Volume.Root}); !errors.Is(err, ashlar.NotReady) {
		w.T.Fatalf("a client got %v during a rollback", err)
	}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; w.Background(limit) {
		var err error
		step, err = snapshot.ContinueRollback(w.Tx, &w.Env, w.Volume.ID, limit)
		w.Check(err)
	}
	after := w.Tree(w.Volume.Root)
	w.Same("after the rollback", w.WithoutChangeTimes(to.Tree), w.WithoutChangeTimes(after))
	for ino, f := range after {
		if old, ok := before[ino]; ok && old.Content != f.Content && f.Attr.Version <= old.Attr.Version {
			w.T.Fatalf("the content of %d has changed, but its version has not risen", ino)
		}
	}
	return safety
}

// Change makes one random file operation, which may fail.
func (w *SnapshotWorld) Change(r *rand.Rand, inodes *[]ashlar.Inode, snapshots []TakenSnapshot) {
	some := func() ashlar.Inode { return (*inodes)[max(r.IntN(len(*inodes)), r.IntN(len(*inodes)))] }
	dir := func() ashlar.Inode {
		for {
			ino := (*inodes)[r.IntN(len(*inodes))]
			if e, err := w.Do(&wire.GetAttr{Inode: ino}); err == nil && e.(*wire.Entry).Attr.Type == ashlar.TypeDir {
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
		if e, err := w.Do(&wire.GetAttr{Inode: ino}); err == nil && e.(*wire.Entry).Attr.Type == ashlar.TypeFile {
			w.Write(ino, fmt.Sprint(r.Uint32()))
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
		if w.Opens.IsOpen(ino) {
			delete(w.Opens, ino)
			w.Check(namespace.Reap(w.Tx, ino))
		} else {
			w.Opens.Open(ino, ashlar.SessionID(1+r.IntN(2)))
		}
		return
	}
	if reply, err := w.Do(m); err == nil {
		if e, ok := reply.(*wire.Entry); ok && e.Created {
			*inodes = append(*inodes, e.Attr.Inode)
		}
	}
}

// CheckNothingIsLeft fails the test if any record or holder of a snapshot exists.
func (w *SnapshotWorld) CheckNothingIsLeft() {
	w.Mem.Scan(nil, []byte{0xff}, func(k, v []byte) bool {
		var i namespace.Inode
		kind := key.KindOf(k)
		ofSnapshot := kind >= key.KindSnapshot && kind <= key.KindLeftXattrs && kind != key.KindBucketSnapshots // one number for the cluster
		if ofSnapshot || kind == key.KindInode && key.Decode(v, &i) == nil && namespace.IsHolder(&i) {
			w.T.Errorf("%s is left", key.String(k))
		}
		return true
	})
}

// Make creates a file or directory.
func (w *SnapshotWorld) Make(dir ashlar.Inode, name string, t ashlar.FileType) ashlar.Inode {
	return w.Must(&wire.Make{Parent: dir, Name: name, Type: t, Mode: 0o755}).(*wire.Entry).Attr.Inode
}
