package copytree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// changingTree is the local file system with a hook that runs when a file is opened.
type changingTree struct {
	localTree
	onOpen func() error
}

func (t changingTree) Open(name string) (fs.File, error) {
	if err := t.onOpen(); err != nil {
		return nil, err
	}
	return os.Open(name)
}

func TestCpFailsIfItMissesAMovedFile(t *testing.T) {
	for name, test := range map[string]struct {
		to   string
		want error
	}{
		"into a directory that was copied": {to: "src/a/two", want: ashlar.Busy},
		"out of the source":                {to: "two"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for _, name := range []string{"src/a/one", "src/z/two"} {
				if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, nil, 0o644)); err != nil {
					t.Fatal(err)
				}
			}
			src := Path{changingTree{onOpen: func() error { return os.Rename("src/z/two", test.to) }}, "src", "src"}
			c, err := New(Options{Recursive: true}, []Path{src}, Local("dst"))
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Run(t.Context(), Progress{func(string) {}, func(int) {}}); !errors.Is(err, test.want) {
				t.Errorf("the copy returned %v, want %v", err, test.want)
			}
		})
	}
}
