package bucket

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// A version ID always names the same bytes. When a file protocol changes a file that S3 has written, the
// file therefore loses the ID in its record, and gets a generated one. If the file is an object in a
// versioned bucket, a freeze first gives the old content to a clone, which becomes an old version.
// An object that a rename replaces becomes an old version itself.

// FileHooks implements [namespace.BucketHooks].
type FileHooks struct{}

// linksKeptMax bounds the hard links of a file that are searched for objects.
const linksKeptMax = 32

// objectKey is a key in a bucket.
type objectKey struct {
	root ashlar.Inode
	name string
}

// ownRecord returns the record that S3 has written for a file, if the file has not been written since.
func ownRecord(o *namespace.Op, i *namespace.Inode) (objectRecord, bool) {
	if i.Xattrs == 0 {
		return objectRecord{}, false
	}
	r, own, err := loadRecord(o, i)
	o.Damage = cmp.Or(o.Damage, err)
	return r, own
}

// versionedKeys returns the keys in versioned buckets under which a file has the ID in its record.
func versionedKeys(o *namespace.Op, i *namespace.Inode) (keys []objectKey, err error) {
	if _, own := ownRecord(o, i); !own || !namespace.HasName(i) {
		return nil, o.Damage
	}
	links := []namespace.Inode{*i}
	if i.Attr.Nlink > 1 {
		lo, hi := key.Range64(key.KindLink, i.Attr.Inode)
		for _, k := range namespace.ScanKeys(o.Tx, lo, hi, linksKeptMax-1) {
			link := *i
			link.Parent, link.Cookie = ashlar.Inode(key.Tail64(k, 1)), key.Tail64(k, 2)
			links = append(links, link)
		}
	}
	for n := range links {
		root, name := KeyAt(o, &links[n], 0)
		b, err := bucketOf(o, root)
		if err != nil {
			return nil, err
		}
		if b != nil && b.versioned() && isKey(name) {
			keys = append(keys, objectKey{root, name})
		}
	}
	return keys, o.Damage
}

// CheckVersionKept fails with a NeedLayerChange if a change of a file's content would destroy a version. Clients
// report to the masters before they first write under a lease, so no write precedes this check.
func (FileHooks) CheckVersionKept(o *namespace.Op, i *namespace.Inode) error {
	keys, err := versionedKeys(o, i)
	if err != nil || len(keys) == 0 {
		return err
	}
	return o.NeedVersionFreeze(i)
}

// KeepVersion ends a freeze that CheckVersionKept has asked for. It reports false, and changes nothing, if
// the file is no longer a version that must be kept. No quota refuses the clone.
func (FileHooks) KeepVersion(o *namespace.Op, i *namespace.Inode, newClone func() (*namespace.Inode, error)) (kept bool, err error) {
	if o.Snapshots().RollingBack(i.Volume) {
		return false, o.Damage
	}
	keys, err := versionedKeys(o, i)
	if err != nil {
		return false, err
	}
	var clone *namespace.Inode
	for _, k := range keys {
		err := keepAt(o, k, func(v *version) (_ *namespace.Inode, err error) {
			if clone == nil {
				if clone, err = newClone(); err == nil {
					storeRecord(o, clone, new(v.record))
				}
			}
			return clone, err
		})
		if err != nil {
			return false, err
		}
	}
	if clone != nil {
		startHistory(o, i, keys[0].root, keys[0].name)
	}
	FileHooks{}.EndVersion(o, i) // even without a clone, so that the next attempt needs no freeze
	o.Put(i)
	return clone != nil, nil
}

// BeforeRename keeps the version that a rename replaces, and passes its history on.
func (FileHooks) BeforeRename(o *namespace.Op, v namespace.Move) error {
	if v.To != nil && !v.Exchange {
		if err := keepReplaced(o, v.To); err != nil {
			return err
		}
	}
	renameHistory(o, v)
	return nil
}

// keepReplaced makes an old version of a file whose last name a rename is about to replace.
func keepReplaced(o *namespace.Op, i *namespace.Inode) error {
	if i.Attr.Type != ashlar.TypeFile || i.Attr.Nlink > 1 {
		return nil
	}
	keys, err := versionedKeys(o, i)
	if err != nil || len(keys) == 0 {
		return err
	}
	return keepAt(o, keys[0], func(*version) (*namespace.Inode, error) { return i, nil })
}

// keepAt adds an old version for the file at the path of a key. content returns the file for that version.
func keepAt(o *namespace.Op, k objectKey, content func(*version) (*namespace.Inode, error)) error {
	defer func(caller *ashlar.Cred) { o.Cred = caller }(o.Cred)
	o.Cred = &ashlar.Cred{} // the caller need not have reached the file through the bucket's directory
	b, err := bucketOf(o, k.root)
	if err != nil {
		return err
	}
	s, current, err := b.openKey(k.name)
	if err != nil || s.file == nil { // the path leads out of the bucket
		return err
	}
	i, err := content(current[0])
	if err != nil {
		return err
	}
	if err := b.addSuperseded(s, current[0], i); err != nil {
		return err
	}
	b.store()
	return nil
}

// EndVersion takes the version ID from a file whose content changes. The caller writes the inode.
func (FileHooks) EndVersion(o *namespace.Op, i *namespace.Inode) {
	if r, own := ownRecord(o, i); own {
		r.Inode = 0
		o.ReplaceXattr(i, namespace.ObjectXattr, key.EncodeSize(&r, 192))
		o.Summaries().DropSummary(i)
	}
}
