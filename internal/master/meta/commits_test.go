package meta_test

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/google/go-cmp/cmp"
)

// Several commits are one change: all are made or none, a retry makes none
// again (I-3), and what is used is counted for each.
func TestSeveralCommitsAreOneChange(t *testing.T) {
	w := newWorld(t)
	seq := uint64(1)
	do := func(body wire.Message) (wire.Message, error) {
		seq++
		return w.change(seq, seq, body)
	}
	m := &wire.Commits{}
	for _, name := range []string{"a", "b", "c"} {
		r, err := do(w.File(name))
		if err != nil {
			t.Fatal(err)
		}
		e := r.(*wire.Entry)
		m.List = append(m.List, wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: uint64(100 * len(m.List)), Mtime: 77})
	}
	for what, spoil := range map[string]func(*wire.Commits){
		"another generation": func(m *wire.Commits) { m.List[2].Gen++ },
		"a file twice":       func(m *wire.Commits) { m.List[2] = m.List[1] },
		"a directory":        func(m *wire.Commits) { m.List[2].Inode = w.Root },
		"one too large":      func(m *wire.Commits) { m.List[2].Size = ashlar.FileSizeMax + 1 },
	} {
		bad := &wire.Commits{List: append([]wire.Commit(nil), m.List...)}
		spoil(bad)
		if _, err := do(bad); err == nil {
			t.Errorf("%s is taken", what)
		}
		for _, c := range m.List {
			if i := w.Load(c.Inode); i.Attr.Version != 1 || i.Attr.Size != 0 {
				t.Fatalf("%s: it was refused and changed something", what)
			}
		}
	}
	bad := &wire.Commits{List: append([]wire.Commit(nil), m.List...)}
	bad.List[1].Set = wire.DeferredTimes{Valid: wire.SetSize}
	if _, err := do(bad); err == nil {
		t.Error("a size is set behind")
	}
	m.List[1].Set = wire.DeferredTimes{Valid: wire.SetDeferredTimes, Atime: 7, Mtime: 77, Ctime: 1 << 30}
	first, err := do(m)
	if err != nil {
		t.Fatal(err)
	}
	if a := first.(*wire.CommitsReply).Attrs[1]; a.Atime != 7 || a.Ctime != 1<<30 {
		t.Errorf("set behind: %+v", a)
	}
	for k, a := range first.(*wire.CommitsReply).Attrs {
		if a.Inode != m.List[k].Inode || a.Size != m.List[k].Size || a.Mtime != 77 || a.Version != 2 {
			t.Errorf("file %d: %+v", k, a)
		}
		is := w.Load(a.Inode).Attr
		is.Blocks = 1 // of whatever size
		if a.Blocks = min(a.Blocks, 1); k == 0 {
			is.Blocks = 0
		}
		if d := cmp.Diff(is, a); d != "" {
			t.Errorf("told otherwise than it is:\n%s", d)
		}
	}
	again, err := w.change(seq, seq, m)
	if err != nil || cmp.Diff(first, again) != "" {
		t.Errorf("the retry is answered otherwise: %v", err)
	}
	r, err := do(&wire.StatFS{Inode: w.Root})
	if err != nil || r.(*wire.StatFSReply).Used != 300 {
		t.Errorf("used: %+v %v", r, err)
	}
	if _, err := do(&wire.Commits{List: m.List[:1]}); errors.Is(err, ashlar.Exist) {
		t.Error(err)
	}
}

// A quota refuses what a file grows by, unless whoever closed it was told that it is done.
func TestNoQuotaRefusesWhatWasClosed(t *testing.T) {
	w := newWorld(t)
	if _, err := w.Do(&wire.SetQuota{Inode: w.Root, Set: wire.QuotaBytes, Bytes: 10}); err != nil {
		t.Fatal(err)
	}
	r, err := w.Do(w.File("a"))
	if err != nil {
		t.Fatal(err)
	}
	e := r.(*wire.Entry)
	m := &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 100}
	if _, err := w.Do(m); !errors.Is(err, ashlar.Quota) {
		t.Errorf("a file beyond the quota: %v", err)
	}
	m.Set.Valid = wire.CommitClosed
	if r, err = w.Do(m); err != nil || r.(*wire.Entry).Attr.Size != 100 {
		t.Fatalf("one that was closed: %v", err)
	}
	m.Size, m.Set.Valid = 101, 0
	if _, err := w.Do(m); !errors.Is(err, ashlar.Quota) {
		t.Errorf("more of it: %v", err)
	}
}

// fullGroups are all full.
type fullGroups struct{ metatest.Groups }

func (f fullGroups) Choose(pool uint32, n int, seed uint64) ([]ashlar.PGID, error) {
	groups, _ := f.Groups.Choose(pool, n, seed)
	return groups, ashlar.NoSpace
}

// A file is made on a full pool by who has closed it, and was told that it is done: there is
// a place for its data. There is none for what is larger.
func TestANewFileHasAPlaceOnAFullPool(t *testing.T) {
	w := newWorld(t)
	w.Env.Placer = fullGroups{8}
	r, err := w.Do(w.File("a"))
	if err != nil {
		t.Fatal(err)
	}
	e := r.(*wire.Entry)
	if l := e.Object.Layout; len(l.Segments) != 1 || l.Limit != 1 {
		t.Errorf("%+v", l)
	}
	if _, err := w.Do(&wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer, Chunk: 1}); !errors.Is(err, ashlar.NoSpace) {
		t.Errorf("a second chunk: %v", err)
	}
}
