package chunkstore

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Without bounds, "inspect rebuild" takes an outdated file for intact. With obsolete ones, it rejects a good file. I-15
func TestTheBoundsOfAStoppedDiskComeFromACurrentCatalog(t *testing.T) {
	const log = "/disk/" + catalogLogName
	remove := func(m *modelDisk, dirs ...string) {
		for _, dir := range dirs {
			must(m.t, m.fs.RemoveAll(dir))
		}
	}
	changeLog := func(m *modelDisk, change func([]byte) []byte) {
		b, err := readWhole(m.fs, log, 1<<20)
		must(m.t, err)
		must(m.t, vfs.ReplaceFile(m.fs, log, change(b)))
	}
	for name, tc := range map[string]struct {
		damage func(*modelDisk, *IdentityFile)
		usable bool
	}{
		"intact":      {func(*modelDisk, *IdentityFile) {}, true},
		"tables lost": {func(m *modelDisk, _ *IdentityFile) { remove(m, "/disk/catalog") }, true},
		"both lost":   {func(m *modelDisk, _ *IdentityFile) { remove(m, "/disk/catalog", mirrorDir) }, false},
		"downgraded":  {func(_ *modelDisk, id *IdentityFile) { id.catalog = 0 }, false},
		"torn end": {func(m *modelDisk, _ *IdentityFile) {
			changeLog(m, func(b []byte) []byte { return append(b, "the beginning of a frame that a power loss has torn"...) })
		}, true},
	} {
		m := newModelDisk(t)
		m.fill(10)
		m.mirrorAll()
		must(t, m.d.Close())
		id, err := ReadDiskIdentity(m.fs, "/disk")
		must(t, err)
		tc.damage(m, &id)
		bounds, err := ReadDiskBounds(pebbleenv.NewEngine(1<<20), m.fs, "/disk", id)
		if (err == nil) != tc.usable || tc.usable && len(bounds) != len(m.chunks) {
			t.Errorf("%s: %d of %d chunks have bounds: %v", name, len(bounds), len(m.chunks), err)
		}
	}
}
