package file_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// editor changes names in the directory "d" through one client.
type editor struct {
	t   *testing.T
	fs  *file.FS
	dir ashlar.Inode
}

func (e editor) inode(name string) ashlar.Inode {
	a, err := e.fs.Lookup(ctx, root, e.dir, name)
	ok(e.t, err)
	return a.Inode
}

func (e editor) make(name string, typ ashlar.FileType) {
	m := &wire.Make{Parent: e.dir, Name: name, Type: typ, Mode: 0o755, Exclusive: true}
	if typ == ashlar.TypeSymlink {
		m.Target = "target"
	}
	_, err := e.fs.Make(ctx, root, m)
	ok(e.t, err)
}

// overwrite writes in place and syncs the data, which leaves the file open and its size alone.
func (e editor) overwrite(name string) {
	h, err := e.fs.Open(ctx, root, e.inode(name), rw)
	ok(e.t, err)
	ok(e.t, h.WriteAt(ctx, []byte("data"), 0))
	ok(e.t, h.Sync(ctx, true))
}

func (e editor) link(old, name string) {
	_, err := e.fs.Link(ctx, root, e.inode(old), e.dir, name)
	ok(e.t, err)
}

func (e editor) remove(name string, dir bool) {
	_, err := e.fs.Remove(ctx, root, e.dir, name, dir)
	ok(e.t, err)
}

func (e editor) rename(old, name string, flags uint32) {
	_, _, err := e.fs.Rename(ctx, root, &wire.Rename{OldParent: e.dir, OldName: old, NewParent: e.dir, NewName: name, Flags: flags})
	ok(e.t, err)
}

func (e editor) chmod(ino ashlar.Inode, mode uint16) {
	_, err := e.fs.SetAttr(ctx, root, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: mode})
	ok(e.t, err)
}

func (e editor) setXattr(name, value string) {
	ok(e.t, e.fs.SetXattr(ctx, root, e.inode(name), "user.x", []byte(value), 0))
}

// list returns each name in the directory with the state of its inode.
func (e editor) list() map[string]string {
	r, err := e.fs.Readdir(ctx, root, &wire.Readdir{Inode: e.dir, Plus: true})
	ok(e.t, err)
	all := map[string]string{}
	for _, d := range r.Entries {
		all[d.Name] = fmt.Sprint(d.Inode, d.Attr.Mode, d.Attr.Nlink, d.Attr.Ctime)
	}
	return all
}

// twoEditors returns a client that journals its changes and another client. The directory has the
// files "f" and "g" and the directory "sub".
func twoEditors(t *testing.T, c *filetest.Cluster) (a, b editor, cl *filetest.Client) {
	fs, cl := buffering(t, c)
	other, _ := newFS(c)
	d, err := fs.Make(ctx, root, dirNamed(fs.Root(), "d"))
	ok(t, err)
	a, b = editor{t, fs, d.Inode}, editor{t, other, d.Inode}
	a.make("sub", ashlar.TypeDir)
	for _, name := range []string{"f", "g"} {
		h, _, err := fs.Create(ctx, root, &wire.Make{Parent: d.Inode, Name: name, Mode: 0o644}, rw)
		ok(t, err)
		a.setXattr(name, "first")
		ok(t, h.WriteAt(ctx, []byte("contents"), 0))
		ok(t, h.Sync(ctx, false))
		ok(t, h.Close(ctx))
		_, err = fs.GetXattr(ctx, root, h.Inode(), "user.x") // so that they can be changed in the journal
		ok(t, err)
	}
	return a, b, cl
}

// holdChanges keeps a client's journal from the leader until release is called.
func holdChanges(t *testing.T, cl *filetest.Client) (release func()) {
	held, release := context.WithCancel(ctx)
	t.Cleanup(release)
	cl.SetFault(func(op string) error {
		if op == "Journal" || op == "Replay" {
			<-held.Done()
		}
		return nil
	})
	return release
}

