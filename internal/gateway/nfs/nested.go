package nfs

import (
	"context"
	"net/netip"
	"path"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// One export can lie inside another. Adding or removing either must not disturb a client that has the same
// access before and after:
//
//   - A lookup enters the inner export only if that gives the client different access. Otherwise the file
//     handles keep naming the outer export, as with knfsd.
//   - A file handle whose export was removed is served by another export that contains the file.

// sameAccess tells whether two rules that both admit a client treat it alike.
func sameAccess(a, b admin.ExportRule) bool {
	a.To, a.AnyPort = b.To, b.AnyPort
	return a == b
}

// differs tells whether the client may use an inner export, and has other access there than in the outer export.
func (c *request) differs(outer, inner *export) bool {
	if outer == inner {
		return false
	}
	in, out := c.rule(inner), c.rule(outer)
	return in != nil && (out == nil || !sameAccess(*in, *out))
}

// covers tells whether an export that is mounted on a name in the current directory replaces that name for the client.
func (c *request) covers(next *above, name string) bool {
	if next == nil || !c.lets(next) {
		return false
	}
	outer, inner := c.cur.export, next.export
	at := path.Join(outer.Path, name)
	if inner.volume == outer.volume && inner.Directory.MovedFrom == at { // the name is free for another file
		return false
	}
	return inner.volume != outer.volume || inner.Path != at || c.differs(outer, inner)
}

// joined tells whether names can be moved and linked between two nodes. The client must be the same user in both.
func joined(a, b *node) bool {
	if a.export == nil || b.export == nil || a.export == b.export {
		return a.export == b.export
	}
	nested := a.export.Contains(&b.export.Export) || b.export.Contains(&a.export.Export)
	return nested && a.export.volume == b.export.volume && sameAccess(*a.rule, *b.rule)
}

// successorsMax is how many results of the search for an export are cached.
const successorsMax = 1 << 16

// successors caches the results of exports.containing.
type successors struct {
	mu    sync.Mutex
	found map[successorKey]*export
}

type successorKey struct {
	place
	client     netip.Addr
	privileged bool
}

// successor returns the export that serves an inode to a client that may no longer use the export at origin.
// That is the export around origin or, if there is none, an export around the inode. It is nil if neither exists.
func (t *exports) successor(ctx context.Context, from netip.AddrPort, origin place, ino ashlar.Inode) (*export, error) {
	x, err := t.containing(ctx, from, origin)
	if x != nil && !wire.InSnapshot(ino) || err != nil { // the inodes of a snapshot are not below origin
		return x, err
	}
	return t.containing(ctx, from, place{origin.volume, ino})
}

// containing is findContaining with a cache, which lasts as long as this set of exports.
func (t *exports) containing(ctx context.Context, from netip.AddrPort, p place) (*export, error) {
	cache, key := &t.successors, successorKey{p, from.Addr(), from.Port() < privilegedPorts}
	cache.mu.Lock()
	x, known := cache.found[key]
	cache.mu.Unlock()
	if known {
		return x, nil
	}
	x, err := t.findContaining(ctx, from, p)
	if err != nil && !follow.Gone(err) {
		return nil, err
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.found == nil || len(cache.found) >= successorsMax {
		cache.found = map[successorKey]*export{}
	}
	cache.found[key] = x
	return x, nil
}

// findContaining returns the nearest export through which a client can reach an inode, or nil.
func (t *exports) findContaining(ctx context.Context, from netip.AddrPort, p place) (*export, error) {
	var usable *export
	for at, x := range t.roots {
		if at.volume == p.volume && x.lets(from) != nil {
			usable = x
			break
		}
	}
	if usable == nil {
		return nil, nil
	}
	chain := []ashlar.Inode{p.ino}
	var between []ashlar.Attr // the directories that the client would have to search
	for len(between) < ashlar.PathMax/2 {
		if x := t.roots[p]; x != nil && x.lets(from) != nil {
			for i := range between {
				if yes, err := x.searchable(ctx, x.lets(from), &between[i]); !yes {
					return nil, err
				}
			}
			if err := t.checkUncovered(ctx, x, from, chain); err != nil {
				return nil, err
			}
			return x, nil
		}
		dir, err := usable.fs.Home(ctx, p.ino)
		if err != nil {
			return nil, err
		}
		between, chain, p.ino = append(between, dir), append(chain, dir.Inode), dir.Inode
	}
	return nil, nil
}
