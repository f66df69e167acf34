package namespace

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func records() []key.Record {
	return []key.Record{
		&Inode{}, &Dentry{}, &Listed{}, &Xattr{}, &Volume{}, &Usage{}, &Deletion{}, &layerChange{},
		&Quota{}, &recount{}, &Protection{}, &deletedPage{}, &mergeRecord{},
		&volumePools{},
		&OwnerTable{}, &OwnerUsage{}, &Usage{},
		&TrashEntry{}, &TrashEntry{}, &layerChange{},
	}
}

// FuzzRecords feeds arbitrary values to every record of the package: one that
// is accepted encodes to what was read.
func FuzzRecords(f *testing.F) {
	layout := ashlar.Layout{ChunkSize: ashlar.ChunkSizeFile, Limit: 1}
	layout.Segments = []ashlar.Segment{{StripeUnit: ashlar.ChunkSizeFile, Groups: []ashlar.PGID{1}}}
	for n, r := range []key.Record{
		&Inode{Attr: ashlar.Attr{Type: ashlar.TypeFile, Nlink: 1, Size: 5}, Object: wire.Object{Layer: 3, Gen: 1, Layout: layout}},
		&Dentry{Inode: 1, Type: ashlar.TypeDir, Cookie: 3}, &Listed{Inode: 1, Type: ashlar.TypeDir, Name: "x"},
		&Xattr{Value: []byte("v")}, &Volume{Name: "main", Policy: ashlar.DefaultPolicy}, &Usage{Inodes: 1},
		&Deletion{Groups: []ashlar.PGID{1, 2}}, &layerChange{Inode: 1, Gen: 2, Size: 3},
		&Quota{Usage: Usage{Inodes: 1, BytesLimit: 5}, Dir: 7, Parent: 2}, &recount{Project: 1, Cookie: 9},
		&Protection{Entries: 1}, &deletedPage{number: 3}, &mergeRecord{MergeUndecided, 7},
		&volumePools{Revision: 2, List: []UsedPool{{ID: 1, Trashed: 5}, {ID: 2}}},
		&OwnerTable{Volume: 1, Quotas: 2, End: 9}, &OwnerUsage{Inodes: 1, Own: wire.QuotaBytes, BytesLimit: 5}, &Usage{Inodes: 1, OwnerTable: 4},
		&TrashEntry{Name: "a"}, &TrashEntry{Name: "a", Removal: Removal{Deleter: 7, Siblings: 2, ParentGen: 1}}, &layerChange{Inode: 1, KeepsVersion: true},
		&Inode{Attr: ashlar.Attr{Type: ashlar.TypeDir}, Entries: 1, NextCookie: 4},
		&Inode{Attr: ashlar.Attr{Type: ashlar.TypeSymlink}, Target: "t"},
	} {
		f.Add(uint8(n), key.Encode(r))
	}
	f.Fuzz(func(t *testing.T, n uint8, b []byte) {
		r := records()[int(n)%len(records())]
		if key.Decode(b, r) != nil {
			return
		}
		if got := key.Encode(r); got[0] == b[0] && !bytes.Equal(got, b) {
			t.Errorf("%T: read %x, wrote %x", r, b, got)
		}
	})
}

func TestTheShorterVersionsOfReleasedRecordsAreRead(t *testing.T) {
	for _, c := range []struct {
		want, got key.Record
		version   byte
		appended  int // bytes that the newest version adds
	}{
		{&Usage{Inodes: 3, Bytes: 4, BytesLimit: 5}, new(Usage), 2, 4},
		{&layerChange{Inode: 1, Gen: 2, Size: 3, Tops: []ashlar.LayerID{4, 5}}, new(layerChange), 3, 1},
		{&mergeRecord{Method: MergeUp}, new(mergeRecord), 1, 9},
		{&TrashEntry{Name: "a", InodesLimit: 7}, new(TrashEntry), 1, 18},
	} {
		newest := key.Encode(c.want)
		old := append([]byte{c.version}, newest[1:len(newest)-c.appended]...)
		if err := key.Decode(old, c.got); err != nil || !bytes.Equal(key.Encode(c.got), newest) {
			t.Errorf("read %+v, %v; want %+v", c.got, err, c.want)
		}
	}
}
