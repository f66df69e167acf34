package namespace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the changes that make older metadata match the data disks. No client is served
// while they are made. Quotas count them, but refuse none, because the data exists already.

// versionSkip is added to the content version of a changed file. A client may have cached any
// version that the lost metadata had reached.
const versionSkip = 1 << 32

// offline is the environment of a cluster that serves nobody.
type offline struct{}

func (offline) IsOpen(ashlar.Inode) bool                          { return false }
func (offline) OpenElsewhere(ashlar.Inode, ashlar.SessionID) bool { return false }
func (offline) Choose(uint32, int, uint64) ([]ashlar.PGID, error) { return nil, ashlar.NotReady }

// OfflineOp returns an evaluation for a restore of the metadata. No file is open, and no quota refuses it.
func OfflineOp(tx key.Tx, now int64) *Op {
	env := &Env{Now: now, Opens: offline{}, Placer: offline{}}
	return &Op{Tx: tx, Env: env, Cred: &ashlar.Cred{}, Name: "reconcile metadata", IgnoreQuotas: true}
}

// PendingLayerChange returns the truncation or freeze of a file whose field LayerChanging is set.
func PendingLayerChange(tx key.Tx, i *Inode) (gen ashlar.Generation, size uint64, tops []ashlar.LayerID, err error) {
	var r layerChange
	err = OfflineOp(tx, 0).loadLayerChange(i, &r)
	return r.Gen, r.Size, r.Tops, err
}

// FinishFreezeForClone ends the pending freeze of a file. The caller must give the second top layer to a file.
func FinishFreezeForClone(tx key.Tx, now int64, i *Inode, tops []ashlar.LayerID) error {
	o := OfflineOp(tx, now)
	i, err := o.File(i.Attr.Inode)
	if err != nil {
		return err
	}
	if err := o.stack(i, tops, 0); err != nil {
		return err
	}
	o.switchToTop(i, tops)
	o.Put(i)
	return o.Finish()
}

// UnreadableLayout returns a layout whose reads fail, because its only placement group counts as given up.
func UnreadableLayout(tx key.Tx) (ashlar.Layout, error) {
	id, err := key.Next(tx, 0, key.CounterGroup)
	key.StoreMark(tx, key.LostGroup(ashlar.PGID(id)))
	segment := ashlar.Segment{StripeUnit: ashlar.ChunkSizeFile, Groups: []ashlar.PGID{ashlar.PGID(id)}}
	return ashlar.Layout{ChunkSize: ashlar.ChunkSizeFile, Segments: []ashlar.Segment{segment}}, err
}

// NewLayer returns a layer number that was never used.
func NewLayer(tx key.Tx) (ashlar.LayerID, error) {
	id, err := key.Next(tx, key.VolumePartition, key.CounterID)
	return ashlar.InPartition[ashlar.LayerID](key.VolumePartition, id), err
}

// Content is the data of a file as the disks hold it.
type Content struct {
	Object wire.Object
	Size   uint64
	// Modified is the time of the last change, or 0 if the bytes are the same as before.
	Modified int64
	// Tops are set if only some groups have frozen the layer. The leader completes the freeze.
	Tops []ashlar.LayerID
}

// SetContent gives a file the data that the disks hold. It ends a pending truncation or freeze, and
// deletes no data. The caller maintains the records of layers.
func (e *Evaluator) SetContent(tx key.Tx, now int64, ino ashlar.Inode, c *Content) error {
	o := OfflineOp(tx, now)
	o.Buckets = e.Buckets
	i, err := o.File(ino)
	if err != nil {
		return err
	}
	if i.LayerChanging {
		tx.Delete(key.LayerChange(i.Object.Layer))
	}
	if err := o.setContent(i, c); err != nil {
		return err
	}
	return o.Finish()
}

func (o *Op) setContent(i *Inode, c *Content) error {
	i.Object, i.LayerChanging = c.Object, len(c.Tops) > 0
	o.pools().useLayout(i)
	if i.LayerChanging {
		key.Store(o.Tx, key.LayerChange(c.Object.Layer), &layerChange{Inode: i.Attr.Inode, Gen: c.Object.Gen + 1, Size: c.Size, Tops: c.Tops})
	}
	if c.Modified != 0 {
		o.Stamp(i)
		i.Attr.Mtime, i.Attr.Version = c.Modified, i.Attr.Version+versionSkip
		o.dropCapability(i)
	}
	err := o.SetSize(i, c.Size)
	o.Put(i)
	return err
}