// I-7
func TestAChangeOfALostSessionIsReplayedOnlyIfItsPreconditionsHold(t *testing.T) {
	writeF, writeG := func(e editor) { e.overwrite("f") }, func(e editor) { e.overwrite("g") }
	create := func(e editor) { e.make("new", ashlar.TypeFile) }
	unlink, renameOver := func(e editor) { e.remove("f", false) }, func(e editor) { e.rename("f", "g", 0) }
	for name, x := range map[string]struct{ change, conflict func(editor) }{
		"create, name taken":       {create, create},
		"mkdir, name taken":        {func(e editor) { e.make("new", ashlar.TypeDir) }, create},
		"symlink, name taken":      {func(e editor) { e.make("new", ashlar.TypeSymlink) }, create},
		"link, name taken":         {func(e editor) { e.link("f", "new") }, create},
		"link, file written":       {func(e editor) { e.link("f", "new") }, writeF},
		"unlink, file written":     {unlink, writeF},
		"unlink, file replaced":    {unlink, func(e editor) { e.rename("g", "f", 0) }},
		"rmdir, directory chmod":   {func(e editor) { e.remove("sub", true) }, func(e editor) { e.chmod(e.inode("sub"), 0o700) }},
		"rename, name taken":       {func(e editor) { e.rename("f", "new", 0) }, create},
		"rename, name removed":     {func(e editor) { e.rename("f", "new", 0) }, func(e editor) { create(e); e.remove("new", false) }},
		"rename, source written":   {renameOver, writeF},
		"rename, target written":   {renameOver, writeG},
		"rename, target replaced":  {renameOver, func(e editor) { e.make("new", ashlar.TypeFile); e.rename("new", "g", 0) }},
		"exchange, target written": {func(e editor) { e.rename("f", "g", wire.RenameExchange) }, writeG},
		"chmod, file written":      {func(e editor) { e.chmod(e.inode("f"), 0o4755) }, writeF},
		"setxattr, value set":      {func(e editor) { e.setXattr("f", "late") }, func(e editor) { e.setXattr("f", "theirs") }},
		"removexattr, value set": {
			func(e editor) { ok(e.t, e.fs.RemoveXattr(ctx, root, e.inode("f"), "user.x")) }, func(e editor) { e.setXattr("f", "theirs") },
		},
		"create, parent chmod": {create, func(e editor) { e.chmod(e.dir, 0o500); e.make("other", ashlar.TypeFile) }},
		"unlink, parent moved": {unlink, func(e editor) { ok(e.t, replace(e.fs, "d", "archive")); e.make("other", ashlar.TypeFile) }},
	} {
		for _, conflicts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", conflicts), func(t *testing.T) {
				a, b, cl := twoEditors(t, filetest.New())
				release := holdChanges(t, cl)
				x.change(a)
				a.make("later", ashlar.TypeDir)
				cl.Expire()
				if conflicts {
					x.conflict(b)
				} else {
					b.make("unrelated", ashlar.TypeFile)
				}
				before := b.list()
				release()
				err := a.fs.SyncNames(ctx)
				switch after := b.list(); {
				case conflicts && (err == nil || !maps.Equal(before, after)):
					t.Errorf("fsync: %v; the directory was %v and is %v", err, before, after)
				case !conflicts && (err != nil || after["later"] == ""):
					t.Errorf("fsync: %v; the directory is %v", err, after)
				}
			})
		}
	}
}

func TestAReplayStopsForGoodAtItsFirstRefusal(t *testing.T) {
	a, b, cl := twoEditors(t, filetest.New())
	release := holdChanges(t, cl)
	a.make("before", ashlar.TypeDir)
	a.link("f", "new")
	for n := range wire.JournalMax { // so that the unlink is in a later message
		a.make(fmt.Sprint(n), ashlar.TypeDir)
	}
	a.remove("f", false)
	cl.Expire()
	b.make("new", ashlar.TypeFile)
	release()
	if err := a.fs.SyncNames(ctx); err == nil {
		t.Error("fsync reports nothing")
	}
	if all := b.list(); len(all) != 5 || all["before"] == "" || all["f"] == "" {
		t.Errorf("the directory is %v", all)
	}
}

