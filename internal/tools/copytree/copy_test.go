package copytree

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// changingTree is the local file system with a hook that runs when a file is opened.
type changingTree struct {
	localTree
	onOpen func() error
}

func (t changingTree) open(name string) (readableFile, error) {
	if err := t.onOpen(); err != nil {
		return nil, err
	}
	return t.localTree.open(name)
}

func run(t *testing.T, o Options, to Path, from ...Path) error {
	t.Helper()
	c, err := New(o, from, to)
	if err != nil {
		return err
	}
	return c.Run(t.Context(), Progress{func(string) {}, func(int) {}})
}

func writeFiles(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(name), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestACopyFailsIfItsSourceChanges(t *testing.T) {
	for name, change := range map[string]func() error{
		"a file moves into a copied directory": func() error { return os.Rename("src/z/two", "src/a/two") },
		"a file moves out of the source":       func() error { return os.Rename("src/z/two", "two") },
		"a file is created":                    func() error { return os.WriteFile("src/a/new", nil, 0o644) },
		"a file is rewritten":                  func() error { return os.WriteFile("src/z/two", []byte("other"), 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			writeFiles(t, "src/a/one", "src/z/two")
			src := Path{changingTree{onOpen: sync.OnceValue(change)}, "src", "src"}
			if err := run(t, Options{Recursive: true}, Local("dst"), src); !errors.Is(err, ashlar.Busy) {
				t.Errorf("the copy returned %v, want %v", err, ashlar.Busy)
			}
		})
	}
}

func TestOneSourceDoesNotOverwriteTheCopyOfAnother(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "a/report", "b/report", "dst/other")
	if err := run(t, Options{}, Local("dst"), Local("a/report"), Local("b/report")); !cmderr.IsUsage(err) {
		t.Errorf("the copy returned %v, want a usage error", err)
	}
}
