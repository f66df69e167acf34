package namespace

import (
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An assignment outlives its directory while the trash or a snapshot can bring that directory back.
// A rollback does not change assignments.

// checkAssignment validates a request. pool is 0 if the request removes an assignment.
func (vp poolChooser) checkAssignment(m *wire.AssignPool) (dir *Inode, vol *Volume, pool uint32, err error) {
	if err := checkLive(vp.op.Name, m.Inode); err != nil {
		return nil, nil, 0, err
	}
	if dir, err = vp.op.Inode(m.Inode); err == nil {
		vol, err = vp.op.Volume(dir.Volume)
	}
	switch {
	case err != nil:
	case dir.Attr.Type != ashlar.TypeDir:
		err = vp.op.Reject(ashlar.NotDir, "a file stays in its pool; assign the pool to a directory, and copy the file")
	case !vp.op.Cred.Checked && vp.op.Cred.UID != 0:
		err = vp.op.Reject(ashlar.NotOwner, "only root can assign a pool")
	case dir.Attr.Nlink == 0:
		err = vp.op.Reject(ashlar.NotExist, "the directory was removed")
	case IsImageVolume(vol):
		err = vp.op.Reject(ashlar.Invalid, "the volume stores a pool's images")
	case m.Pool == "" && m.Inode == vol.Root:
		err = vp.op.Reject(ashlar.Invalid, "the root of a volume always has a pool; assign another pool instead")
	case m.Pool != "":
		id, found, loadErr := key.LoadNumber(vp.op.Tx, key.PoolName(m.Pool))
		if pool, err = uint32(id), loadErr; err == nil && !found {
			err = vp.op.Reject(ashlar.NotExist, "there is no pool "+strconv.Quote(m.Pool)+"; `ashlar pool list` shows the pools")
		}
	}
	return dir, vol, pool, err
}

// PrepareAssignment adds the pool of a valid request to its volume, and reports whether the pool is new to it.
// It ignores an invalid request, whose evaluation returns the error.
func PrepareAssignment(tx key.Tx, cred *ashlar.Cred, m *wire.AssignPool) (added bool, err error) {
	o := (&Op{Tx: tx, Cred: cred, ForClient: true, Name: "assign pool"}).pools()
	if dir, vol, pool, err := o.checkAssignment(m); err == nil && pool != 0 {
		added = o.use(dir.Volume, vol, pool)
	}
	return added, o.op.Damage
}

// HasPool reports whether a pool is assigned to a live directory below the root.
func (o *Op) HasPool(dir *Inode) bool {
	_, assigned := o.Tx.Get(key.DirectoryPool(dir.Volume, dir.Attr.Inode))
	return assigned
}

// assignPool evaluates wire.AssignPool.
func (vp poolChooser) assignPool(m *wire.AssignPool) (wire.Message, error) {
	vp.op.Name = "assign pool"
	dir, vol, pool, err := vp.checkAssignment(m)
	if err != nil {
		return nil, err
	}
	k := key.DirectoryPool(dir.Volume, m.Inode)
	switch {
	case pool == 0 && !vp.op.HasPool(dir):
		return nil, vp.op.Reject(ashlar.NotExist, "no pool is assigned to the directory; `ashlar pool directories` lists the assignments")
	case pool == 0:
		vp.op.Tx.Delete(k)
	case m.Inode == vol.Root:
		vp.use(dir.Volume, vol, pool)
		vol.Pool, vol.PoolName = pool, m.Pool
		key.Store(vp.op.Tx, key.Volume(dir.Volume), vol)
	default:
		vp.use(dir.Volume, vol, pool)
		key.StoreNumber(vp.op.Tx, k, pool)
	}
	vp.op.Log(vp.op.Name).Number(uint64(pool)).Text("to").Inode(m.Inode)
	return &wire.Empty{}, nil
}

// getPool evaluates wire.GetPool.
func (vp poolChooser) getPool(m *wire.GetPool) (wire.Message, error) {
	vp.op.Name = "get pool"
	i, err := vp.op.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	vol, err := vp.op.Volume(i.Volume)
	if err != nil {
		return nil, err
	}
	pool, from := vp.ofInode(i, vol)
	return &wire.DirectoryPool{Path: vp.pathOf(from), Pool: vp.names()[pool]}, nil
}

// pathOf returns the path of an inode, or "" if it has none that fits a message.
func (vp poolChooser) pathOf(ino ashlar.Inode) string {
	if path, ok := Path(vp.op.Tx, ino); ok {
		return path
	}
	return ""
}

// names returns the names of all pools by ID.
func (vp poolChooser) names() map[uint32]string {
	names := map[uint32]string{}
	lo, hi := key.Range(0, key.KindPoolName)
	vp.op.Tx.Scan(lo, hi, func(k, value []byte) bool {
		var id key.Number
		if err := key.Decode(value, &id); err != nil {
			vp.op.Damage = ashlar.E(vp.op.Name, ashlar.Corrupt, key.String(k), err)
		}
		names[uint32(id)] = string(key.Tail(k))
		return vp.op.Damage == nil
	})
	return names
}

// assignment is the record of a directory's pool, with its key.
type assignment struct {
	volume ashlar.VolumeID
	dir    ashlar.Inode
	pool   uint32
}

// scanAssignments returns up to wire.DirectoryPoolsMax assignments from a range of keys.
func (vp poolChooser) scanAssignments(lo, hi []byte) (list []assignment) {
	vp.op.Tx.Scan(lo, hi, func(k, value []byte) bool {
		var pool key.Number
		if err := key.Decode(value, &pool); err != nil {
			vp.op.Damage = ashlar.E(vp.op.Name, ashlar.Corrupt, key.String(k), err)
			return false
		}
		volume, dir := key.DirectoryPoolParts(k)
		list = append(list, assignment{volume, dir, uint32(pool)})
		return len(list) < wire.DirectoryPoolsMax
	})
	return list
}

// listAssignments evaluates wire.ListDirectoryPools. It omits deleted directories.
func (vp poolChooser) listAssignments(m *wire.ListDirectoryPools) (wire.Message, error) {
	vp.op.Name = "list the pools of directories"
	vol, err := vp.op.Volume(m.Volume)
	if err == nil {
		_, err = vp.op.Inode(vol.Root) // it fails during a rollback, when the paths are inconsistent
	}
	if err != nil {
		return nil, err
	}
	_, hi := key.Range32(key.KindDirectoryPool, m.Volume)
	list := vp.scanAssignments(append(key.DirectoryPool(m.Volume, ashlar.Inode(m.After)), 0), hi)
	r, names := new(wire.DirectoryPools), vp.names()
	for _, a := range list {
		if HasName(vp.op.InodeIfAny(a.dir)) {
			r.List = append(r.List, wire.DirectoryPool{Path: vp.pathOf(a.dir), Pool: names[a.pool]})
		}
	}
	if len(list) == wire.DirectoryPoolsMax {
		r.Next = uint64(list[len(list)-1].dir)
	}
	return r, nil
}
