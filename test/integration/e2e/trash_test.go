//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
)

// errReadOnly is NFS3ERR_ROFS and NFS4ERR_ROFS.
const errReadOnly nfstest.Status = 30

func TestTheTrashAndSnapshotsOverNFS(t *testing.T) {
	at := fmt.Sprintf("127.48.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xff)
	c := start(t, "--nodes", "1", "--replicas", "1", "--portal", at+":3260")
	c.Ashlar("export", "add", "main:/", "--to", "127.0.0.0/8", "--squash", "none", "--any-port")
	for _, name := range []string{"nfs3", "nfs4"} {
		m, err := nfstest.Mount(c.Ctx, nfstest.Config{Name: name, Path: "/main", Version3: name == "nfs3", Dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", at+":2049")
		}})
		c.Check(err)
		n := &nfsUser{c, m, name}
		n.restoreFromTrash()
		n.readSnapshot()
		c.Check(m.Unmount(c.Ctx))
	}
}

// SQLite would use an old journal to undo the transaction that it belonged to.
func TestARestoreLeavesAJournalThatItsProgramHasRemoved(t *testing.T) {
	c := start(t, "--nodes", "1", "--replicas", "1")
	dir := filepath.Join(c.mnt, "app")
	c.Check(os.Mkdir(dir, 0o755))
	c.put(dir+"/db", []byte("committed"))
	c.put(dir+"/db-journal", []byte("old pages"))
	c.Check(os.Remove(dir + "/db-journal"))
	c.Check(os.RemoveAll(dir))
	c.put(c.mnt+"/other", nil) // the sync also publishes the deletions

	if out := c.Ashlar("trash", "restore", "main:/app"); !strings.Contains(out, "an old journal would undo") {
		t.Errorf("the restore does not explain the journal:\n%s", out)
	}
	if got := c.Ashlar("fs", "ls", "main:/app"); !strings.Contains(got, " db") || strings.Contains(got, "db-journal") {
		t.Errorf("the restored directory should have only db:\n%s", got)
	}
}

// nfsUser is an NFS client that works in the directory top of the volume.
type nfsUser struct {
	*cluster
	m   *nfstest.Client
	top string
}

func (n *nfsUser) lookup(path string) nfstest.Attr {
	n.T.Helper()
	a := nfstest.Attr{Handle: n.m.Root()}
	for name := range strings.SplitSeq(path, "/") {
		var err error
		a, err = n.m.Lookup(n.Ctx, a.Handle, name)
		n.Check(err)
	}
	return a
}

func (n *nfsUser) write(dir nfstest.Handle, name, text string) {
	n.T.Helper()
	f, err := n.m.As(1000).Open(n.Ctx, dir, name, nfstest.How{Create: nfstest.Unchecked, Mode: 0o640})
	n.Check(err)
	n.Check(errors.Join(f.WriteAt(n.Ctx, []byte(text), 0), f.Close(n.Ctx)))
}

// describe returns the attributes and the contents of a file, or of a directory and all below it.
func (n *nfsUser) describe(dir nfstest.Handle, name string) string {
	n.T.Helper()
	a, err := n.m.Lookup(n.Ctx, dir, name)
	n.Check(err)
	text := fmt.Sprintf("inode %d, mode %o, owner %d, %d links: ", uint32(a.FileID), a.Mode, a.UID, a.Links)
	if a.Dir {
		entries, err := n.m.ReadDir(n.Ctx, a.Handle)
		n.Check(err)
		var lines []string
		for _, e := range entries {
			lines = append(lines, e.Name+" has "+n.describe(a.Handle, e.Name))
		}
		slices.Sort(lines)
		return text + fmt.Sprint(lines)
	}
	f, err := n.m.Open(n.Ctx, dir, name, nfstest.How{Access: nfstest.Read})
	n.Check(err)
	data := make([]byte, a.Size)
	_, err = f.ReadAt(n.Ctx, data, 0)
	n.Check(errors.Join(err, f.Close(n.Ctx)))
	return text + string(data)
}

func (n *nfsUser) same(what, got, want string) {
	n.T.Helper()
	if got != want {
		n.T.Errorf("%s: %s is\n%s\ninstead of\n%s", n.top, what, got, want)
	}
}

