package bucket

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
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
		o := &namespace.Op{Tx: new(metatest.Mem)}
		i := &namespace.Inode{Attr: ashlar.Attr{Inode: 5, Type: ashlar.TypeFile, Version: 2}}
		if directory {
			i.Attr.Type = ashlar.TypeDir
		}
		o.ReplaceXattr(i, namespace.ObjectXattr, value[:min(len(value), ashlar.XattrValueMax)])
		r, own, err := loadRecord(o, i)
		if err != nil || r.Version == wire.LatestVersion || !own && (isOrdered(r.Version) || r.Info.Parts != 0) {
			t.Fatalf("%+v, own %v: %v", r, own, err)
		}
		if _, err := wire.Encode(nil, &wire.BucketObject{Info: r.Info}); err != nil {
			t.Fatal(err)
		}
		storeRecord(o, i, &r)
		if again, own, err := loadRecord(o, i); err != nil || !own || again.Info.ETag != r.Info.ETag || i.Xattrs != 1 {
			t.Fatalf("%+v became %+v: %v", r, again, err)
		}
	})
}

func FuzzRestrictionsAndHistory(f *testing.F) {
	list := acl.List{{Tag: acl.Owner}, {Tag: acl.User, ID: 7}, {Tag: acl.Group}, {Tag: acl.Mask}, {Tag: acl.Other}}.WithMode(0o640)
	f.Add(key.Encode(&restrictions{{File: namespace.Permissions{Inode: 5, Mode: 0o640, ACL: list.Encode()}, Dirs: origin{{Mode: 0o700, ACL: []byte{1}}}}}))
	f.Add(key.Encode(&history{File: 5, Root: 2, Key: "a/b", Position: 9}))
	f.Add(list.Encode())
	f.Fuzz(func(t *testing.T, value []byte) {
		b := &bucketOp{ns: &namespace.Op{Tx: new(metatest.Mem), Env: new(namespace.Env), Cred: &ashlar.Cred{UID: 7}}}
		i := &namespace.Inode{Attr: ashlar.Attr{Inode: 5, Type: ashlar.TypeFile, Mode: 0o644}}
		for _, name := range []string{namespace.RestrictionsXattr, namespace.HistoryXattr, wire.BucketACLXattr} {
			b.ns.ReplaceXattr(i, name, value[:min(len(value), ashlar.XattrValueMax)])
		}
		FileHooks{}.RestrictHistory(b.ns, i)
		refused := b.checkRestrictions(i) != nil
		if len(value) > 0 && key.Decode(value, new(restrictions)) != nil && !refused {
			t.Error("damaged restrictions admit a user")
		}
		if err := b.restrict(i, restrictionsOf(b.ns, i), nil); err != nil || i.Attr.Mode&^0o644 != 0 || b.ns.PermissionsOverS3(i).Mode&^0o677 != 0 {
			t.Errorf("the mode has become %o: %v", i.Attr.Mode, err)
		}
	})
}

// FuzzBucketRecords feeds arbitrary values to the records of buckets. A value that is accepted must encode to the same bytes.
func FuzzBucketRecords(f *testing.F) {
	for n, r := range []key.Record{&Bucket{ID: 1, Root: 2}, &oldVersion{ID: 1}, &upload{SlotSize: 5}, &part{Claimed: 5}} {
		f.Add(uint8(n), key.Encode(r))
	}
	f.Fuzz(func(t *testing.T, n uint8, b []byte) {
		records := []key.Record{&Bucket{}, &oldVersion{}, &upload{}, &part{}}
		r := records[int(n)%len(records)]
		if key.Decode(b, r) != nil {
			return
		}
		if got := key.Encode(r); got[0] == b[0] && !bytes.Equal(got, b) {
			t.Errorf("%T: read %x, wrote %x", r, b, got)
		}
	})
}

func TestVersion1OfABucketAndOfTheUptimeIsRead(t *testing.T) {
	for _, c := range []struct {
		want, got key.Record
		appended  int // bytes that version 2 adds
	}{
		{&Bucket{ID: 1, Root: 2, Uploads: 3}, new(Bucket), 2},
		{&uptimeRecord{uptime: 7, used: true}, new(uptimeRecord), 1},
	} {
		newest := key.Encode(c.want)
		old := append([]byte{1}, newest[1:len(newest)-c.appended]...)
		if err := key.Decode(old, c.got); err != nil || !bytes.Equal(key.Encode(c.got), newest) {
			t.Errorf("read %+v, %v; want %+v", c.got, err, c.want)
		}
	}
}
