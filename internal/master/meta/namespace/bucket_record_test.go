package namespace

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// FuzzObjectRecord sets the extended attribute of an object to any value, as root on a mount can.
// The metadata that results must fit into a reply, and into the attribute again.
func FuzzObjectRecord(f *testing.F) {
	info := wire.ObjectInfo{ETag: "e", Parts: 2, Headers: []wire.Pair{{Name: "n", Value: "v"}}}
	for _, r := range []objectRecord{{}, {Inode: 5, Content: 2, Version: 9, Info: info}, {Inode: 5, Info: info}, {Inode: 6, Version: 9, Info: info}} {
		value := key.Encode(&r)
		f.Add(value, false)
		f.Add(value, true)
		f.Add(value[:len(value)-1], false)
	}
	f.Fuzz(func(t *testing.T, value []byte, directory bool) {
		o := &op{tx: new(metatest.Mem)}
		i := &Inode{Attr: ashlar.Attr{Inode: 5, Type: ashlar.TypeFile, Version: 2}}
		if directory {
			i.Attr.Type = ashlar.TypeDir
		}
		o.replaceXattr(i, recordXattr, value[:min(len(value), ashlar.XattrValueMax)])
		r, own, err := o.buckets().loadRecord(i)
		if err != nil || r.Version == wire.LatestVersion || !own && (isOrdered(r.Version) || r.Info.Parts != 0) {
			t.Fatalf("%+v, own %v: %v", r, own, err)
		}
		if _, err := wire.Encode(nil, &wire.BucketObject{Info: r.Info}); err != nil {
			t.Fatal(err)
		}
		o.buckets().storeRecord(i, &r)
		if again, own, err := o.buckets().loadRecord(i); err != nil || !own || again.Info.ETag != r.Info.ETag || i.Xattrs != 1 {
			t.Fatalf("%+v became %+v: %v", r, again, err)
		}
	})
}

func FuzzRestrictionsAndHistory(f *testing.F) {
	list := acl.List{{Tag: acl.Owner}, {Tag: acl.User, ID: 7}, {Tag: acl.Group}, {Tag: acl.Mask}, {Tag: acl.Other}}.WithMode(0o640)
	f.Add(key.Encode(&restrictions{{File: permissions{Inode: 5, Mode: 0o640, ACL: list.Encode()}, Dirs: origin{{Mode: 0o700, ACL: []byte{1}}}}}))
	f.Add(key.Encode(&history{File: 5, Root: 2, Key: "a/b", Position: 9}))
	f.Add(list.Encode())
	f.Fuzz(func(t *testing.T, value []byte) {
		b := &bucketOp{op: &op{tx: new(metatest.Mem), env: new(Env), cred: &ashlar.Cred{UID: 7}}}
		i := &Inode{Attr: ashlar.Attr{Inode: 5, Type: ashlar.TypeFile, Mode: 0o644}}
		for _, name := range []string{restrictionsXattr, historyXattr, wire.BucketACLXattr} {
			b.replaceXattr(i, name, value[:min(len(value), ashlar.XattrValueMax)])
		}
		b.restrictHistory(i, nil)
		refused := b.checkRestrictions(i) != nil
		if len(value) > 0 && key.Decode(value, new(restrictions)) != nil && !refused {
			t.Error("damaged restrictions admit a user")
		}
		if err := b.restrict(i, b.restrictionsOf(i), nil); err != nil || i.Attr.Mode&^0o644 != 0 || b.permissionsOverS3(i).Mode&^0o677 != 0 {
			t.Errorf("the mode has become %o: %v", i.Attr.Mode, err)
		}
	})
}
