package bucket

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// discarded records the effects of S3 operations in a [namespace.Discarded]. A nil *discarded records nothing.
type discarded namespace.Discarded

func (b *bucketOp) discarded() *discarded { return (*discarded)(b.ns.Env.Discarded) }

func (d *discarded) changesUpload(bucket ashlar.Inode, name string) {
	if d != nil {
		d.Object = namespace.ObjectName{Bucket: bucket, Key: name}
	}
}

func (d *discarded) creates(s *slot) {
	if d != nil {
		d.Object, d.Creates = namespace.ObjectName{Bucket: s.dirs[0].Attr.Inode, Key: s.key}, true
		d.setPath(s)
	}
}

// setPath must be called before fit adds directories to the slot.
func (d *discarded) setPath(s *slot) {
	if d == nil {
		return
	}
	d.Path = append(d.Path[:0], key.Rollback(s.dirs[0].Volume)) // a rollback also removes objects that have no entry
	for n, dir := range s.dirs {
		name := s.name
		if n < len(s.names) {
			name = s.names[n]
		}
		d.Path = append(d.Path, key.Dentry(dir.Attr.Inode, name))
	}
}

func (d *discarded) prunes(parent ashlar.Inode, name string, dir ashlar.Inode) {
	if d != nil {
		d.Pruned = append(d.Pruned, namespace.PrunedDirectory{Inode: dir, Entry: key.Dentry(parent, name)})
	}
}

func (d *discarded) deletesBucket(parent ashlar.Inode, name string) {
	if d != nil {
		d.FormerBucket = key.Dentry(parent, name)
	}
}

func (d *discarded) deletes(bucket ashlar.Inode, name string) {
	if d != nil {
		d.Object, d.Deletes = namespace.ObjectName{Bucket: bucket, Key: name}, true
	}
}

func (d *discarded) addInode(ino ashlar.Inode) {
	if d != nil {
		d.Inodes = append(d.Inodes, ino)
	}
}

// addVersions ignores nil versions and delete markers.
func (d *discarded) addVersions(s *slot, versions ...*version) {
	for _, v := range versions {
		if d == nil || v == nil || v.inode == nil {
			continue
		}
		d.Inodes = append(d.Inodes, v.inode.Attr.Inode)
		if v.at == atPath || v.at == inFolder {
			for n, name := range s.names { // renaming a directory gives the key an unchanged inode
				d.Keys = append(d.Keys, key.Dentry(s.dirs[n].Attr.Inode, name))
			}
		}
	}
}
