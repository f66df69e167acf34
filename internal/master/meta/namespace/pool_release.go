package namespace

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// A volume can get a layout in a pool only from an assignment of that pool, from its own pool, from another
// of its layouts, or after a call of poolChooser.use. So if one state has no such assignment and no such layout,
// no later state with the same revision has one. A search may therefore run outside the evaluator.

// searchPage is the number of inodes that a search reads between two checks for its cancellation.
const searchPage = 4096

// ExtraPool is a pool of a volume, other than the volume's own.
type ExtraPool struct {
	Volume ashlar.VolumeID
	Pool   uint32
}

// PoolSearch is the result of SearchPools.
type PoolSearch struct {
	// Users has a directory or file that uses each extra pool, or 0 if there is none.
	Users map[ExtraPool]ashlar.Inode

	revisions map[ashlar.VolumeID]uint64
	unused    int          // zeros in Users
	obsolete  []assignment // of directories that cannot return
}

// SearchPools looks for the users of the extra pools of all volumes. Unless only is 0, it skips the other pools.
// tx must show one state throughout. The files in earlier are tried first, so that a repeated search rarely
// reads all inodes. The search ends when canceled returns an error.
func SearchPools(tx key.Tx, only uint32, earlier map[ExtraPool]ashlar.Inode, canceled func() error) (*PoolSearch, error) {
	o := (&Op{Tx: tx, Name: "search the users of pools"}).pools()
	s := &PoolSearch{Users: map[ExtraPool]ashlar.Inode{}, revisions: map[ashlar.VolumeID]uint64{}}
	var extra []ExtraPool
	for _, id := range o.volumesWithRecords() {
		r := o.recordOf(id)
		vol, inTrash := o.volumeOrDeleted(id)
		s.revisions[id] = r.Revision
		for _, p := range r.List {
			switch e := (ExtraPool{id, p.ID}); {
			case vol == nil || only != 0 && p.ID != only:
			case p.ID != vol.Pool:
				extra, s.Users[e] = append(extra, e), 0
			case inTrash && r.several(): // `ashlar pool delete --force` must spare it
				s.Users[e] = vol.Root
			}
		}
	}
	s.unused = len(extra)
	if err := s.searchAssignments(o, canceled); err != nil || s.unused == 0 {
		return s, cmp.Or(err, o.op.Damage)
	}
	pools := o.poolsOfGroups()
	for _, e := range extra {
		if i := o.op.InodeIfAny(earlier[e]); i != nil {
			s.noteFile(i, pools)
		}
	}
	err := s.searchFiles(o, pools, canceled)
	return s, cmp.Or(err, o.op.Damage)
}

func (vp poolChooser) volumesWithRecords() (ids []ashlar.VolumeID) {
	lo, hi := key.Range(0, key.KindVolumePools)
	vp.op.Tx.Scan(lo, hi, func(k, _ []byte) bool {
		ids = append(ids, ashlar.VolumeID(key.Tail32(k, 0)))
		return true
	})
	return ids
}

func (vp poolChooser) poolsOfGroups() map[ashlar.PGID]uint32 {
	pools := map[ashlar.PGID]uint32{}
	lo, hi := key.Range(0, key.KindGroup)
	vp.op.Tx.Scan(lo, hi, func(k, value []byte) bool {
		pool, err := key.GroupPool(k, value)
		pools[ashlar.PGID(key.Tail32(k, 0))], vp.op.Damage = pool, cmp.Or(vp.op.Damage, err)
		return err == nil
	})
	return pools
}

// note records the first user of an extra pool.
func (s *PoolSearch) note(e ExtraPool, ino ashlar.Inode) {
	if user, wanted := s.Users[e]; wanted && user == 0 {
		s.Users[e] = ino
		s.unused--
	}
}

func (s *PoolSearch) noteFile(i *Inode, pools map[ashlar.PGID]uint32) {
	for _, segment := range i.Object.Layout.Segments {
		for _, g := range segment.Groups {
			s.note(ExtraPool{i.Volume, pools[g]}, i.Attr.Inode)
		}
	}
}

func (s *PoolSearch) searchAssignments(o poolChooser, canceled func() error) error {
	for lo, hi := key.Range(0, key.KindDirectoryPool); ; {
		list := o.scanAssignments(lo, hi)
		if err := cmp.Or(o.op.Damage, canceled()); err != nil || len(list) == 0 {
			return err
		}
		for _, a := range list {
			if o.isObsolete(a) {
				s.obsolete = append(s.obsolete, a)
			} else {
				s.note(ExtraPool{a.volume, a.pool}, a.dir)
			}
			lo = append(key.DirectoryPool(a.volume, a.dir), 0)
		}
	}
}

