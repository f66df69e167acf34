package namespace

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// A version ID always names the same bytes. When a file protocol changes a file that S3 has written, the
// file therefore loses the ID in its record, and gets a generated one. If the file is an object in a
// versioned bucket, a freeze first gives the old content to a clone, which becomes an old version.
// An object that a rename replaces becomes an old version itself.

// linksKeptMax bounds the hard links of a file that are searched for objects.
const linksKeptMax = 32

// objectKey is a key in a bucket.
type objectKey struct {
	root ashlar.Inode
	name string
}

// ownRecord returns the record that S3 has written for a file, if the file has not been written since.
func (o bucketsOp) ownRecord(i *Inode) (objectRecord, bool) {
	if i.Xattrs == 0 || o.known != nil {
		return objectRecord{}, false
	}
	r, own, err := o.loadRecord(i)
	o.damage = cmp.Or(o.damage, err)
	return r, own
}

// versionedKeys returns the keys in versioned buckets under which a file has the ID in its record.
func (o bucketsOp) versionedKeys(i *Inode) (keys []objectKey, err error) {
	if _, own := o.ownRecord(i); !own || !hasName(i) {
		return nil, o.damage
	}
	links := []Inode{*i}
	if i.Attr.Nlink > 1 {
		lo, hi := key.Range64(key.KindLink, i.Attr.Inode)
		for _, k := range indexed(o.tx, lo, hi, linksKeptMax-1) {
			link := *i
			link.Parent, link.Cookie = ashlar.Inode(key.Tail64(k, 1)), key.Tail64(k, 2)
			links = append(links, link)
		}
	}
	for n := range links {
		root, name := o.snapshots().keyAt(&links[n], 0)
		b, err := o.bucketOf(root)
		if err != nil {
			return nil, err
		}
		if b != nil && b.versioned() && isKey(name) {
			keys = append(keys, objectKey{root, name})
		}
	}
	return keys, o.damage
}

// checkVersionKept fails with a NeedCut if a change of a file's content would destroy a version. Clients
// report to the masters before they first write under a lease, so no write precedes this check.
func (o bucketsOp) checkVersionKept(i *Inode) error {
	keys, err := o.versionedKeys(i)
	if err != nil || len(keys) == 0 {
		return err
	}
	if i.Cutting {
		var r cutRecord
		if err := o.loadCut(i, &r); err != nil {
			return err
		}
		return pendingNeed(i, &r)
	}
	if err := o.mayFreeze(i.Object.Layer); err != nil {
		return err
	}
	n := newFreeze(i, i.Object.Gen+1, nil)
	n.KeepsVersion = true
	return n
}

// keepVersion ends a freeze that checkVersionKept has asked for. It reports false, and changes nothing, if
// the file is no longer a version that must be kept. No quota refuses the clone.
func (o bucketsOp) keepVersion(i *Inode, heads []ashlar.LayerID) (kept bool, err error) {
	if o.snapshots().snapshotsOf(i.Volume).rollingBack {
		return false, o.damage
	}
	keys, err := o.versionedKeys(i)
	if err != nil {
		return false, err
	}
	var clone *Inode
	for _, k := range keys {
		err := o.keepAt(k, func(v *version) (_ *Inode, err error) {
			if clone == nil {
				if clone, err = o.copyVersion(i, new(v.record), heads); err == nil {
					o.count(clone, 1)
				}
			}
			return clone, err
		})
		if err != nil {
			return false, err
		}
	}
	if clone != nil {
		o.startHistory(i, keys[0].root, keys[0].name)
	}
	o.endVersion(i) // even without a clone, so that the next attempt needs no freeze
	o.put(i)
	return clone != nil, nil
}

// keepReplaced makes an old version of a file whose last name a rename is about to replace.
func (o bucketsOp) keepReplaced(i *Inode) error {
	if i.Attr.Type != ashlar.TypeFile || i.Attr.Nlink > 1 {
		return nil
	}
	keys, err := o.versionedKeys(i)
	if err != nil || len(keys) == 0 {
		return err
	}
	return o.keepAt(keys[0], func(*version) (*Inode, error) { return i, nil })
}

// keepAt adds an old version for the file at the path of a key. content returns the file for that version.
func (o bucketsOp) keepAt(k objectKey, content func(*version) (*Inode, error)) error {
	defer func(caller *ashlar.Cred) { o.cred = caller }(o.cred)
	o.cred = &ashlar.Cred{} // the caller need not have reached the file through the bucket's directory
	b, err := o.bucketOf(k.root)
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

// endVersion takes the version ID from a file whose content changes. The caller writes the inode.
func (o bucketsOp) endVersion(i *Inode) {
	if r, own := o.ownRecord(i); own {
		r.Inode = 0
		o.replaceXattr(i, recordXattr, key.EncodeSize(&r, 192))
		o.summaries().dropSummary(i)
	}
}
