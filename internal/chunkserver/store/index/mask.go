package index

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	// saltPrefix begins the name of an empty file in each copy. The rest of the name is random.
	saltPrefix = "salt-"
	sectorSize = 512
)

// maskedFS XORs each sector of a copy's files with a value that depends on its place. Pebble's checksums do
// not, so a stale or misplaced sector could otherwise replace a small table by another of the same size.
type maskedFS struct {
	vfs.FS
	salt string
}

// addSalt gives an empty copy its salt. The copy's first commit makes the name durable.
func addSalt(p Place, salt uint64) error {
	f, err := p.FS.Create(path.Join(p.Dir, fmt.Sprintf("%s%x", saltPrefix, salt)))
	if err != nil {
		return err
	}
	return f.Close()
}

// openMasked opens a copy that has a salt.
func openMasked(engine sorted.Engine, p Place) (sorted.Store, error) {
	names, err := p.FS.List(p.Dir)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, saltPrefix) })
	if i < 0 {
		return nil, errors.New("it has no salt file")
	}
	if p.Rotational {
		engine = engine.ForHardDisk()
	}
	return engine.Open(maskedFS{p.FS, names[i]}, p.Dir)
}

func (m maskedFS) Open(name string) (vfs.File, error)   { return m.wrap(m.FS.Open, name) }
func (m maskedFS) Create(name string) (vfs.File, error) { return m.wrap(m.FS.Create, name) }

// wrap masks the tables and manifests. The other files have no rows, and can be renamed.
func (m maskedFS) wrap(open func(string) (vfs.File, error), name string) (vfs.File, error) {
	f, err := open(name)
	if err != nil || path.Ext(name) != ".sst" && !strings.HasPrefix(path.Base(name), "MANIFEST-") {
		return f, err
	}
	return maskedFile{f, xxh3.HashString(m.salt + "/" + path.Base(name))}, nil
}

type maskedFile struct {
	vfs.File
	seed uint64
}

func (f maskedFile) mask(p []byte, off int64) {
	var pad [sectorSize]byte
	for len(p) > 0 {
		binary.LittleEndian.PutUint64(pad[:], uint64(off/sectorSize))
		key := xxh3.HashSeed(pad[:8], f.seed)
		for i := 0; i < sectorSize; i += 8 {
			binary.LittleEndian.PutUint64(pad[i:], key)
		}
		n := subtle.XORBytes(p, p, pad[off%sectorSize:])
		p, off = p[n:], off+int64(n)
	}
}

func (f maskedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.mask(p[:n], off)
	return n, err
}

func (f maskedFile) WriteAt(p []byte, off int64) (int, error) {
	p = bytes.Clone(p)
	f.mask(p, off)
	return f.File.WriteAt(p, off)
}

func (maskedFile) ReadNow([]byte, int64) bool { return false }
