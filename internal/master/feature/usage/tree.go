package usage

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

const (
	// directoriesMax bounds the directories that a census tells apart. Each needs about 130 bytes.
	directoriesMax = 1 << 18
	// depthMax is the deepest directory that a path can name. Deeper ones share the node of their ancestor.
	depthMax = ashlar.PathMax / 2
)

// place is a directory if its role is named. Otherwise it stands for the files with that role, as if
// they had a subdirectory of their own.
type place struct {
	dir  ashlar.Inode
	role role
}

type node struct {
	place
	parent int32 // its position, or -1 for the root of a volume
	depth  int32
	own    figures // without the nodes below
}

// tree has the figures of directories. Every node comes after its parent.
//
// When the tree is full, the smaller half of the directories moves into their parents (lossy counting).
// The total of a directory is exact unless that directory itself has been removed once.
type tree struct {
	limit     int
	nodes     []node
	positions map[place]int32
	sums      []figures // the result of totals, or nil
	condensed bool
}

func newTree(limit int) tree { return tree{limit: limit, positions: map[place]int32{}} }

// add counts figures in a place of the volume with a root.
func (t *tree) add(tx meta.Tx, root ashlar.Inode, p place, f figures) error {
	n, ok := t.positions[p]
	if !ok {
		var err error
		if n, err = t.insert(tx, root, p); err != nil {
			return err
		}
	}
	add(&t.nodes[n].own, f)
	t.sums = nil
	return nil
}

// addKnown adds a directory if its parent is in the tree. That spares insert a read.
func (t *tree) addKnown(dir, parent ashlar.Inode) {
	if _, ok := t.positions[place{dir: dir}]; ok || len(t.positions) >= t.limit {
		return
	}
	if n, ok := t.positions[place{dir: parent}]; ok {
		t.push(place{dir: dir}, n)
	}
}

func (t *tree) push(p place, parent int32) int32 {
	n, x := int32(len(t.nodes)), node{place: p, parent: parent}
	if parent >= 0 {
		x.depth = t.nodes[parent].depth + 1
	}
	if x.depth > depthMax {
		t.positions[p] = parent
		return parent
	}
	t.nodes, t.positions[p], t.sums = append(t.nodes, x), n, nil
	return n
}

// insert adds a place and its missing ancestors. A directory without a record lies in the root.
func (t *tree) insert(tx meta.Tx, root ashlar.Inode, p place) (int32, error) {
	if len(t.positions) >= t.limit {
		t.condense()
	}
	missing, parent := []place{p}, int32(-1)
	for p != (place{dir: root}) {
		if n := len(missing) - 1; n > 0 && p == missing[n/2] { // Floyd's cycle detection
			return 0, ashlar.E("read metadata", ashlar.Corrupt, key.String(key.Inode(p.dir)), errors.New("the directory has no path to the root of its volume"))
		}
		if p.role == named {
			var i namespace.Inode
			if _, err := key.Load(tx, key.Inode(p.dir), &i); err != nil {
				return 0, err
			}
			p.dir = cmp.Or(i.Parent, root)
		}
		p.role = named
		if n, ok := t.positions[p]; ok {
			parent = n
			break
		}
		missing = append(missing, p)
	}
	for n, p := range slices.Backward(missing) {
		if n == 0 || parent < 0 || t.nodes[parent].depth < depthMax {
			parent = t.push(p, parent)
		}
	}
	return parent, nil
}

// totals returns the figures of each node together with all nodes below it.
func (t *tree) totals() []figures {
	if t.sums == nil {
		t.sums = make([]figures, len(t.nodes))
		for n, x := range slices.Backward(t.nodes) {
			if add(&t.sums[n], x.own); x.parent >= 0 {
				add(&t.sums[x.parent], t.sums[n])
			}
		}
	}
	return t.sums
}

// condense removes the smaller half of the nodes. The roots stay.
func (t *tree) condense() {
	totals, order := t.totals(), make([]int32, len(t.nodes))
	for n := range order {
		order[n] = int32(n)
	}
	weight := func(n int32) uint64 { return max(totals[n].Size, totals[n].Stored) }
	slices.SortFunc(order, func(a, b int32) int { // no node sorts before its parent
		return cmp.Or(cmp.Compare(weight(b), weight(a)), cmp.Compare(totals[b].Files, totals[a].Files), cmp.Compare(a, b))
	})
	keep := make([]bool, len(order))
	for _, n := range order[:min(len(order), t.limit/2)] {
		keep[n] = true
	}
	old, moved := t.nodes, order // moved has the position that has taken each node's figures
	t.nodes, t.condensed = t.nodes[:0], t.condensed || len(old) > t.limit/2
	clear(t.positions)
	for n, x := range old {
		switch {
		case x.parent < 0:
			moved[n] = t.push(x.place, -1)
		case keep[n]:
			moved[n] = t.push(x.place, moved[x.parent])
		default:
			moved[n] = moved[x.parent]
		}
		add(&t.nodes[moved[n]].own, x.own)
	}
}