// Recovered is data on the disks that belongs to no file.
type Recovered struct {
	Content
	Origin wire.Origin
	Pool   uint32
	// Dir is the path of the directory that receives the file, in the volume that it came from.
	Dir []string
}

// AddRecovered creates a file for data that has none. Only root can enter the directories above it.
func (e *Evaluator) AddRecovered(tx key.Tx, now int64, poolName string, r *Recovered) (ashlar.Inode, error) {
	volumeName, path, _ := strings.Cut(r.Origin.Hint, ":/")
	vol, err := recoveryVolume(tx, now, volumeName, r.Pool, poolName)
	if err != nil {
		return 0, err
	}
	o := OfflineOp(tx, now)
	o.Buckets = e.Buckets
	dir, err := o.Inode(vol.Root)
	if err != nil {
		return 0, err
	}
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return special(name) || o.CheckName(name) != nil })
	if len(names) == 0 {
		names = []string{"unnamed"}
	}
	last := len(names) - 1
	for _, name := range slices.Concat(r.Dir, names[:last]) {
		if dir, err = o.AddUnique(dir, vol, name, ashlar.TypeDir, 0); err != nil {
			return 0, err
		}
	}
	// A file keeps its inode with its first layer. Otherwise a client could repeat the batched
	// creation of the file, and two files would share the layer.
	owner := r.Origin.Owner
	if _, taken := tx.Get(key.Inode(owner)); !taken && owner != 0 && ashlar.LayerID(owner)+1 == r.Object.Layer {
		o.given = owner
	}
	i, err := o.AddUnique(dir, vol, names[last], ashlar.TypeFile, uint64(r.Object.Layer))
	if err != nil {
		return 0, err
	}
	o.Chown(i, r.Origin.UID, r.Origin.GID)
	i.Attr.Mode = r.Origin.Mode & 0o777
	if err := o.setContent(i, &r.Content); err != nil {
		return 0, err
	}
	return i.Attr.Inode, cmp.Or(o.setLayerOwner(r.Object.Layer, i.Attr.Inode), o.Finish())
}

// AddUnique creates a file or directory. It reuses a directory of root. If the name is taken
// otherwise, it appends a number above from.
func (o *Op) AddUnique(dir *Inode, vol *Volume, base string, t ashlar.FileType, from uint64) (*Inode, error) {
	name := base
	for n := from + 1; ; n++ {
		d, taken, err := o.Find(dir, name)
		if err != nil {
			return nil, err
		}
		if !taken {
			break
		}
		if t == ashlar.TypeDir && d.Type == t {
			if i, err := o.Child(d.Inode); err != nil || i.Attr.UID == 0 {
				return i, err
			}
		}
		suffix := fmt.Sprint(".", n)
		name = base[:min(len(base), ashlar.NameMax-len(suffix))] + suffix
	}
	bare := &Inode{Volume: dir.Volume, Attr: ashlar.Attr{Inode: dir.Attr.Inode, Project: dir.Attr.Project}} // to inherit no ACL
	if err := o.countNew(bare); err != nil {
		return nil, err
	}
	i, err := o.newInode(&wire.Make{Type: t, Mode: 0o700}, bare, vol)
	if err != nil {
		return nil, err
	}
	o.AddLink(dir, name, i, true)
	o.Put(i)
	o.Put(dir)
	return i, nil
}

// recoveryVolume returns a volume that uses a pool, and creates it if necessary. It prefers the given name.
// It avoids a volume whose rollback is unfinished, because the rollback would delete the new files.
func recoveryVolume(tx key.Tx, now int64, name string, pool uint32, poolName string) (*Volume, error) {
	o := OfflineOp(tx, now)
	for n := 1; ; n++ {
		if o.CheckVolumeName(name) == nil { // the hidden volumes of images have no valid names
			id, vol, ok, err := o.VolumeNamed(name)
			if err != nil || ok && slices.Contains(o.pools().all(id, vol), pool) && !o.Snapshots().RollingBack(id) {
				return vol, err
			}
			if !ok {
				break
			}
		}
		if name = fmt.Sprint("recovered-", pool); n > 1 {
			name += fmt.Sprint(".", n)
		}
	}
	if _, err := o.createVolume(&wire.SetVolume{Name: name, Pool: poolName}); err != nil {
		return nil, err
	}
	if err := o.Finish(); err != nil {
		return nil, err
	}
	_, vol, _, err := o.VolumeNamed(name)
	return vol, err
}
