package namespace

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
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
