package nfs

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAHiddenSnapshotsDirectoryIsReachableButNotListed(t *testing.T) {
	const most = 4096
	s := newSetting(t)
	s.mkdir(filetest.Root, wire.SnapshotsDir)
	s.mkdir(s.mkdir(filetest.Root, "later"), wire.SnapshotsDir)
	v3, v4 := s.mount3("tcp"), s.client("one", 0)
	list4 := func(path ...string) []byte {
		return v4.do(putFH(v4.at(path...)), listOp(most, attrSize)).want(22, ok).want(26, ok).Left()
	}
	for _, visible := range []bool{false, true, false} {
		if err := s.here.c.Client().Do(t.Context(), superuser, &wire.SetSnapdir{Volume: "main", Visible: visible}, nil); err != nil {
			t.Fatal(err)
		}
		for name, listing := range map[string][]byte{
			"READDIR of version 3": v3.do(ok, readdir3, v3.root, uint64(0), uint64(0), []any{most}).Left(),
			"READDIRPLUS":          v3.do(ok, readdirplus3, v3.root, uint64(0), uint64(0), []any{most, most}).Left(),
			"READDIR of version 4": list4(),
		} {
			if bytes.Contains(listing, []byte(wire.SnapshotsDir)) != visible || !bytes.Contains(listing, []byte("later")) {
				t.Errorf("%s with visible=%v: %q", name, visible, listing)
			}
		}
		v3.do(ok, lookup3, v3.root, wire.SnapshotsDir)
		v4.at(wire.SnapshotsDir)
		if !bytes.Contains(list4("later"), []byte(wire.SnapshotsDir)) {
			t.Error("a directory of that name is hidden outside the root")
		}
	}
}
