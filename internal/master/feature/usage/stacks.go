package usage

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// A stack is a tree of layers whose leaves are the top layers of files. This file divides each stack
// into chains. A chain leads from a file down through the frozen layers that count for that file.

// branch is a chain that may continue downwards.
type branch struct {
	file   *account
	shares []share
	groups map[ashlar.PGID]bool // of the frozen layers
	// frees is the counter of the one deletion that removes all files above the last layer, or nil.
	frees *uint64
	// unbranched counts the last layers up to the first that has not exactly one child. After a
	// deletion, the layer below them is merged with all of them.
	unbranched int
}

// countStacks counts the frozen layers.
func (s *scan) countStacks() error {
	if s.meter == nil {
		return nil
	}
	type record struct {
		id ashlar.LayerID
		namespace.Layer
	}
	return eachRecord(s, key.KindLayer, func(k, v []byte, r *record) error {
		r.id = ashlar.LayerID(key.Tail64(k, 0))
		return key.Decode(v, &r.Layer)
	}, func(r *record) error {
		if r.Parent != 0 || len(r.Children) == 0 {
			return nil
		}
		if ok, err := s.hasGroups(r.Groups); !ok { // a clone stays in the pool of its source
			return err
		}
		b, err := s.branchTo(r.id, &r.Layer)
		if b == nil {
			return err
		}
		return s.countBranch(b)
	})
}

// branchTo returns the chain that ends with a layer, or nil if no file uses the layer. It counts all
// other chains above the layer.
func (s *scan) branchTo(id ashlar.LayerID, l *namespace.Layer) (*branch, error) {
	if len(l.Children) == 0 {
		return s.topBranch(id, l.Inode)
	}
	var children []*branch
	for _, child := range l.Children {
		var r namespace.Layer
		if ok, err := key.Load(s.tx, key.Layer(child), &r); err != nil {
			return nil, err
		} else if ok && r.Parent != id {
			return nil, ashlar.E("read metadata", ashlar.Corrupt, key.String(key.Layer(child)), errors.New("the layer has another parent"))
		}
		if b, err := s.branchTo(child, &r); err != nil {
			return nil, err
		} else if b != nil {
			children = append(children, b)
		}
	}
	if len(children) == 0 {
		return nil, nil
	}
	b := slices.MinFunc(children, func(a, b *branch) int {
		return cmp.Or(cmp.Compare(a.file.role, b.file.role), cmp.Compare(a.file.inode, b.file.inode))
	})
	next := share{layer: id, span: b.unbranched, shown: b.file, hidden: cmp.Or(b.shares[len(b.shares)-1].hidden, b.file)}
	b.unbranched++
	for _, side := range children { // wire.HeadsMax allows one besides b
		if side == b {
			continue
		}
		next.hidden, b.unbranched = side.file, 1
		if side.frees != b.frees {
			if err := s.countDeletion(b.frees, side, id, l.Groups); err != nil {
				return nil, err
			}
			next.replaced, b.frees = side.frees, nil
		}
		if err := s.countBranch(side); err != nil {
			return nil, err
		}
	}
	next.whole = b.frees
	b.shares = append(b.shares, next)
	for _, g := range l.Groups {
		b.groups[g] = true
	}
	return b, nil
}

// topBranch begins the chain of a file. Its top layer has been counted with its inode.
func (s *scan) topBranch(id ashlar.LayerID, file ashlar.Inode) (*branch, error) {
	i, err := loadInode(s.tx, file)
	if i == nil {
		return nil, err
	}
	a, err := s.accountOf(i)
	if at, ok := s.objects[file]; ok {
		a.dir, a.role = at.dir, at.role
	}
	return &branch{file: &a, shares: []share{{layer: id}}, groups: map[ashlar.PGID]bool{}, frees: a.frees, unbranched: 1}, err
}

func (s *scan) countBranch(b *branch) error {
	return s.meter.add(slices.Collect(maps.Keys(b.groups)), b.shares...)
}

// countDeletion adds to frees the data that a frozen layer loses when only the branch rest is left above it.
func (s *scan) countDeletion(frees *uint64, rest *branch, id ashlar.LayerID, groups []ashlar.PGID) error {
	if frees == nil {
		return nil
	}
	var chain []share
	for n, upper := range rest.shares[len(rest.shares)-rest.unbranched:] {
		chain = append(chain, share{layer: upper.layer, span: min(n, 1)})
	}
	return s.meter.add(groups, append(chain, share{layer: id, span: len(chain), replaced: frees})...)
}
