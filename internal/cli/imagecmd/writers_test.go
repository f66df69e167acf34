package imagecmd

import (
	"maps"
	"testing"
	"testing/fstest"
)

func TestOnlyWritableLoopDevicesCountAsWriters(t *testing.T) {
	got := loopWriters(fstest.MapFS{
		"loop0/ro":                {Data: []byte("0\n")},
		"loop0/loop/backing_file": {Data: []byte("/srv/disk 1.img\n")},
		"loop1/ro":                {Data: []byte("1\n")},
		"loop1/loop/backing_file": {Data: []byte("/srv/read-only.img\n")},
		"loop2/ro":                {Data: []byte("0\n")},
	})
	if want := map[string]string{"/srv/disk 1.img": "/dev/loop0"}; !maps.Equal(got, want) {
		t.Errorf("the writers are %v, want %v", got, want)
	}
}
