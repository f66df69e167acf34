package nfs

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// export is a directory that is served.
type export struct {
	admin.Export
	fs        *file.FS
	volume    ashlar.VolumeID
	root      ashlar.Inode
	gen       uint32 // of the root
	numbering file.Numbering
	at        *above // where clients mount it; nil if it is not served
	broken    bool   // its volume or directory does not exist
	space     atomic.Pointer[recentSpace]

	publication uint64 // the ID of a published directory, otherwise 0
}

// above is a directory of the tree that leads to exports. Clients see of it what leads to those that
// they may use.
type above struct {
	id       uint64
	path     string
	up       *above
	children map[string]*above
	export   *export // that is mounted here, nil if none is
	unlisted bool    // its name is the secret of a publication
}

// place is a directory of the cluster.
type place struct {
	volume ashlar.VolumeID
	ino    ashlar.Inode
}

// exports is an immutable set of served exports.
type exports struct {
	revision uint64
	top      *above
	above    map[uint64]*above
	roots    map[place]*export
	// published has the published directories by ID. The fields roots, all and byLastName omit them.
	published map[uint64]*export
	// all and byLastName also have the exports that are not served. The key is the last name of the path.
	all        []*export
	byLastName map[string][]*export
	// partial says that some could not be looked up yet. Their clients may come from another gateway.
	partial    bool
	successors successors
}

// missing is what a client is told whose handle is of none.
func (t *exports) missing() status {
	if t.partial {
		return errDelay
	}
	return errStale
}

// newExports makes the tree of exports. It serves those whose directories were found.
func newExports(revision uint64, list []*export) *exports {
	t := &exports{revision: revision, above: map[uint64]*above{}, roots: map[place]*export{}, all: list, byLastName: map[string][]*export{}}
	t.top, t.published = t.directory(nil, "/"), map[uint64]*export{}
	for _, x := range slices.Concat(list, vacatedPaths(list)) {
		last := x.Path[strings.LastIndexByte(x.Path, '/')+1:]
		t.byLastName[last] = append(t.byLastName[last], x)
		if x.fs == nil {
			continue
		}
		if at := t.mountPoint(x.Mount); at.export == nil { // otherwise two were added at once
			at.export, x.at = x, at
			t.roots[place{x.volume, x.root}] = x
		}
	}
	return t
}

func mountNames(mount string) []string {
	return strings.FieldsFunc(mount, func(r rune) bool { return r == '/' })
}

// mountPoint returns the directory at a mount path, and makes the directories that are missing.
func (t *exports) mountPoint(mount string) *above {
	at, path := t.top, ""
	for _, name := range mountNames(mount) {
		if path += "/" + name; at.children[name] == nil {
			at.children[name] = t.directory(at, path)
		}
		at = at.children[name]
	}
	return at
}

// directory makes a directory whose number depends on its path alone.
func (t *exports) directory(up *above, path string) *above {
	sum := sha256.Sum256([]byte(path))
	p := &above{id: binary.BigEndian.Uint64(sum[:]) | 1, path: path, up: up, children: map[string]*above{}}
	t.above[p.id] = p
	return p
}

// served returns the exports and published directories that clients can mount.
func (t *exports) served() []*export {
	return slices.AppendSeq(slices.Collect(maps.Values(t.roots)), maps.Values(t.published))
}

// find returns an export by its source, nil if there is none.
func (t *exports) find(source string) *export {
	for _, x := range t.roots {
		if x.Source() == source {
			return x
		}
	}
	return nil
}

// names lists what is in the directory, in order.
func (p *above) names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.children)), func(name string) bool { return p.children[name].unlisted })
}

// node is what a file handle leads to, as a client may use it: a directory above exports, or
// something in one. The zero node is none.
type node struct {
	above *above

	export *export
	rule   *admin.ExportRule
	// origin is the export root that the file handle names. It differs from export.root only
	// if the handle's export was removed (nested.go).
	origin ashlar.Inode
	ino    ashlar.Inode
	gen    uint32
	// cred is who asks, as the rule and the client's key have it; squashed, that this is another than who calls.
	cred     ashlar.Cred
	squashed bool
	readOnly bool
	// barred says that the call is not protected as the rule wants. Such a node comes with a status other than ok.
	barred bool
}

