package nfs

import (
	"context"
	"errors"
	"net"
	"path"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// publisher is a server with the directories /a and /b, and with the given exports.
type publisher struct {
	*setting
	docs    documenttest.Memory
	exports []admin.Export
}

func newPublisher(t *testing.T, exports ...admin.Export) *publisher {
	p := &publisher{setting: newSetting(t), exports: exports}
	p.mkdir(p.mkdir(filetest.Root, "a"), "inner")
	p.mkdir(filetest.Root, "b")
	return p
}

func (p *publisher) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *publisher) reload() {
	all, err := admin.ReadPublishedDirectories(p.t.Context(), &p.docs)
	p.check(errors.Join(err, p.server.Export(p.t.Context(), p.exports, 7, all...)))
}

func (p *publisher) publish(dir, client string, rule admin.ExportRule) string {
	mount, err := admin.PublishDirectory(p.t.Context(), &p.docs, admin.PublishedDirectory{Volume: "main", Path: dir, Client: client, Rules: []admin.ExportRule{rule}})
	p.check(err)
	p.reload()
	return mount
}

func (p *publisher) try(name, path string) (*nfstest.Client, error) {
	c, err := nfstest.Mount(p.t.Context(), nfstest.Config{Name: name, Path: path, Dial: func(context.Context) (net.Conn, error) { return net.Dial("tcp", p.addr) }})
	if err == nil {
		p.t.Cleanup(c.Abandon)
	}
	return c, err
}

func (p *publisher) use(name, path string) *nfstest.Client {
	p.t.Helper()
	c, err := p.try(name, path)
	p.check(err)
	return c
}

func TestAPublishedDirectoryIsHiddenFromOthersAtTheSameAddress(t *testing.T) {
	p := newPublisher(t)
	a := p.publish("/a", "node", everybody)
	p.publish("/b", "node", everybody)
	node, pod := p.use("node", a), p.use("pod", "/")
	_, err := node.Lookup(t.Context(), node.Root(), "inner")
	p.check(err)
	if names, err := pod.ReadDir(t.Context(), pod.Root()); len(names) > 0 || err != nil {
		t.Errorf("the root lists %v: %v", names, err)
	}
	for _, guess := range []string{"/main", "/main/a", "/a", path.Dir(a) + "/b"} {
		if _, err := p.try("guesser", guess); !errors.Is(err, nfstest.Status(errNoEnt)) {
			t.Errorf("mounting %s returned %v", guess, err)
		}
	}
	above := p.use("climber", path.Dir(a))
	if names, err := above.ReadDir(t.Context(), above.Root()); len(names) != 1 || err != nil {
		t.Errorf("the parent of a published directory lists %v: %v", names, err)
	}
	p.client("up", 0).do(putFH([]byte(node.Root())), simple(16), lookup("b")).want(22, ok).want(16, ok).want(15, errNoEnt)

	v3 := p.dial3("tcp")
	v3.of(mountProgram, ok, procMount, a)
	v3.of(mountProgram, errNoEnt, procMount, a+"/../b")
	v3.call(mountProgram, procDump).rest(false)
	v3.call(mountProgram, procExport).rest(false)
}

func TestThePublicationsOfOneDirectoryHaveTheirOwnRules(t *testing.T) {
	p := newPublisher(t, exportOf("main", "/b", "/"))
	reading, elsewhere := everybody, everybody
	reading.ReadOnly, elsewhere.To = true, "192.0.2.0/24"
	reader, writer := p.use("reader", p.publish("/a", "reader", reading)), p.use("writer", p.publish("/a", "writer", everybody))
	_, err := writer.Mkdir(t.Context(), writer.Root(), "d", 0o755)
	p.check(err)
	if err := reader.Remove(t.Context(), reader.Root(), "d"); !errors.Is(err, nfstest.Status(errROFS)) {
		t.Errorf("the reader's removal returned %v", err)
	}
	if _, err := p.try("stranger", p.publish("/a", "far", elsewhere)); err == nil {
		t.Error("the secret works from an address without a rule")
	}
}

func TestUnpublishingEndsOnlyThatClientsHandlesAndLocks(t *testing.T) {
	p, ctx := newPublisher(t), t.Context()
	first := p.publish("/a", "old", everybody)
	if again := p.publish("/a", "old", everybody); again != first {
		t.Errorf("a repeated call returned %s instead of %s", again, first)
	}
	open := func(name, mount string) (*peer, []byte, stateID) {
		c := p.client(name, 0)
		id, file := c.open([]byte(p.use(name+" mounts", mount).Root()), "file", name)
		return c, file, id
	}
	old, oldFile, oldID := open("old", first)
	next, file, id := open("next", p.publish("/a", "old-2", everybody))
	old.do(putFH(oldFile), lockOp(oldID, "old", 2, 0, 1)).want(22, ok).want(12, ok)
	p.reload()
	next.do(putFH(file), lockOp(id, "next", 2, 0, 1)).want(22, ok).want(12, errDenied)

	p.check(admin.UnpublishDirectory(ctx, &p.docs, "main", "/a", "old"))
	p.publish("/a", "old", everybody)
	old.do(putFH(oldFile)).want(22, errStale)
	next.do(putFH(file), lockOp(id, "again", 2, 0, 1)).want(22, ok).want(12, ok)
	if _, err := p.try("late", first); !errors.Is(err, nfstest.Status(errNoEnt)) {
		t.Errorf("mounting the old path returned %v", err)
	}
}

func TestPublicationsAndExportsDoNotDisturbEachOther(t *testing.T) {
	p := newPublisher(t, exportOf("main", "/", "/main"))
	exported := p.use("old", "/main/a")
	published := p.use("new", p.publish("/a", "node", everybody))
	p.publish("/missing", "node", everybody)
	_, err := exported.Mkdir(t.Context(), exported.Root(), "d", 0o755)
	p.check(err)

	p.exports = nil
	p.reload()
	names, err := published.ReadDir(t.Context(), published.Root())
	if !slices.ContainsFunc(names, func(e nfstest.Entry) bool { return e.Name == "d" }) {
		t.Errorf("the published directory lists %v: %v", names, err)
	}
	if _, err := exported.ReadDir(t.Context(), exported.Root()); !errors.Is(err, nfstest.Status(errStale)) {
		t.Errorf("a handle of the removed export returned %v", err)
	}
}