func (n *nfsUser) restoreFromTrash() {
	ctx, root, user := n.Ctx, n.m.Root(), n.m.As(1000)
	_, err := n.m.Mkdir(ctx, root, n.top, 0o777)
	n.Check(err)
	top := n.lookup(n.top).Handle
	sub, err := user.Mkdir(ctx, top, "sub", 0o750)
	n.Check(err)
	n.write(top, "doc", "first")
	n.write(sub.Handle, "file", "linked")
	n.Check(user.Link(ctx, n.lookup(n.top+"/sub/file").Handle, top, "link"))

	first := n.describe(top, "doc")
	n.write(top, "doc.new", "second")
	n.Check(user.Rename(ctx, top, "doc.new", top, "doc"))
	n.Ashlar("trash", "restore", "main:/"+n.top+"/doc", "--to", "/"+n.top+"/doc.old")
	n.same("the replaced file", n.describe(top, "doc.old"), first)

	tree := n.describe(root, n.top)
	n.Check(errors.Join(user.Remove(ctx, sub.Handle, "file"), user.Rmdir(ctx, top, "sub"), user.Remove(ctx, top, "link"),
		user.Remove(ctx, top, "doc"), user.Remove(ctx, top, "doc.old"), n.m.Rmdir(ctx, root, n.top)))
	if list := n.Ashlar("trash", "list", "main:/"+n.top); strings.Count(list, " 1000  ") != 5 {
		n.T.Errorf("the user has deleted five names, but the trash has\n%s", list)
	}
	n.Ashlar("trash", "restore", "main:/"+n.top)
	n.same("the restored tree", n.describe(root, n.top), tree)
	n.write(n.lookup(n.top).Handle, "doc", "writable")
}

func (n *nfsUser) readSnapshot() {
	ctx, m := n.Ctx, n.m
	tree, live := n.describe(m.Root(), n.top), n.lookup(n.top).Handle
	var taken struct{ Directory string }
	n.JSON(&taken, "snapshot", "create", "main")
	n.write(live, "doc", "changed since")
	n.Check(m.Remove(ctx, live, "link"))

	home := n.lookup(".snapshots").Handle
	entries, err := m.ReadDir(ctx, home)
	if n.Check(err); !slices.ContainsFunc(entries, func(e nfstest.Entry) bool { return e.Name == taken.Directory && e.Dir }) {
		n.T.Fatalf("%s: /.snapshots has %v", n.top, entries)
	}
	path := ".snapshots/" + taken.Directory
	top, doc := n.lookup(path+"/"+n.top).Handle, n.lookup(path+"/"+n.top+"/doc").Handle
	change := func(name string, how nfstest.How, do func(*nfstest.File) error) error {
		f, err := m.Open(ctx, top, name, how)
		if err != nil {
			return err
		}
		return errors.Join(do(f), f.Close(ctx))
	}
	write := func(f *nfstest.File) error { return f.WriteSync(ctx, []byte("x"), 0) }
	_, mkdir := m.Mkdir(ctx, top, "dir", 0o755)
	for what, err := range map[string]error{
		"write":    change("doc", nfstest.How{}, write),
		"truncate": change("doc", nfstest.How{}, func(f *nfstest.File) error { return f.Truncate(ctx, 0) }),
		"create":   change("new", nfstest.How{Create: nfstest.Guarded}, write),
		"mkdir":    mkdir,
		"remove":   m.Remove(ctx, top, "doc"),
		"rename":   m.Rename(ctx, top, "doc", top, "other"),
	} {
		if !errors.Is(err, errReadOnly) {
			n.T.Errorf("%s: %s in a snapshot: %v", n.top, what, err)
		}
	}
	for what, err := range map[string]error{
		"move a file out of the snapshot": m.Rename(ctx, top, "doc", live, "moved"),
		"move a file into the snapshot":   m.Rename(ctx, live, "doc", top, "doc"),
		"link a file of the snapshot":     m.Link(ctx, doc, live, "linked"),
		"rename the snapshot":             m.Rename(ctx, home, taken.Directory, home, "other"),
		"remove the snapshot":             m.Rmdir(ctx, home, taken.Directory),
		"rename /.snapshots":              m.Rename(ctx, m.Root(), ".snapshots", m.Root(), "other"),
	} {
		if err == nil {
			n.T.Errorf("%s: root can %s", n.top, what)
		}
	}
	n.same("the snapshot", n.describe(n.lookup(path).Handle, n.top), tree)
}