func TestAnOperationThatWaitedForADroppedChangeFails(t *testing.T) {
	a, b, cl := twoEditors(t, filetest.New())
	release := holdChanges(t, cl)
	a.link("f", "new")
	cl.Expire()
	b.make("new", ashlar.TypeFile)
	done := make(chan error)
	go func() {
		_, err := a.fs.Remove(ctx, root, a.dir, "f", false)
		done <- err
	}()
	waitFor(t, "the unlink waits", func() bool { return waits("select", "(*Tree).Remove") })
	release()
	if err := <-done; !errors.Is(err, ashlar.IO) || b.list()["f"] == "" {
		t.Errorf("unlink: %v; the directory is %v", err, b.list())
	}
}

// forgetful is a leader that no longer knows what became of a journal when its client wakes.
type forgetful struct {
	*filetest.Client
	armed   atomic.Bool
	applied bool
}

func (f *forgetful) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) (err error) {
	if _, journal := body.(*wire.Journal); !journal || !f.armed.CompareAndSwap(true, false) {
		return f.Client.DoIn(ctx, in, cred, body, reply)
	}
	if f.applied {
		err = f.Client.DoIn(ctx, in, cred, body, reply)
	}
	f.Expire()
	return errors.Join(err, ashlar.E("outcome", ashlar.OutcomeUnknown, "", nil))
}

func TestAJournalOfUnknownOutcomeIsAppliedOnce(t *testing.T) {
	for _, applied := range []bool{false, true} {
		c := filetest.New()
		leader := &forgetful{Client: c.Client(), applied: applied}
		fs := file.New(file.Options{Meta: leader, Data: leader, Volume: c.Volume(), Lease: leader.LeaseLeft, WriteBehind: true})
		leader.Attach(fs)
		warmChangeBuffer(t, c, fs)
		waitFor(t, "the name can be made here", func() bool {
			_, _ = fs.Lookup(ctx, root, fs.Root(), "d")
			return fs.Changes(fs.Root(), "d")
		})
		leader.armed.Store(true)
		_, err := fs.Make(ctx, root, dirNamed(fs.Root(), "d"))
		ok(t, err)
		if err := fs.SyncNames(ctx); err != nil || c.Inode("d") == 0 || leader.armed.Load() {
			t.Errorf("applied %v: fsync: %v; inode %d", applied, err, c.Inode("d"))
		}
	}
}

// smallEntries is a leader whose log entries hold at most three changes.
type smallEntries struct {
	*filetest.Client
	refusals atomic.Int32
}

func (l *smallEntries) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if j := wire.JournalOf(body); j != nil && len(j.List) > 3 {
		l.refusals.Add(1)
		return ashlar.E("evaluate", ashlar.TooBig, "", nil)
	}
	return l.Client.DoIn(ctx, in, cred, body, reply)
}

func TestAJournalThatIsTooLargeForALogEntryIsSentInParts(t *testing.T) {
	c := filetest.New()
	leader := &smallEntries{Client: c.Client()}
	fs := file.New(file.Options{Meta: leader, Data: leader, Volume: c.Volume(), Lease: leader.LeaseLeft, WriteBehind: true})
	leader.Attach(fs)
	warmChangeBuffer(t, c, fs)
	const directories = 600
	for n := range directories {
		_, _ = fs.Lookup(ctx, root, fs.Root(), fmt.Sprint("d", n)) // so that the name is known to be free
		_, err := fs.Make(ctx, root, dirNamed(fs.Root(), fmt.Sprint("d", n)))
		ok(t, err)
	}
	ok(t, fs.SyncNames(ctx))
	for n := range directories {
		if c.Inode(fmt.Sprint("d", n)) == 0 {
			t.Fatalf("directory %d is missing", n)
		}
	}
	if leader.refusals.Load() == 0 {
		t.Error("no journal was too large")
	}
}
