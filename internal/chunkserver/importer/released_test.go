//go:build integration

package importer_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/importer"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheImportedDisksOfEachReleaseReadAsWithTheOldStore(t *testing.T) {
	archives, err := filepath.Glob("../../../test/released/testdata/*/cluster.tar.xz")
	scenarios, _ := filepath.Glob("../../../test/released/testdata/scenarios/*/cluster.tar.xz")
	if len(archives) == 0 || len(scenarios) == 0 {
		t.Fatalf("found no stored cluster: %v", err)
	}
	for _, archive := range append(archives, scenarios...) {
		t.Run(filepath.Base(filepath.Dir(archive)), func(t *testing.T) {
			t.Parallel()
			imported, reference, blocks := unpack(t, archive), unpack(t, archive), 0
			err := filepath.WalkDir(imported, func(name string, entry fs.DirEntry, err error) error {
				if err == nil && entry.IsDir() && entry.Name() == "chunks" {
					blocks += compareDisk(t, filepath.Dir(name), reference+filepath.Dir(name)[len(imported):])
					return fs.SkipDir
				}
				return err
			})
			if err != nil || blocks == 0 {
				t.Fatalf("compared %d blocks: %v", blocks, err)
			}
		})
	}
}

func unpack(t *testing.T, archive string) string {
	t.Helper()
	root := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "tar", "--extract", "--sparse", "--directory", root, "--file", archive).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return root
}

// compareDisk imports a disk, and compares it with a copy that the old store reads. It returns the number of blocks.
func compareDisk(t *testing.T, dir, reference string) (blocks int) {
	t.Helper()
	engine := pebbleenv.NewEngine(1 << 20)
	d, err := openDisk(vfs.OS, dir, engine, 2<<20)
	must(t, err)
	defer d.Old.Close()
	defer d.Store.Abandon()
	must(t, finish(d))
	old, err := chunkstore.Open(chunkstore.Config{FS: withoutSharedMemory{vfs.OS}, Dir: reference, Engine: engine, Reserve: 1})
	must(t, err)
	defer old.Abandon()
	for _, id := range d.Groups() {
		chunks, err := old.Keys(id, wire.ChunkKey{}, math.MaxInt32)
		must(t, err)
		for _, c := range chunks {
			n, err := compareChunk(d, old, chunkstore.Key{Group: id, Layer: c.Layer, Index: c.Index})
			if blocks += n; err != nil {
				t.Errorf("%s: chunk %v of group %d: %v", dir, c, id, err)
			}
		}
	}
	return blocks
}

// compareChunk compares the blocks that the old store can read without the cold tier. It returns their number.
func compareChunk(d *importer.Disk, old *chunkstore.Disk, k chunkstore.Key) (blocks int, err error) {
	start := extent.Position(k.Index, 0)
	list, err := d.Store.Extents(k.Group, k.Layer, start, start+ashlar.ChunkSizeMax, true)
	chunk, chunkErr := d.Old.Chunk(oldstore.Key{Group: k.Group, Layer: k.Layer, Index: k.Index})
	if err = errors.Join(err, chunkErr); err != nil || chunk == nil {
		return 0, err
	}
	end := uint64(len(chunk.Blocks)) * block
	for _, e := range list {
		if e.Kind != extent.Zero {
			end = max(end, e.End-start)
		}
	}
	got, want := make([]byte, ashlar.RegionSize), make([]byte, ashlar.RegionSize)
	for offset := uint64(0); offset < end; offset += ashlar.RegionSize {
		clear(want)
		if _, _, err := old.Read(k, uint32(offset), ashlar.RegionSize, want); err != nil {
			continue
		}
		if _, err := d.Store.Read(k.Group, k.Layer, start+offset, got, nil); err != nil || !bytes.Equal(got, want) {
			return blocks, errors.Join(err, fmt.Errorf("the bytes at offset %d differ", offset))
		}
		blocks += ashlar.RegionSize / block
	}
	return blocks, nil
}

// withoutSharedMemory keeps a disk from meeting the table of another test's copy of it.
type withoutSharedMemory struct{ vfs.FS }

func (withoutSharedMemory) Region(name string, size int) (vfs.Region, error) {
	return vfs.NewMem().Region(name, size)
}
