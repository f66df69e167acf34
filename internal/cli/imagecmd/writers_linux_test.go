package imagecmd

import (
	"errors"
	"os"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestImportRefusesAHardLinkToADiskThatHasAWriter(t *testing.T) {
	dir := t.TempDir()
	disk, link, unrelated := dir+"/disk", dir+"/link", dir+"/unrelated"
	f, err := os.Create(disk)
	if err := errors.Join(err, os.Link(disk, link), os.WriteFile(unrelated, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for writer, by := range map[string]map[fileID]string{
		"loop device": byFileID(map[string]string{disk: "/dev/loop0"}),
		"process":     byFileID(processWriters("/proc/self")),
	} {
		for name, want := range map[string]error{disk: ashlar.Busy, link: ashlar.Busy, unrelated: nil} {
			if err := CheckUnused(name, by); !errors.Is(err, want) {
				t.Errorf("%s with a %s: got %v, want %v", name, writer, err, want)
			}
		}
	}
}
