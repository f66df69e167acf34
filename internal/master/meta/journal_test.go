package meta_test

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A change in a journal was made some time ago, and others may have been there since.
func TestAJournalChangesOnlyWhatItsMakerKnew(t *testing.T) {
	w := newWorld(t)
	w.Cred.Checked = true
	made := func(name string) ashlar.Attr {
		r, err := w.Do(w.File(name))
		if err != nil {
			t.Fatal(err)
		}
		return r.(*wire.Entry).Attr
	}
	a, b, c := made("a"), made("b"), made("c")
	r, err := w.Do(&wire.ReserveInodes{Inode: w.Root, N: 10})
	if err != nil {
		t.Fatal(err)
	}
	first := r.(*wire.ReserveInodesReply).First
	dir := func(name string) *wire.Make {
		return &wire.Make{Parent: w.Root, Name: name, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true}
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
		{"another's name", wire.Journaled{Inode: c.Inode, Body: &wire.Rename{OldParent: w.Root, OldName: "b", NewParent: w.Root, NewName: "x"}}, ashlar.Stale},
		{"another's name again", wire.Journaled{Inode: c.Inode, Body: &wire.Remove{Parent: w.Root, Name: "b"}}, ashlar.Other},
		{"its own name", wire.Journaled{Inode: b.Inode, Closed: b.Inode, Body: &wire.Remove{Parent: w.Root, Name: "b"}}, ashlar.Other},
	} {
		x.j.At = w.Env.Now + 1
		r, err := w.Do(&wire.Journal{List: []wire.Journaled{x.j}})
		if err != nil {
			t.Fatalf("%s: %v", x.what, err)
		}
		res := r.(*wire.JournalReply).Results[0]
		if res.What != x.want {
			t.Errorf("%s: %v, want %v", x.what, res.What, x.want)
		}
		if _, err := w.Do(&wire.Lookup{Parent: w.Root, Name: "b"}); (err != nil) != res.Gone {
			t.Errorf("%s: b is there: %v; said to be gone: %v", x.what, err == nil, res.Gone)
		}
	}
}

// What is made already counts, and is not refused: its maker is told to ask from then on.
func TestAJournalIsCountedAndNotLimited(t *testing.T) {
	w := newWorld(t)
	w.Cred.Checked = true
	if _, err := w.Do(&wire.SetQuota{Inode: w.Root, Set: wire.QuotaInodes, Inodes: 2}); err != nil {
		t.Fatal(err)
	}
	r, err := w.Do(&wire.ReserveInodes{Inode: w.Root, N: 10})
	if err != nil {
		t.Fatal(err)
	}
	j := &wire.Journal{}
	for k, name := range []string{"a", "b", "c"} {
		j.List = append(j.List, wire.Journaled{At: w.Env.Now, Inode: r.(*wire.ReserveInodesReply).First + ashlar.Inode(2*k), Body: w.File(name)})
	}
	if r, err = w.Do(j); err != nil {
		t.Fatal(err)
	}
	for k, res := range r.(*wire.JournalReply).Results {
		if res.What != ashlar.Other || !res.Limited {
			t.Errorf("change %d: %+v", k, res)
		}
	}
	if _, err := w.Do(w.File("d")); ashlar.KindOf(err) != ashlar.Quota {
		t.Errorf("one more: %v", err)
	}
}

func TestARefusedChangeInAJournalCountsNothing(t *testing.T) {
	w := newWorld(t)
	must := func(body wire.Message) wire.Message {
		r, err := w.Do(body)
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
	limited(w.Root, "d")
	deepest := w.Root
	for range 16 { // no further quota can be nested
		deepest = limited(deepest, "limited")
	}
	rename := &wire.Rename{OldParent: w.Root, OldName: "d", NewParent: deepest, NewName: "d", Flags: wire.RenameWhiteout}
	r := must(&wire.Journal{List: []wire.Journaled{{Inode: w.At("/d"), Body: rename}}}).(*wire.JournalReply)
	if p := namespacetest.CheckInvariants(&w.Mem); r.Results[0].What != ashlar.CrossVolume || len(p) > 0 {
		t.Errorf("%v: %q", r.Results[0].What, p)
	}
}

func TestANewQuotaDoesNotUndoBufferedLinksAndRenames(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	a, b := w.Make(w.Volume.Root, "a", ashlar.TypeDir), w.Make(w.Volume.Root, "b", ashlar.TypeDir)
	f, tree := w.Make(a, "f", ashlar.TypeFile), w.Make(b, "tree", ashlar.TypeDir)
	w.Make(tree, "leaf", ashlar.TypeFile)
	recount := func() {
		_, err := namespace.Recount(w.Tx, 1000)
		w.Check(err)
		w.Mem.Commit()
	}
	w.Must(&wire.SetQuota{Inode: a, Set: wire.QuotaInodes, Inodes: 3})
	recount()
	r := w.Must(&wire.Journal{List: []wire.Journaled{
		{Inode: f, Body: &wire.Link{Inode: f, Parent: b, Name: "link"}},
		{Inode: tree, Body: &wire.Rename{OldParent: b, OldName: "tree", NewParent: a, NewName: "tree"}},
	}}).(*wire.JournalReply)
	for n, result := range r.Results {
		if result.What != ashlar.Other {
			t.Errorf("change %d was refused: %v", n, result.What)
		}
	}
	recount()
	if q, problems := w.Quotas(), namespacetest.CheckInvariants(&w.Mem); len(q) != 1 || q[0].Inodes != 4 || len(problems) > 0 {
		t.Errorf("quotas %+v, problems %q; want 4 inodes", q, problems)
	}
}
