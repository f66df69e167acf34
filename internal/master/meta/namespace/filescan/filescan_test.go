package filescan_test

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func TestAScanFindsEveryNameOfAFileWithAnyPageSize(t *testing.T) {
	w := namespacetest.NewBucketWorld(t, 1, namespacetest.Versioned)
	old, current := w.Put("dir/a", 10), w.Put("dir/a", 20)
	w.Put("not//a/path", 30)
	w.Must(&wire.BeginUpload{BucketRef: w.Ref, Key: "big"})
	root := w.Must(&wire.FindVolume{Name: "main"}).(*wire.VolumeReply).Root
	file := w.Must(&wire.Make{Parent: root, Name: "first", Type: ashlar.TypeFile, Mode: 0o644}).(*wire.Entry)
	w.Must(&wire.Link{Inode: file.Attr.Inode, Parent: root, Name: "second"})
	other := w.Must(&wire.Make{Parent: root, Name: "other", Type: ashlar.TypeFile, Mode: 0o644}).(*wire.Entry)
	want := []string{
		"file main:/first",
		"file main:/second",
		"object main:/b/dir/a (s3://b/dir/a version " + current.Version.Text() + ")",
		"object s3://b/not//a/path",
		"upload s3://b/big",
		"version s3://b/dir/a version " + old.Version.Text(),
	}
	for _, steps := range []int{1, 3, 1000} {
		var got []string
		for cursor, more := []byte(nil), true; more; more = cursor != nil {
			files, next, _, err := filescan.Scan(&w.Mem, cursor, steps, func(i *namespace.Inode) bool { return i.Attr.Inode != other.Attr.Inode })
			if cursor = next; err != nil {
				t.Fatal(err)
			}
			for _, f := range files {
				if f.Name.Type != report.NameNone {
					got = append(got, f.Name.Type+" "+f.Name.Text())
				}
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("with %d steps a page:\n got %q\nwant %q", steps, got, want)
		}
	}
}
