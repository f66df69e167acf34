package nfs

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// space is what df tells.
type space struct {
	total, free, available uint64 // bytes
	files, filesFree       uint64
}

// space returns how much there is where a node of an export is.
func (c *request) space(n *node) (space, status) {
	r, err := n.export.fs.StatSpace(c.ctx, n.checked(), n.ino)
	s := space{total: r.Total, free: r.Free, available: min(r.Free, r.Left), filesFree: min(r.InodesLeft, r.Free/ashlar.BlockSize)}
	s.files = r.Inodes + s.filesFree
	if r.Limit > 0 { // as a mount shows a quota
		s.total, s.free = r.Limit, r.Limit-min(r.Used, r.Limit)
	}
	return s, c.statusOf(err)
}

// spaceAge is the maximum age of the space figures that are returned with the attributes of a file.
const spaceAge = time.Second

// recentSpace is the space that an export's clients were last told so.
type recentSpace struct {
	space
	project uint32
	at      time.Time
}

// cachedSpace is like space for a request that also asks for other attributes, unlike df. macOS asks for the space with
// every GETATTR (NFS4_DEFAULT_ATTRIBUTES), and fresh figures cost a request to the leader.
func (c *request) cachedSpace(n *node, a *ashlar.Attr) (space, status) {
	if r := n.export.space.Load(); r != nil && r.project == a.Project && time.Since(r.at) < spaceAge {
		return r.space, ok
	}
	s, st := c.space(n)
	if st == ok {
		n.export.space.Store(&recentSpace{s, a.Project, time.Now()})
	}
	return s, st
}