func (n *node) none() bool { return n.above == nil && n.export == nil }

// fileID returns the inode number that the client sees for an inode at or next to the node.
func (n *node) fileID(ino ashlar.Inode) uint64 {
	if n.export == nil {
		return uint64(ino)
	}
	numbering := n.export.numbering
	numbering.Fold = n.rule.Ino32
	return numbering.Show(ino)
}

// mountedOn returns the number of the directory that the node covers, which clients show in listings.
func (n *node) mountedOn(ino ashlar.Inode) uint64 {
	switch {
	case n.export == nil || n.ino != n.export.root:
		return n.fileID(ino)
	case n.export.numbering.Compact || n.rule.Ino32:
		return uint64(uint32(n.export.at.id))
	}
	return n.export.at.id
}

// checked is on whose behalf something is done that was found to be allowed.
func (n *node) checked() ashlar.Cred {
	cred := n.cred
	cred.Checked = true
	return cred
}

// rule returns what the client of the call may do in an export, nil if that is nothing.
func (c *request) rule(x *export) *admin.ExportRule {
	if x == c.known.export {
		return c.known.rule
	}
	c.known.export, c.known.rule = x, x.lets(c.call.Conn.Remote)
	return c.known.rule
}

// lets returns what a client may do, nil if that is nothing.
func (x *export) lets(from netip.AddrPort) *admin.ExportRule {
	r := x.Rule(from.Addr())
	if r != nil && !r.AnyPort && from.Port() >= privilegedPorts && r.TakesSec(admin.SecSys) {
		return nil
	}
	return r
}

// privilegedPorts are those that only root may use.
const privilegedPorts = 1024

// logRefusal logs why a mount failed with a status, because the client learns only the status.
// The path is empty if an NFS 4 client is refused before it has sent one.
func (c *request) logRefusal(path string, st status) {
	from := c.call.Conn.Remote
	if c.exports.isSecret(path) {
		path = "/SECRET/" + strings.Join(mountNames(path)[1:], "/")
	}
	for _, x := range c.exports.served() {
		if st == errAccess && x.Rule(from.Addr()) != nil && x.lets(from) == nil {
			c.s.refusals.Info("nfs: refused a mount from an unprivileged port (above 1023)", "client", from, "path", path,
				"next", "mount with -o resvport, or export with --any-port")
			return
		}
	}
	var reason string
	switch {
	case st == errNoEnt, st == errStale:
		reason = "no export or directory has this path"
	case st == errNotDir:
		reason = "the path is not a directory"
	case st != errAccess:
		reason = fmt.Sprintf("the lookup of the path failed with NFS status %d", st)
	case c.hasNoExports():
		reason = "no export allows this client's address and kind of connection"
	default:
		reason = "the export rules or directory permissions do not allow this client to use the path"
	}
	c.s.refusals.Info("nfs: refused a mount", "client", from, "path", path, "reason", reason)
}

// enter returns what a client finds at a place in the tree above exports.
func (c *request) enter(p *above) (node, status) {
	if c.lets(p) {
		return c.within(p.export, p.export.root, p.export.root, p.export.gen)
	}
	if p.up == nil || c.leads(p) {
		return node{above: p}, ok
	}
	return node{}, errAccess
}

// lets tells whether there is an export at a place that the client may use.
func (c *request) lets(p *above) bool { return p.export != nil && c.rule(p.export) != nil }

// leads tells whether there is an export below a directory that the client may use.
func (c *request) leads(p *above) bool {
	for _, next := range p.children {
		if c.lets(next) || c.leads(next) {
			return true
		}
	}
	return false
}

// inside returns an inode that was found in a directory of an export.
func (c *request) inside(dir *node, ino ashlar.Inode, gen uint32) (node, status) {
	return c.within(dir.export, dir.origin, ino, gen)
}

