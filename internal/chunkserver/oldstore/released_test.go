//go:build integration

package oldstore_test

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

func TestTheDisksOfEachReleaseReadAsWithTheOldStore(t *testing.T) {
	archives, err := filepath.Glob("../../../test/released/testdata/*/cluster.tar.xz")
	scenarios, _ := filepath.Glob("../../../test/released/testdata/scenarios/*/cluster.tar.xz")
	if len(archives) == 0 || len(scenarios) == 0 {
		t.Fatalf("found no stored cluster: %v", err)
	}
	for _, archive := range append(archives, scenarios...) {
		t.Run(filepath.Base(filepath.Dir(archive)), func(t *testing.T) {
			root, chunks := t.TempDir(), 0
			if out, err := exec.CommandContext(t.Context(), "tar", "--extract", "--sparse", "--directory", root, "--file", archive).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
				if err == nil && entry.IsDir() && entry.Name() == "chunks" {
					chunks += compareDisk(t, filepath.Dir(name))
					return fs.SkipDir
				}
				return err
			})
			if err != nil || chunks == 0 {
				t.Fatalf("found %d chunks: %v", chunks, err)
			}
		})
	}
}

// compareDisk returns the number of chunks.
func compareDisk(t *testing.T, dir string) int {
	t.Helper()
	engine := pebbleenv.NewEngine(1 << 20)
	got, err := readNew(oldstore.Config{FS: vfs.OS, Dir: dir, Engine: engine}, nil)
	if err != nil {
		t.Fatal(err)
	}
	old, err := readOld(chunkstore.Config{FS: withoutSharedMemory{vfs.OS}, Dir: dir, Engine: engine, Reserve: 1})
	if err == nil {
		err = got.equals(old)
	}
	if err != nil {
		t.Errorf("%s: %v", dir, err)
	}
	return len(got.chunks)
}

// withoutSharedMemory keeps a disk from meeting the table of another test's copy of it.
type withoutSharedMemory struct{ vfs.FS }

func (withoutSharedMemory) Region(name string, size int) (vfs.Region, error) {
	return vfs.NewMem().Region(name, size)
}
