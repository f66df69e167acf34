package namespacetest

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/ownertest"
)

// census is everything in a state that the invariants of namespace relate.
type census struct {
	inodes   map[ashlar.Inode]*namespace.Inode
	names    map[ashlar.Inode]int // found in directories
	subdirs  map[ashlar.Inode]uint32
	entries  map[ashlar.Inode]uint64
	places   map[string]ashlar.Inode // directory/cookie -> inode
	links    map[ashlar.Inode]int
	orphans  map[ashlar.Inode]bool
	usage    map[ashlar.VolumeID]namespace.Usage
	counted  map[ashlar.VolumeID]namespace.Usage
	projects map[uint32]*namespace.Quota
	listed   []listed
	marked   map[ashlar.Inode]bool
	problems []string

	layers  map[ashlar.LayerID]*namespace.Layer
	merging map[ashlar.LayerID]bool

	buckets *bucketCensus
	trashed map[ashlar.Inode]bool
}

// listed is a name found in a directory.
type listed struct{ dir, ino ashlar.Inode }

func (c *census) wrong(format string, args ...any) {
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

// CheckInvariants walks a whole state and returns what breaks N-2 to N-8, N-10 and N-12.
func CheckInvariants(tx key.Tx) []string {
	c := &census{
		map[ashlar.Inode]*namespace.Inode{}, map[ashlar.Inode]int{}, map[ashlar.Inode]uint32{}, map[ashlar.Inode]uint64{},
		map[string]ashlar.Inode{}, map[ashlar.Inode]int{}, map[ashlar.Inode]bool{},
		map[ashlar.VolumeID]namespace.Usage{}, map[ashlar.VolumeID]namespace.Usage{},
		map[uint32]*namespace.Quota{}, nil, map[ashlar.Inode]bool{}, nil,
		map[ashlar.LayerID]*namespace.Layer{}, map[ashlar.LayerID]bool{}, newBucketCensus(), map[ashlar.Inode]bool{},
	}
	type pair struct{ k, v []byte }
	var all []pair
	tx.Scan(nil, []byte{0xff}, func(k, v []byte) bool {
		all = append(all, pair{append([]byte(nil), k...), v})
		return true
	})
	for _, p := range all {
		c.take(tx, p.k, p.v)
		c.takeBucket(tx, p.k, p.v)
	}
	c.checkTrash(tx)
	for ino, i := range c.inodes {
		c.checkInode(ino, i)
	}
	for v, u := range c.counted {
		if !same(c.usage[v], u) {
			c.wrong("N-5: volume %d says %+v, has %+v", v, c.usage[v], u)
		}
	}
	c.checkProjects()
	c.checkLayers()
	c.checkBuckets()
	return append(c.problems, ownertest.Check(tx)...)
}

// checkLayers looks at the stacks: N-7.
func (c *census) checkLayers() {
	heads := map[ashlar.LayerID]int{}
	for _, i := range c.inodes {
		if i.Attr.Type == ashlar.TypeFile {
			heads[i.Object.Layer]++
		}
	}
	for id, l := range c.layers {
		if l.Parent != 0 && (c.layers[l.Parent] == nil || !slices.Contains(c.layers[l.Parent].Children, id)) {
			c.wrong("N-7: layer %d lies over %d, which does not say so", Short(id), Short(l.Parent))
		}
		for _, child := range l.Children {
			if c.layers[child] == nil || c.layers[child].Parent != id {
				c.wrong("N-7: layer %d lies under %d, which does not say so", Short(id), Short(child))
			}
		}
		if (len(l.Children) == 0) != (heads[id] == 1) {
			c.wrong("N-7: layer %d has %d over it and is the head of %d files", Short(id), len(l.Children), heads[id])
		}
		if i := c.inodes[l.Inode]; (l.Inode != 0) != (len(l.Children) == 0) || l.Inode != 0 && (i == nil || i.Object.Layer != id) {
			c.wrong("N-7: layer %d says it is the head of %d", Short(id), Short(l.Inode))
		}
		if (len(l.Children) == 1) != c.merging[id] {
			c.wrong("N-7: layer %d has %d over it, to be merged: %v", Short(id), len(l.Children), c.merging[id])
		}
	}
}

func (c *census) take(tx key.Tx, k, v []byte) {
	must := func(err error) {
		if err != nil {
			c.wrong("%s: %v", key.String(k), err)
		}
	}
	switch key.Kind(k[2]) {
	case key.KindInode:
		i := new(namespace.Inode)
		must(key.Decode(v, i))
		i.Attr.Inode = ashlar.Inode(key.Tail64(k, 0))
		if c.inodes[i.Attr.Inode] = i; namespace.IsHolder(i) || namespace.IsTrashed(tx, i.Attr.Inode) {
			return
		}
		u := c.counted[i.Volume]
		u.Inodes++
		if i.Attr.Type == ashlar.TypeFile && !namespace.IsTemporaryClone(i) {
			u.Bytes += i.Attr.Size
		}
		c.counted[i.Volume] = u
	case key.KindCookie:
		var l namespace.Listed
		must(key.Decode(v, &l))
		dir, cookie := ashlar.Inode(key.Tail64(k, 0)), key.Tail64(k, 1)
		var d namespace.Dentry
		ok, err := key.Load(tx, key.Dentry(dir, l.Name), &d)
		if must(err); !ok || d != (namespace.Dentry{Inode: l.Inode, Type: l.Type, Cookie: cookie}) {
			c.wrong("N-2: %s is %+v, its dentry %+v", key.String(k), l, d)
		}
		c.names[l.Inode]++
		c.listed = append(c.listed, listed{dir, l.Inode})
		c.entries[dir]++
		c.places[fmt.Sprint(uint64(dir), "/", cookie)] = l.Inode
		if l.Type == ashlar.TypeDir {
			c.subdirs[dir]++
		}
	case key.KindDentry:
		var d namespace.Dentry
		must(key.Decode(v, &d))
		if _, ok := tx.Get(key.Cookie(ashlar.Inode(key.Tail64(k, 0)), d.Cookie)); !ok {
			c.wrong("N-2: %s has no cookie", key.String(k))
		}
	case key.KindLink:
		c.links[ashlar.Inode(key.Tail64(k, 0))]++
		if at := fmt.Sprint(key.Tail64(k, 1), "/", key.Tail64(k, 2)); c.places[at] != ashlar.Inode(key.Tail64(k, 0)) {
			c.wrong("N-3: %s leads nowhere", key.String(k))
		}
	case key.KindOrphan:
		c.orphans[ashlar.Inode(key.Tail64(k, 0))] = true
	case key.KindQuota:
		q := new(namespace.Quota)
		must(key.Decode(v, q))
		c.projects[key.Tail32(k, 0)] = q
	case key.KindLayer:
		l := new(namespace.Layer)
		must(key.Decode(v, l))
		c.layers[ashlar.LayerID(key.Tail64(k, 0))] = l
	case key.KindMerge, key.KindBase:
		c.merging[ashlar.LayerID(key.Tail64(k, 0))] = true
	case key.KindRecount:
		c.marked[ashlar.Inode(key.Tail64(k, 0))] = true
	case key.KindUsage:
		var u namespace.Usage
		must(key.Decode(v, &u))
		c.usage[ashlar.VolumeID(key.Tail32(k, 0))] = u
	}
}

func (c *census) checkInode(ino ashlar.Inode, i *namespace.Inode) {
	root := i.Parent == ino
	switch {
	case namespace.IsHolder(i) || c.trashed[ino]:
	case i.Attr.Nlink == 0 && !c.orphans[ino] && c.buckets.entries[ino]+c.buckets.uploadFiles[ino] == 0:
		c.wrong("N-3: inode %d has no names and is no orphan", Short(ino))
	case i.Attr.Nlink == 0 && c.names[ino] != 0:
		c.wrong("N-3: orphan %d has names", Short(ino))
	case i.Attr.Nlink == 0 || root:
	case i.Attr.Type == ashlar.TypeDir && (c.names[ino] != 1 || i.Attr.Nlink != 2+c.subdirs[ino]):
		c.wrong("N-3: directory %d: nlink %d, %d names, %d subdirectories", Short(ino), i.Attr.Nlink, c.names[ino], c.subdirs[ino])
	case i.Attr.Type != ashlar.TypeDir && (int(i.Attr.Nlink) != c.names[ino] || c.links[ino] != c.names[ino]-1):
		c.wrong("N-3: inode %d: nlink %d, %d names, %d link keys", Short(ino), i.Attr.Nlink, c.names[ino], c.links[ino])
	}
	if i.Attr.Nlink > 0 && !root && c.places[fmt.Sprint(uint64(i.Parent), "/", i.Cookie)] != ino {
		c.wrong("N-3: the home of %d is not its", Short(ino))
	}
	if i.Entries != c.entries[ino] {
		c.wrong("directory %d counts %d entries, has %d", Short(ino), i.Entries, c.entries[ino])
	}
	for steps, d := 0, i; i.Attr.Nlink > 0 && d.Parent != d.Attr.Inode; steps++ {
		if d = c.inodes[d.Parent]; d == nil || d.Attr.Type != ashlar.TypeDir || steps > 1000 {
			c.wrong("N-4: %d does not lead to the root", Short(ino))
			return
		}
	}
}

func same(a, b namespace.Usage) bool { return a.Inodes == b.Inodes && a.Bytes == b.Bytes }

// checkProjects counts anew what projects hold, and looks for what is in the
// wrong one.
func (c *census) checkProjects() {
	counted := map[uint32]namespace.Usage{}
	for ino, i := range c.inodes {
		steps := 0
		for p := i.Attr.Project; p != 0; steps++ {
			q := c.projects[p]
			if q == nil || steps > 100 {
				c.wrong("N-5: inode %d is of project %d, which is not there, or within itself", Short(ino), p)
				break
			}
			u := counted[p]
			u.Inodes++
			if i.Attr.Type == ashlar.TypeFile {
				u.Bytes += i.Attr.Size
			}
			counted[p], p = u, q.Parent
		}
	}
	for p, q := range c.projects {
		if !same(q.Usage, counted[p]) {
			c.wrong("N-5: project %d says %+v, has %+v", p, q.Usage, counted[p])
		}
	}
	for _, l := range c.listed {
		d, i := c.inodes[l.dir], c.inodes[l.ino]
		if d == nil || i == nil || c.marked[l.dir] || i.Attr.Type != ashlar.TypeDir && i.Attr.Nlink > 1 {
			continue
		}
		p := i.Attr.Project
		if q := c.projects[p]; q != nil && q.Dir == l.ino {
			p = q.Parent
		}
		if p != d.Attr.Project {
			c.wrong("N-6: %d in %d is of project %d, not %d", Short(l.ino), Short(l.dir), p, d.Attr.Project)
		}
	}
}

// checkTrash checks N-10, and the totals of each trash.
func (c *census) checkTrash(tx key.Tx) {
	bytes := map[ashlar.VolumeID]uint64{}
	for ino, i := range c.inodes {
		if c.trashed[ino] = namespace.IsTrashed(tx, ino); !c.trashed[ino] {
			continue
		}
		if i.Attr.Nlink != 0 || i.Attr.Project != 0 || c.orphans[ino] || c.names[ino] != 0 {
			c.wrong("N-10: trashed inode %d has a name or a project, or is an orphan", Short(ino))
		}
		if i.Attr.Type == ashlar.TypeFile {
			bytes[i.Volume] += i.Attr.Size
		}
	}
	all, err := trash.All(tx)
	for _, t := range all {
		var entries uint64
		tx.Scan(key.TrashEntry(t.ID, t.First), key.TrashEntry(t.ID, t.Last+1), func(_, _ []byte) bool { entries++; return true })
		if err != nil || entries != t.Entries || bytes[t.ID] != t.Bytes {
			c.wrong("N-10: trash %+v has %d entries and %d bytes: %v", t.Trash, entries, bytes[t.ID], err)
		}
	}
}
