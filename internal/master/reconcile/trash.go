package reconcile

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
)

// staysInTrash reports whether a file is trashed and the disks have its data unchanged. Any other trashed
// file was purged since the backup, or restored and changed. It becomes an orphan, so that nobody restores
// wrong data, and recoverLayers gives its newer data a name.
func (r *Run) staysInTrash(i *namespace.Inode, l *layer) bool {
	ino, id := i.Attr.Inode, i.Object.Layer
	if i.Attr.Nlink > 0 || !namespace.IsTrashed(r.Meta, ino) {
		return false
	}
	switch {
	case r.live(id, l):
		t := r.trailOf(i, id)
		if len(r.children(id)) == 0 && t.written == 0 && !t.truncated && r.takenBy(id) == 0 {
			r.take(id, ino)
			return true
		}
	case i.Attr.Size == 0:
		return true
	default:
		r.protectSnapshots(i, 0)
	}
	r.check(trash.OrphanTrashed(r.Meta, i))
	return false
}

// awaitsTrash reports whether a temporary file was deleted while it was open, and has an entry in the trash.
// It is trashed when the masters close it. A restore that takes its data away must remove the entry.
func (r *Run) awaitsTrash(i *namespace.Inode) bool {
	_, ok := r.Meta.Get(key.Trashed(i.Attr.Inode))
	return ok
}
