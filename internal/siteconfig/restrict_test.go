package siteconfig

import (
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/job"
)

func TestAnItemLosesOnlyItsReferencesToMissingData(t *testing.T) {
	f, err := Parse("site.toml", []byte(`
bucket = [{ name = "kept", volume = "v", path = "/b" }, { name = "lost", volume = "gone", path = "/b" }]
s3_key = [
	{ name = "both", access_key = "A", buckets = ["kept", "lost/x"], create_in = "gone:/" },
	{ name = "one", access_key = "B", buckets = ["lost"] },
]
key = [{ name = "all" }, { name = "some", volumes = ["v"], images = ["default", "fast"] }, { name = "none", volumes = ["gone"] }]
share = [{ name = "old", volume = "v", path = "/.snapshots/s" }, { name = "tmp", volume = "v", path = "/tmp" }]
image_owner = [{ source = "v:/tmp/f", gateway = "a" }]
schedule = [{ name = "s", image = "gone", every = "1d", keep = "1d" }]
[[target]]
name = "t"
luns = [
	{ lun = 1, source = "default/d@s" }, { lun = 2, source = "default/d", naa = "3000000000000001" },
	{ lun = 3, source = "v:/tmp/f" }, { lun = 4, source = "v:/tmp/cd", removable = true },
]
`))
	if err != nil {
		t.Fatal(err)
	}
	contents := job.Contents{"v:": {"/tmp"}, "default/d": nil}
	var got []string
	for _, note := range f.RestrictToBackup(contents) {
		effect, _, _ := strings.Cut(note, ", because")
		got = append(got, effect)
	}
	want := []string{
		"bucket lost is left out", "s3_key both loses its access to lost/x", "s3_key one loses its access to lost", "s3_key one is left out",
		"LUN 1 of target t is left out", "LUN 3 of target t is left out", "LUN 4 of target t has no medium",
		"share old is left out", "share tmp gets an empty directory", "image_owner v:/tmp/f is left out", "schedule s is left out",
		"key some loses its access to fast", "key none loses its access to gone", "key none is left out", "s3_key both cannot create buckets",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if again := f.RestrictToBackup(contents); len(again) != 1 {
		t.Errorf("the file still has the references %q", again)
	}
	target, err := targetKind.decode(f.items["target"][0], nil)
	if err != nil || len(target.LUNs) != 2 || target.LUNs[0].NAA != "3000000000000001" || target.LUNs[1].Source != "" {
		t.Errorf("got %+v, %v", target, err)
	}
}

func TestAnExcludedPathIsRecognizedAlthoughItIsNotUTF8(t *testing.T) {
	f, err := Parse("site.toml", []byte("[[quota]]\nvolume = 'v'\npath = "+quote("/tmp/caf\xe9")))
	if err != nil {
		t.Fatal(err)
	}
	if notes := f.RestrictToBackup(job.Contents{"v:": {"/tmp"}}); len(notes) != 1 {
		t.Errorf("got the notes %q", notes)
	}
}

func TestAnExcludedKubernetesVolumeGetsNoEmptyDirectory(t *testing.T) {
	f, err := Parse("site.toml", []byte("[[quota]]\nvolume = 'v'\npath = '/csi/csi-pvc-30e41fe4-89e4-457d-8133-65afc74e2cc5'"))
	if err != nil {
		t.Fatal(err)
	}
	if notes := f.RestrictToBackup(job.Contents{"v:": {"/csi"}}); len(notes) != 1 || !strings.Contains(notes[0], "is left out") {
		t.Errorf("got the notes %q", notes)
	}
}
