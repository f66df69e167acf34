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

func offlineOp(tx key.Tx, now int64) *op {
	env := &Env{Now: now, Opens: offline{}, Placer: offline{}}
	return &op{tx: tx, env: env, cred: &ashlar.Cred{}, name: "reconcile metadata", done: true}
}

// PendingCut returns the truncation or freeze of a file whose field Cutting is set.
func PendingCut(tx key.Tx, i *Inode) (gen ashlar.Generation, size uint64, heads []ashlar.LayerID, err error) {
	var r cutRecord
	err = offlineOp(tx, 0).loadCut(i, &r)
	return r.Gen, r.Size, r.Heads, err
}

// FinishFreezeForClone ends the pending freeze of a file. The caller must give the second head to a file.
func FinishFreezeForClone(tx key.Tx, now int64, i *Inode, heads []ashlar.LayerID) error {
	o := offlineOp(tx, now)
	i, err := o.file(i.Attr.Inode)
	if err != nil {
		return err
	}
	if err := o.stack(i, heads, 0); err != nil {
		return err
	}
	o.thaw(i, heads)
	o.put(i)
	return o.settle()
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
	// Heads are set if only some groups have frozen the layer. The leader completes the freeze.
	Heads []ashlar.LayerID
}

// SetContent gives a file the data that the disks hold. It ends a pending truncation or freeze, and
// deletes no data. The caller maintains the records of layers.
func SetContent(tx key.Tx, now int64, ino ashlar.Inode, c *Content) error {
	o := offlineOp(tx, now)
	i, err := o.file(ino)
	if err != nil {
		return err
	}
	if i.Cutting {
		tx.Delete(key.Cut(i.Object.Layer))
	}
	if err := o.setContent(i, c); err != nil {
		return err
	}
	return o.settle()
}

func (o *op) setContent(i *Inode, c *Content) error {
	i.Object, i.Cutting = c.Object, len(c.Heads) > 0
	o.pools().useLayout(i)
	if i.Cutting {
		key.Store(o.tx, key.Cut(c.Object.Layer), &cutRecord{Inode: i.Attr.Inode, Gen: c.Object.Gen + 1, Size: c.Size, Heads: c.Heads})
	}
	if c.Modified != 0 {
		o.stamp(i)
		i.Attr.Mtime, i.Attr.Version = c.Modified, i.Attr.Version+versionSkip
		o.dropCapability(i)
	}
	err := o.setSize(i, c.Size)
	o.put(i)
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
func AddRecovered(tx key.Tx, now int64, poolName string, r *Recovered) (ashlar.Inode, error) {
	volumeName, path, _ := strings.Cut(r.Origin.Hint, ":/")
	vol, err := recoveryVolume(tx, now, volumeName, r.Pool, poolName)
	if err != nil {
		return 0, err
	}
	o := offlineOp(tx, now)
	dir, err := o.inode(vol.Root)
	if err != nil {
		return 0, err
	}
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return special(name) || o.checkName(name) != nil })
	if len(names) == 0 {
		names = []string{"unnamed"}
	}
	last := len(names) - 1
	for _, name := range slices.Concat(r.Dir, names[:last]) {
		if dir, err = o.addUnique(dir, vol, name, ashlar.TypeDir, 0); err != nil {
			return 0, err
		}
	}
	// A file keeps its inode with its first layer. Otherwise a client could repeat the batched
	// creation of the file, and two files would share the layer.
	owner := r.Origin.Owner
	if _, taken := tx.Get(key.Inode(owner)); !taken && owner != 0 && ashlar.LayerID(owner)+1 == r.Object.Layer {
		o.given = owner
	}
	i, err := o.addUnique(dir, vol, names[last], ashlar.TypeFile, uint64(r.Object.Layer))
	if err != nil {
		return 0, err
	}
	o.owners().transfer(i, r.Origin.UID, r.Origin.GID)
	i.Attr.Mode = r.Origin.Mode & 0o777
	if err := o.setContent(i, &r.Content); err != nil {
		return 0, err
	}
	return i.Attr.Inode, cmp.Or(o.snapshots().setHead(r.Object.Layer, i.Attr.Inode), o.settle())
}

// addUnique creates a file or directory. It reuses a directory of root. If the name is taken
// otherwise, it appends a number above from.
func (o *op) addUnique(dir *Inode, vol *Volume, base string, t ashlar.FileType, from uint64) (*Inode, error) {
	name := base
	for n := from + 1; ; n++ {
		d, taken, err := o.find(dir, name)
		if err != nil {
			return nil, err
		}
		if !taken {
			break
		}
		if t == ashlar.TypeDir && d.Type == t {
			if i, err := o.child(&d); err != nil || i.Attr.UID == 0 {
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
	o.attach(i, dir.Attr.Inode, o.addName(dir, name, i), true)
	o.put(i)
	o.put(dir)
	return i, nil
}

// recoveryVolume returns a volume that uses a pool, and creates it if necessary. It prefers the given name.
// It avoids a volume whose rollback is unfinished, because the rollback would delete the new files.
func recoveryVolume(tx key.Tx, now int64, name string, pool uint32, poolName string) (*Volume, error) {
	o := offlineOp(tx, now)
	for n := 1; ; n++ {
		if o.checkVolumeName(name) == nil { // the hidden volumes of images have no valid names
			id, vol, ok, err := o.volumeNamed(name)
			if err != nil || ok && slices.Contains(o.pools().all(id, vol), pool) && !o.snapshots().snapshotsOf(id).rollingBack {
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
	if err := o.settle(); err != nil {
		return nil, err
	}
	_, vol, _, err := o.volumeNamed(name)
	return vol, err
}

// AbortUpload aborts the first unfinished multipart upload, and reports whether there was one.
func AbortUpload(tx key.Tx, now int64) (found bool, err error) {
	var upload []byte
	lo, hi := key.Range(key.VolumePartition, key.KindUpload)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		upload = slices.Clone(k)
		return false
	})
	if upload == nil {
		return false, nil
	}
	b := &bucketOp{op: offlineOp(tx, now)}
	lo, hi = key.Range(0, key.KindBucket)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		if err = key.Decode(v, &b.Bucket); err == nil && b.Root == ashlar.Inode(key.Tail64(upload, 0)) {
			b.bucketName = string(key.Tail(k))
		}
		return err == nil && b.bucketName == ""
	})
	if err != nil || b.bucketName == "" {
		return false, ashlar.E(b.name, ashlar.Corrupt, key.String(upload), err)
	}
	object, id := key.IndexedParts(upload)
	if err := b.endUpload(object, ashlar.Inode(id), reapPartsMax); err != nil {
		return false, err
	}
	key.Store(tx, key.Bucket(b.bucketName), &b.Bucket)
	return true, b.settle()
}