// within returns an inode of an export. The nearest export that the client may use decides what it
// may do.
func (c *request) within(x *export, origin, ino ashlar.Inode, gen uint32) (node, status) {
	if nearer := c.exports.rootedAt(x, ino); nearer != nil && c.differs(x, nearer) {
		x, origin = nearer, nearer.root
	}
	r := c.rule(x)
	if r == nil {
		return node{}, errAccess
	}
	n := node{export: x, rule: r, origin: origin, ino: ino, gen: gen, cred: ashlar.Cred{UID: ashlar.Nobody, GID: ashlar.Nobody}, readOnly: true, barred: true}
	if !c.carries(x, r) { // SECINFO could not tell what would do
		return n, errAccess
	}
	if !r.TakesSec(flavors[c.call.Service]) {
		return n, errWrongSec
	}
	user, st := c.user(r)
	if st != ok {
		return node{}, st
	}
	n.readOnly, n.barred = r.ReadOnly || wire.InSnapshot(ino), false
	if user == nil || r.Squash == admin.SquashAll {
		n.cred, n.squashed = ashlar.Cred{UID: r.UID, GID: r.GID}, true
	} else if n.cred = *user; r.Squash == admin.SquashRoot {
		n.squashRoot(r.UID, r.GID)
	}
	if key := c.key(); key != nil {
		if n.readOnly = n.readOnly || key.ReadOnly; key.Squash {
			n.squashRoot(ashlar.Nobody, ashlar.Nobody)
		}
	}
	return n, ok
}

// squashRoot takes root and its group for others.
func (n *node) squashRoot(uid, gid uint32) {
	if n.cred.UID == 0 {
		n.cred.UID, n.squashed = uid, true
	}
	if n.cred.GID == 0 {
		n.cred.GID, n.squashed = gid, true
	}
	if slices.Contains(n.cred.Groups, 0) {
		n.cred.Groups, n.squashed = slices.DeleteFunc(slices.Clone(n.cred.Groups), func(g uint32) bool { return g == 0 }), true
	}
}

// resolve finds the directory of an export. bound has the directories to which exports are bound.
func (x *export) resolve(ctx context.Context, fs *file.FS, bound map[place]bool) error {
	a, err := findRoot(ctx, fs, &x.Export, bound)
	if err != nil {
		return err
	}
	numbering, err := fs.Numbering(ctx)
	if err == nil {
		x.fs, x.volume, x.root, x.gen, x.numbering = fs, fs.Volume().ID, a.Inode, a.Gen, numbering
	}
	return err
}

// keepDirectory gives an export the directory of its predecessor.
func (x *export) keepDirectory(old *export) {
	x.fs, x.volume, x.root, x.gen, x.numbering = old.fs, old.volume, old.root, old.gen, old.numbering
}

// findRoot returns the directory of an export. bound has the directories to which exports are bound.
func findRoot(ctx context.Context, fs *file.FS, e *admin.Export, bound map[place]bool) (ashlar.Attr, error) {
	if !follow.IsBound(e, fs) {
		a, err := follow.Lookup(ctx, fs, e.Path)
		if err == nil && bound[place{fs.Volume().ID, a.Inode}] {
			err = ashlar.E("export", ashlar.NotExist, e.Path, errors.New("the directory of another export was moved to this path"))
		}
		return a, err
	}
	a, err := fs.GetAttr(ctx, ashlar.Cred{Checked: true}, e.Directory.Inode)
	if err == nil && a.Nlink == 0 {
		err = ashlar.NotExist
	}
	return a, err
}

// vacatedPaths returns an export for each path from which an export has moved. It serves nothing. It restricts
// a new directory at that path until the directory has its own export.
func vacatedPaths(list []*export) (vacated []*export) {
	for _, x := range list {
		old := &export{Export: x.Export, root: x.root, broken: true}
		if old.Path = x.Directory.MovedFrom; old.Path != "" && !slices.ContainsFunc(list, func(o *export) bool { return o.Source() == old.Source() }) {
			vacated = append(vacated, old)
		}
	}
	return vacated
}