// isObsolete reports whether the directory of an assignment is neither live, nor in the trash, nor in a snapshot.
func (vp poolChooser) isObsolete(a assignment) bool {
	volume, err := volumeOfInode(vp.op.Tx, a.dir)
	vp.op.Damage = cmp.Or(vp.op.Damage, err)
	return volume == 0 && err == nil
}

// searchFiles reads the inodes until every extra pool has a user. They include the trashed files, the old
// versions of objects, and the holders of the data of snapshots.
func (s *PoolSearch) searchFiles(o poolChooser, pools map[ashlar.PGID]uint32, canceled func() error) (err error) {
	from, hi := key.Range(key.VolumePartition, key.KindInode)
	for from != nil && s.unused > 0 && err == nil {
		lo, n := from, 0
		from = nil
		o.op.Tx.Scan(lo, hi, func(k, value []byte) bool {
			if n++; n > searchPage {
				from = slices.Clone(k)
				return false
			}
			var i *Inode
			if i, err = decodeInode(ashlar.Inode(key.Tail64(k, 0)), value); i != nil {
				s.noteFile(i, pools)
			}
			return err == nil && s.unused > 0
		})
		err = cmp.Or(err, canceled())
	}
	return err
}

// DropObsolete deletes up to limit of the assignments whose directories cannot return. It reports whether more are left.
func (s *PoolSearch) DropObsolete(tx key.Tx, limit int) (more bool) {
	n := min(limit, len(s.obsolete))
	for _, a := range s.obsolete[:n] { // inode numbers are never reused
		tx.Delete(key.DirectoryPool(a.volume, a.dir))
	}
	s.obsolete = s.obsolete[n:]
	return len(s.obsolete) > 0
}

// HasObsolete reports whether DropObsolete has work.
func (s *PoolSearch) HasObsolete() bool { return len(s.obsolete) > 0 }

// Release detaches an extra pool without a user from its volume. It reports false if the volume may have
// begun to use the pool since the search.
func (s *PoolSearch) Release(tx key.Tx, e ExtraPool) (bool, error) {
	o := (&Op{Tx: tx, Name: "release pool"}).pools()
	r := o.recordOf(e.Volume)
	n := r.index(e.Pool)
	if n < 0 { // the volume was erased
		return o.op.Damage == nil, o.op.Damage
	}
	if user, searched := s.Users[e]; !searched || user != 0 || r.Revision != s.revisions[e.Volume] {
		return false, nil
	}
	r.List = slices.Delete(r.List, n, n+1)
	key.Store(tx, key.VolumePools(e.Volume), &r)
	tx.Delete(key.PoolVolume(e.Pool, e.Volume))
	return true, nil
}

// ExplainPoolUser says how an inode uses an extra pool of a volume, and how to end that. The inode may be 0.
func ExplainPoolUser(tx key.Tx, id ashlar.VolumeID, ino ashlar.Inode) string {
	o := (&Op{Tx: tx, Name: "explain pool"}).pools()
	vol, inTrash := o.volumeOrDeleted(id)
	if vol == nil || ino == 0 {
		return "the pools of a volume have just changed; try again"
	}
	i, path := o.op.InodeIfAny(ino), ashlar.Printable(vol.Name+":"+o.pathOf(ino))
	switch {
	case inTrash:
		return fmt.Sprintf("the deleted volume %s uses this pool; erase it with `ashlar trash empty --volume %[1]s`", vol.Name)
	case HasName(i) && i.Attr.Type == ashlar.TypeDir:
		return "the pool is assigned to " + path + "; `ashlar pool directories` lists all such directories, and `ashlar pool unassign` removes an assignment"
	case HasName(i):
		return "the pool still has files, such as " + path + "; delete them, or replace them with copies"
	case i == nil || i.Attr.Type == ashlar.TypeDir:
		return fmt.Sprintf("the pool is assigned to a deleted directory of volume %s; empty its trash, and delete the snapshots that have the directory", vol.Name)
	case IsHolder(i):
		return fmt.Sprintf("snapshots of volume %s have data in this pool; see `ashlar snapshot list %[1]s`", vol.Name)
	case IsTrashed(tx, ino):
		return fmt.Sprintf("the trash of volume %s has files in this pool; see `ashlar trash list %[1]s:/`", vol.Name)
	}
	return fmt.Sprintf("volume %s has a file without a name in this pool, such as an open deleted file, an old version of an S3 object or an unfinished upload", vol.Name)
}
