package client

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DirectoryPool is a pool, and the directory to which it is assigned.
type DirectoryPool struct {
	// Path is the absolute path of the directory in its volume. It is empty for the pool of a regular
	// file, and if the path is longer than [ashlar.PathMax].
	Path string
	Pool string // name of the pool
}

// AssignPool sets the pool for new files below a directory. Existing files stay in their pools. For the
// root directory, it changes the volume's pool. An empty pool removes the assignment, so that the pool of
// the parent directory applies. It needs an administrator key.
func (v *Volume) AssignPool(dir, pool string) error {
	a, err := v.find(v.ctx, dir, true)
	if err == nil {
		err = v.fs.Do(v.ctx, v.cred, &wire.AssignPool{Inode: a.Inode, Pool: pool}, &wire.Empty{})
	}
	return pathError("assign pool", dir, err)
}

// PoolOf returns the pool that stores a regular file, or the pool for new files in a directory.
func (v *Volume) PoolOf(name string) (DirectoryPool, error) {
	var r wire.DirectoryPool
	a, err := v.find(v.ctx, name, true)
	if err == nil {
		err = v.fs.Do(v.ctx, v.cred, &wire.GetPool{Inode: a.Inode}, &r)
	}
	return DirectoryPool(r), pathError("pool", name, err)
}

// DirectoryPools returns the assignments of the volume's directories, without that of its root.
func (v *Volume) DirectoryPools() (all []DirectoryPool, err error) {
	for m := (&wire.ListDirectoryPools{Volume: v.fs.Volume().ID}); ; {
		var r wire.DirectoryPools
		if err := v.fs.Do(v.ctx, ashlar.Cred{Checked: true}, m, &r); err != nil {
			return nil, err
		}
		for _, p := range r.List {
			all = append(all, DirectoryPool(p))
		}
		if m.After = r.Next; r.Next == 0 {
			return all, nil
		}
	}
}
