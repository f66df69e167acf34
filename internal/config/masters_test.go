package config

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

var twoMasters = []Master{{"n1", "a:1"}, {"n2", "b:1"}}

var masterEdits = []struct{ name, before, after string }{
	{"unchanged", `masters = [ 'n2=b:1','n1=a:1' ]`, `masters = [ 'n2=b:1','n1=a:1' ]`},
	{"added", "# mine\nmasters = [\"n1=a:1\"] # too\nvolume = 'v'", "# mine\nmasters = [\"n1=a:1\", \"n2=b:1\"] # too\nvolume = 'v'"},
	{"moved", `masters = ["n1=x:1", "n2=b:1"]`, `masters = ["n1=a:1", "n2=b:1"]`},
	{"removed", `masters = ["n0=x:1", "n1=a:1", "n2=b:1", "n3=y:1", "n4=z:1"]`, `masters = ["n1=a:1", "n2=b:1"]`},
	{"all replaced", `masters = ["n3=x:1", "n4=y:1"]`, `masters = ["n1=a:1", "n2=b:1"]`},
	{"without names", `masters = ["dns:1", "a:1"]`, `masters = ["dns:1", "a:1", "n2=b:1"]`},
	{"CRLF", "masters = [\"n1=a:1\"]\r\n", "masters = [\"n1=a:1\", \"n2=b:1\"]\r\n"},
	{"comments in the list", "masters = [\n\"n0=x:1\" # a, b\n,\n\"n1=a:1\", # c\n]", "masters = [\n # a, b\n\n\"n1=a:1\", \"n2=b:1\", # c\n]"},
	{"comma in a comment", "masters = [\"n1=a:1\", \"n2=b:1\", # c,\n\"n3=x:1\"]", "masters = [\"n1=a:1\", \"n2=b:1\", # c,\n]"},
	{"inside a string", "key = '''\nmasters = [\"n0=x:1\"]'''\nmasters = [\"n2=b:1\"]", "key = '''\nmasters = [\"n0=x:1\"]'''\nmasters = [\"n2=b:1\", \"n1=a:1\"]"},
}

func TestOnlyTheNamedMastersOfAClientFileChange(t *testing.T) {
	for _, c := range masterEdits {
		if got := string(editMasters([]byte(c.before), twoMasters)); got != c.after {
			t.Errorf("%s:\n%s\nwant:\n%s", c.name, got, c.after)
		}
	}
}

func FuzzEditMasters(f *testing.F) {
	for _, c := range masterEdits {
		f.Add([]byte(c.before))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var before, after clientFile
		if _, err := decodeBytes("f", text, &before); err != nil || len(before.Masters) == 0 {
			return
		}
		edited := editMasters(textenc.Decode(text), twoMasters)
		if _, err := decodeBytes("f", edited, &after); err != nil || after.Key != before.Key || after.Volume != before.Volume {
			t.Fatalf("%q became %q: %v", text, edited, err)
		}
	})
}

func TestAClientFindsLearnedMastersWhetherOrNotItsFileIsWritable(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("client files are rewritten only on Linux")
	}
	cluster := ashlar.ClusterID{7}
	text := string(ClientText(cluster, twoMasters[:1], "", "")) + "secret = '0123456789abcdef'\n"
	for _, c := range []struct {
		name      string
		mode      os.FileMode
		link      func(old, name string) error
		rewritten bool
	}{
		{"symbolic link", 0o700, os.Symlink, true},
		{"read-only", 0o400, os.Symlink, false},
		{"hard link", 0o600, os.Link, false},
	} {
		dir := t.TempDir()
		t.Setenv("XDG_CACHE_HOME", filepath.Join(dir, "cache"))
		target, file := filepath.Join(dir, "target"), filepath.Join(dir, "client.toml")
		if err := WriteFile(target, []byte(text), c.mode); err != nil {
			t.Fatal(err)
		}
		if err := c.link(target, file); err != nil {
			t.Fatal(err)
		}
		MastersSaver(file, cluster, nil)(MasterTexts(twoMasters))
		loaded, err := LoadClient(file, "")
		if err != nil || !slices.Equal(loaded.Masters, []string{"a:1", "b:1"}) {
			t.Fatalf("%s: loaded %+v, %v", c.name, loaded, err)
		}
		now, _ := os.ReadFile(target)
		if fi, err := os.Stat(file); err != nil || fi.Mode() != c.mode || strings.Contains(string(now), "n2=") != c.rewritten {
			t.Errorf("%s: the file is now %v (%v):\n%s", c.name, fi, err, now)
		}
	}
}

func TestTheMastersOfAnotherClusterDoNotEnterAClientFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", dir)
	file, text := filepath.Join(dir, "client.toml"), ClientText(ashlar.ClusterID{7}, twoMasters[:1], "", "")
	if err := WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := updateClientFile(file, ashlar.ClusterID{8}, twoMasters); err == nil {
		t.Error("the file was updated")
	}
}
