package metacache

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache/metacachetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func dirAttr(ino ashlar.Inode, version uint64) ashlar.Attr {
	return ashlar.Attr{Inode: ino, Type: ashlar.TypeDir, Nlink: 2, Version: version, Ctime: int64(version)}
}

// feed lists a directory of n files in parts, under a lease.
func feed(tree *Tree, dir ashlar.Inode, n int) {
	for at := 0; at < n; {
		m := &wire.Readdir{Inode: dir, Cookie: uint64(at), Limit: 1024}
		r := &wire.ReaddirReply{Dir: wire.Leased{Attr: dirAttr(dir, 5), Lease: wire.LeaseShared}, Parent: 1}
		for k := 0; k < 1024 && at < n; k++ {
			at++
			r.Entries = append(r.Entries, wire.DirEntry{
				Name: fmt.Sprint("f", at), Inode: ashlar.Inode(1000 + at), Type: ashlar.TypeFile, Cookie: uint64(at),
			})
		}
		r.EOF = at == n
		tree.learnDir(tree.leases.ask(), m, r)
	}
}

// knownRight fails if what is known of a directory of n files is not so, and
// tells whether a listing is known.
func knownRight(t *testing.T, tree *Tree, dir ashlar.Inode, n int) bool {
	t.Helper()
	r, listed := tree.cachedDir(&wire.Readdir{Inode: dir})
	if listed && len(r.Entries) != n {
		t.Fatalf("directory %d has %d of %d entries", dir, len(r.Entries), n)
	}
	for _, k := range []int{1, n/2 + 1, n} {
		if ino, ok := tree.CachedName(dir, fmt.Sprint("f", k)); ok && ino == 0 {
			t.Fatalf("f%d of directory %d is said not to be there", k, dir)
		}
	}
	return listed
}

// countedRight fails if the count of names is not that of those remembered.
func countedRight(t *testing.T, tree *Tree) {
	t.Helper()
	l := &tree.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, x := range l.m {
		n += len(x.names) + len(x.listed)
	}
	if n != l.names || n > NamesMax {
		t.Fatalf("%d names are remembered and %d counted", n, l.names)
	}
}

// Names are forgotten for want of space, some of the very directory that is being
// listed among them: what is left is not taken for all.
func TestADirectoryWhoseNamesHaveNoRoomIsNotKnownWhole(t *testing.T) {
	for _, n := range []int{NamesMax/2 - 100, NamesMax/2 + 100, NamesMax * 3 / 4, NamesMax + 100} {
		tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), nil)
		feed(tree, 7, n)
		knownRight(t, tree, 7, n)
		countedRight(t, tree)
	}
}

// Of a directory that is known whole, a name that is not there is not asked for: one
// forgotten name would hide a file.
func TestDirectoriesThatPushOthersOutLeaveNoneKnownInPart(t *testing.T) {
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), nil)
	listed := 0
	for d := ashlar.Inode(7); d < 300; d++ {
		feed(tree, d, 1000)
		countedRight(t, tree)
	}
	for d := ashlar.Inode(7); d < 300; d++ {
		if knownRight(t, tree, d, 1000) {
			listed++
		}
	}
	if listed < NamesMax/2000/4 {
		t.Errorf("%d directories are known", listed)
	}
}

// What may have changed a directory and answered nothing makes it unknown; that
// its version is still the same does not make it known again.
func TestADirectoryIsNotKnownAfterAChangeOfUnknownOutcome(t *testing.T) {
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), nil)
	feed(tree, 7, 10)
	if !knownRight(t, tree, 7, 10) {
		t.Fatal("not known after it was listed")
	}
	tree.doubt(&wire.Remove{Parent: 7, Name: "f1"})
	a := dirAttr(7, 5)
	tree.learn(tree.leases.ask(), &a, nil, wire.LeaseShared)
	if knownRight(t, tree, 7, 10) {
		t.Error("known although a removal may have happened")
	}
}
