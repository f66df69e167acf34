package namespace

import (
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An assignment outlives its directory while the trash or a snapshot can bring that directory back.
// A rollback does not change assignments.

// dispatchPool dispatches the operations on the pools of directories.
func (o poolOp) dispatchPool(body wire.Message) (reply wire.Message, handled bool, err error) {
	switch m := body.(type) {
	case *wire.AssignPool:
		reply, err = o.assignPool(m)
	case *wire.GetPool:
		reply, err = o.getPool(m)
	case *wire.ListDirectoryPools:
		reply, err = o.listAssignments(m)
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// checkAssignment validates a request. pool is 0 if the request removes an assignment.
func (o poolOp) checkAssignment(m *wire.AssignPool) (dir *Inode, vol *Volume, pool uint32, err error) {
	if err := checkLive(o.name, m.Inode); err != nil {
		return nil, nil, 0, err
	}
	if dir, err = o.inode(m.Inode); err == nil {
		vol, err = o.volumeOf(dir)
	}
	switch {
	case err != nil:
	case dir.Attr.Type != ashlar.TypeDir:
		err = o.reject(ashlar.NotDir, "a file stays in its pool; assign the pool to a directory, and copy the file")
	case !o.cred.Checked && o.cred.UID != 0:
		err = o.reject(ashlar.NotOwner, "only root can assign a pool")
	case dir.Attr.Nlink == 0:
		err = o.reject(ashlar.NotExist, "the directory was removed")
	case isImageVolume(vol):
		err = o.reject(ashlar.Invalid, "the volume stores a pool's images")
	case m.Pool == "" && m.Inode == vol.Root:
		err = o.reject(ashlar.Invalid, "the root of a volume always has a pool; assign another pool instead")
	case m.Pool != "":
		id, found, loadErr := key.LoadNumber(o.tx, key.PoolName(m.Pool))
		if pool, err = uint32(id), loadErr; err == nil && !found {
			err = o.reject(ashlar.NotExist, "there is no pool "+strconv.Quote(m.Pool)+"; `ashlar pool list` shows the pools")
		}
	}
	return dir, vol, pool, err
}

// PrepareAssignment adds the pool of a valid request to its volume, and reports whether the pool is new to it.
// It ignores an invalid request, whose evaluation returns the error.
func PrepareAssignment(tx key.Tx, cred *ashlar.Cred, m *wire.AssignPool) (added bool, err error) {
	o := (&op{tx: tx, cred: cred, client: true, name: "assign pool"}).pools()
	if dir, vol, pool, err := o.checkAssignment(m); err == nil && pool != 0 {
		added = o.use(dir.Volume, vol, pool)
	}
	return added, o.damage
}

// isAssigned reports whether a pool is assigned to a live directory below the root.
func (o poolOp) isAssigned(dir *Inode) bool {
	_, assigned := o.tx.Get(key.DirectoryPool(dir.Volume, dir.Attr.Inode))
	return assigned
}

// assignPool evaluates wire.AssignPool.
func (o poolOp) assignPool(m *wire.AssignPool) (wire.Message, error) {
	o.name = "assign pool"
	dir, vol, pool, err := o.checkAssignment(m)
	if err != nil {
		return nil, err
	}
	k := key.DirectoryPool(dir.Volume, m.Inode)
	switch {
	case pool == 0 && !o.isAssigned(dir):
		return nil, o.reject(ashlar.NotExist, "no pool is assigned to the directory; `ashlar pool directories` lists the assignments")
	case pool == 0:
		o.tx.Delete(k)
	case m.Inode == vol.Root:
		o.use(dir.Volume, vol, pool)
		vol.Pool, vol.PoolName = pool, m.Pool
		key.Store(o.tx, key.Volume(dir.Volume), vol)
	default:
		o.use(dir.Volume, vol, pool)
		key.StoreNumber(o.tx, k, pool)
	}
	o.say(o.name).sayNumber(uint64(pool)).say("to").sayInode(m.Inode)
	return &wire.Empty{}, nil
}

// getPool evaluates wire.GetPool.
func (o poolOp) getPool(m *wire.GetPool) (wire.Message, error) {
	o.name = "get pool"
	i, err := o.inode(m.Inode)
	if err != nil {
		return nil, err
	}
	vol, err := o.volumeOf(i)
	if err != nil {
		return nil, err
	}
	pool, from := o.ofInode(i, vol)
	return &wire.DirectoryPool{Path: o.pathOf(from), Pool: o.names()[pool]}, nil
}

// pathOf returns the path of an inode, or "" if it has none that fits a message.
func (o poolOp) pathOf(ino ashlar.Inode) string {
	if path, ok := Path(o.tx, ino); ok {
		return path
	}
	return ""
}

// names returns the names of all pools by ID.
func (o poolOp) names() map[uint32]string {
	names := map[uint32]string{}
	lo, hi := key.Range(0, key.KindPoolName)
	o.tx.Scan(lo, hi, func(k, value []byte) bool {
		var id key.Number
		if err := key.Decode(value, &id); err != nil {
			o.damage = ashlar.E(o.name, ashlar.Corrupt, key.String(k), err)
		}
		names[uint32(id)] = string(key.Tail(k))
		return o.damage == nil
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
func (o poolOp) scanAssignments(lo, hi []byte) (list []assignment) {
	o.tx.Scan(lo, hi, func(k, value []byte) bool {
		var pool key.Number
		if err := key.Decode(value, &pool); err != nil {
			o.damage = ashlar.E(o.name, ashlar.Corrupt, key.String(k), err)
			return false
		}
		volume, dir := key.DirectoryPoolParts(k)
		list = append(list, assignment{volume, dir, uint32(pool)})
		return len(list) < wire.DirectoryPoolsMax
	})
	return list
}

// listAssignments evaluates wire.ListDirectoryPools. It omits deleted directories.
func (o poolOp) listAssignments(m *wire.ListDirectoryPools) (wire.Message, error) {
	o.name = "list the pools of directories"
	vol, err := o.volumeOf(&Inode{Volume: m.Volume})
	if err == nil {
		_, err = o.inode(vol.Root) // it fails during a rollback, when the paths are inconsistent
	}
	if err != nil {
		return nil, err
	}
	_, hi := key.Range32(key.KindDirectoryPool, m.Volume)
	list := o.scanAssignments(append(key.DirectoryPool(m.Volume, ashlar.Inode(m.After)), 0), hi)
	r, names := new(wire.DirectoryPools), o.names()
	for _, a := range list {
		if hasName(o.inodeIfAny(a.dir)) {
			r.List = append(r.List, wire.DirectoryPool{Path: o.pathOf(a.dir), Pool: names[a.pool]})
		}
	}
	if len(list) == wire.DirectoryPoolsMax {
		r.Next = uint64(list[len(list)-1].dir)
	}
	return r, nil
}
