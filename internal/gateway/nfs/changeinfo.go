package nfs

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// A reply may tell the attributes from before and after a change: change_info4 with atomic set
// (RFC 8881, 10.8.1), or wcc_data with its first half (RFC 1813, 2.6). A client whose cache matches
// the former keeps the cache and adopts the latter. So a reply says that only if it is certain
// that nobody else changed the file between the two. Otherwise the client revalidates.

// watch begins to watch a file that the call is about to change. before is its attributes.
func (c *request) watch(n *node, before *ashlar.Attr) (w file.Watch) {
	if n.export != nil && n.above == nil && !c.begun() { // a repeated call has made its change already
		c.ctx, w = n.export.fs.Watch(c.ctx, before)
	}
	return w
}

// alone tells whether only the call has changed a file between two readings of its attributes.
func alone(w *file.Watch, before, after *ashlar.Attr) bool {
	sameData := after.Version == before.Version && after.Mtime == before.Mtime && after.Size == before.Size
	return w.Undisturbed() && (after.Type == ashlar.TypeDir || sameData && after.Nlink == before.Nlink)
}
