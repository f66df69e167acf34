package meta_test

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A change in a journal was made some time ago, and others may have been there since.
func TestAJournalChangesOnlyWhatItsMakerKnew(t *testing.T) {
	w := newWorld(t)
	w.cred.Checked = true
	made := func(name string) ashlar.Attr {
		r, err := w.do(w.file(name))
		if err != nil {
			t.Fatal(err)
		}
		return r.(*wire.Entry).Attr
	}
	a, b, c := made("a"), made("b"), made("c")
	r, err := w.do(&wire.ReserveInodes{Inode: w.root, N: 10})
	if err != nil {
		t.Fatal(err)
	}
	first := r.(*wire.ReserveInodesReply).First
	dir := func(name string) *wire.Make {
		return &wire.Make{Parent: w.root, Name: name, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true}
	}
	mode := &wire.SetAttr{Inode: a.Inode, Valid: wire.SetMode, Mode: 0o600}
	for _, x := range []struct {
		what string
		j    wire.Journaled
		want ashlar.Kind
	}{
		{"a name that is free", wire.Journaled{Inode: first, Body: dir("d")}, ashlar.Other},
		{"the same once more", wire.Journaled{Inode: first, Body: dir("e")}, ashlar.Invalid},
		{"a name that is taken", wire.Journaled{Inode: first + 2, Body: dir("a")}, ashlar.Exist},
		{"a number that nobody was given", wire.Journaled{Inode: first + 10, Body: dir("e")}, ashlar.Invalid},
		{"what nobody has changed", wire.Journaled{Inode: a.Inode, Was: a.Ctime, Body: mode}, ashlar.Other},
		{"what was changed since", wire.Journaled{Inode: a.Inode, Was: a.Ctime, Body: mode}, ashlar.Stale},
		{"a size", wire.Journaled{Inode: a.Inode, Body: &wire.SetAttr{Inode: a.Inode, Valid: wire.SetSize}}, ashlar.Invalid},
		{"another's name", wire.Journaled{Inode: c.Inode, Body: &wire.Rename{OldParent: w.root, OldName: "b", NewParent: w.root, NewName: "x"}}, ashlar.Stale},
		{"another's name again", wire.Journaled{Inode: c.Inode, Body: &wire.Remove{Parent: w.root, Name: "b"}}, ashlar.Other},
		{"its own name", wire.Journaled{Inode: b.Inode, Closed: b.Inode, Body: &wire.Remove{Parent: w.root, Name: "b"}}, ashlar.Other},
	} {
		x.j.At = w.env.Now + 1
		r, err := w.do(&wire.Journal{List: []wire.Journaled{x.j}})
		if err != nil {
			t.Fatalf("%s: %v", x.what, err)
		}
		res := r.(*wire.JournalReply).Results[0]
		if res.What != x.want {
			t.Errorf("%s: %v, want %v", x.what, res.What, x.want)
		}
		if _, err := w.do(&wire.Lookup{Parent: w.root, Name: "b"}); (err != nil) != res.Gone {
			t.Errorf("%s: b is there: %v; said to be gone: %v", x.what, err == nil, res.Gone)
		}
	}
}

// What is made already counts, and is not refused: its maker is told to ask from then on.
func TestAJournalIsCountedAndNotLimited(t *testing.T) {
	w := newWorld(t)
	w.cred.Checked = true
	if _, err := w.do(&wire.SetQuota{Inode: w.root, Set: wire.QuotaInodes, Inodes: 2}); err != nil {
		t.Fatal(err)
	}
	r, err := w.do(&wire.ReserveInodes{Inode: w.root, N: 10})
	if err != nil {
		t.Fatal(err)
	}
	j := &wire.Journal{}
	for k, name := range []string{"a", "b", "c"} {
		j.List = append(j.List, wire.Journaled{At: w.env.Now, Inode: r.(*wire.ReserveInodesReply).First + ashlar.Inode(2*k), Body: w.file(name)})
	}
	if r, err = w.do(j); err != nil {
		t.Fatal(err)
	}
	for k, res := range r.(*wire.JournalReply).Results {
		if res.What != ashlar.Other || !res.Limited {
			t.Errorf("change %d: %+v", k, res)
		}
	}
	if _, err := w.do(w.file("d")); ashlar.KindOf(err) != ashlar.Quota {
		t.Errorf("one more: %v", err)
	}
}

func TestARefusedChangeInAJournalCountsNothing(t *testing.T) {
	w := newWorld(t)
	must := func(body wire.Message) wire.Message {
		r, err := w.do(body)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	limited := func(parent ashlar.Inode, name string) ashlar.Inode {
		dir := must(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir}).(*wire.Entry).Attr.Inode
		must(&wire.SetQuota{Inode: dir, Set: wire.QuotaInodes, Inodes: 99})
		return dir
	}
	limited(w.root, "d")
	deepest := w.root
	for range 16 { // no further quota can be nested
		deepest = limited(deepest, "limited")
	}
	rename := &wire.Rename{OldParent: w.root, OldName: "d", NewParent: deepest, NewName: "d", Flags: wire.RenameWhiteout}
	r := must(&wire.Journal{List: []wire.Journaled{{Inode: w.at("/d"), Body: rename}}}).(*wire.JournalReply)
	if p := checkInvariants(&w.mem); r.Results[0].What != ashlar.CrossVolume || len(p) > 0 {
		t.Errorf("%v: %q", r.Results[0].What, p)
	}
}

func TestANewQuotaDoesNotUndoBufferedLinksAndRenames(t *testing.T) {
	w := newSnapshotWorld(t)
	a, b := w.make(w.volume.Root, "a", ashlar.TypeDir), w.make(w.volume.Root, "b", ashlar.TypeDir)
	f, tree := w.make(a, "f", ashlar.TypeFile), w.make(b, "tree", ashlar.TypeDir)
	w.make(tree, "leaf", ashlar.TypeFile)
	recount := func() {
		_, err := namespace.Recount(w.tx, 1000)
		w.check(err)
		w.mem.Commit()
	}
	w.must(&wire.SetQuota{Inode: a, Set: wire.QuotaInodes, Inodes: 3})
	recount()
	r := w.must(&wire.Journal{List: []wire.Journaled{
		{Inode: f, Body: &wire.Link{Inode: f, Parent: b, Name: "link"}},
		{Inode: tree, Body: &wire.Rename{OldParent: b, OldName: "tree", NewParent: a, NewName: "tree"}},
	}}).(*wire.JournalReply)
	for n, result := range r.Results {
		if result.What != ashlar.Other {
			t.Errorf("change %d was refused: %v", n, result.What)
		}
	}
	recount()
	if q, problems := w.quotas(), checkInvariants(&w.mem); len(q) != 1 || q[0].Inodes != 4 || len(problems) > 0 {
		t.Errorf("quotas %+v, problems %q; want 4 inodes", q, problems)
	}
}
