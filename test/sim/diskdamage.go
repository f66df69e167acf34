package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/sim/survival"
)

const (
	sectorSize = 512
	// scanSize is how much of a file is read at a time.
	scanSize = 64 << 10
)

var zeros [scanSize]byte

// Image returns a copy of the disk as a snapshot of its device has it.
func (d *Disk) Image() (*vfs.Mem, error) {
	m := d.mem.KillClone()
	_ = m.SyncAll("/") // only reports an earlier failure of the original
	_, err := m.Stat(d.path)
	return m.CrashClone(nil), err
}

// restoreTree replaces a directory of the disk by an image's copy. Without an image it
// only removes the directory.
func (d *Disk) restoreTree(dir string, image *vfs.Mem) error {
	err := errors.Join(d.mem.RemoveAll(dir), d.mem.SyncDir(path.Dir(dir)))
	if image == nil {
		return err
	}
	return errors.Join(err, walkFiles(image, dir, func(name string) error { return copyFile(d.mem, image, name) }))
}

func copyFile(to, from *vfs.Mem, name string) error {
	info, err := from.Stat(name)
	if err = errors.Join(err, vfs.MakeDir(to, path.Dir(name))); err != nil {
		return err
	}
	f, err := to.Create(name)
	if err != nil {
		return err
	}
	err = scanFile(from, name, func(off int64, b []byte) error {
		_, err := f.WriteAt(b, off)
		return err
	})
	return errors.Join(err, f.Truncate(info.Size()), f.Sync(), f.Close(), to.SyncDir(path.Dir(name)))
}

// walkFiles calls visit for each file below a directory, in order.
func walkFiles(m *vfs.Mem, dir string, visit func(name string) error) error {
	names, err := m.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, n := range names {
		name := dir + "/" + n
		info, err := m.Stat(name)
		switch {
		case err != nil:
		case info.IsDir():
			err = walkFiles(m, name, visit)
		default:
			err = visit(name)
		}
		if err != nil {
			return err
		}
	}
	return err
}

// scanFile calls visit for each readable sector of a file that is not all zeros.
func scanFile(m *vfs.Mem, name string, visit func(off int64, b []byte) error) error {
	f, err := m.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	b := make([]byte, scanSize)
	for off := int64(0); ; off += scanSize {
		n, err := survival.ReadAround(f, b, off, 0)
		if err != nil {
			return err
		}
		for at := 0; at < n && !bytes.Equal(b[at:n], zeros[at:n]); at += sectorSize {
			if s := b[at:min(at+sectorSize, n)]; !bytes.Equal(s, zeros[:len(s)]) {
				if err := visit(off+int64(at), s); err != nil {
					return err
				}
			}
		}
		if n < scanSize {
			return nil
		}
	}
}

// sector is a place in a file and its content.
type sector struct {
	off  int64
	data []byte
}

// readSector returns the content of a sector in an image, or zeros if the image has
// no such file.
func readSector(m *vfs.Mem, name string, s sector) []byte {
	b := make([]byte, len(s.data))
	if f, err := m.Open(name); err == nil {
		_, _ = f.ReadAt(b, s.off) // zeros beyond its end, and in an unreadable page
		_ = f.Close()
	}
	return b
}

// pickSector picks a sector of a file that is not all zeros and, if there is an earlier image,
// has changed since. Half of the time it is in the metadata at the file's start.
func (d *Disk) pickSector(name string, earlier *vfs.Mem) (s sector, ok bool, err error) {
	metadataEnd := int64(4096)
	if inChunks(name) {
		metadataEnd = 64 << 10 // the header and the pages of records
	}
	seen, early := 0, d.rng.IntN(2) == 0
	err = scanFile(d.mem, name, func(off int64, b []byte) error {
		if early && ok && off >= metadataEnd || earlier != nil && bytes.Equal(b, readSector(earlier, name, sector{off, b})) {
			return nil
		}
		if seen++; d.rng.IntN(seen) == 0 { // reservoir sampling
			s, ok = sector{off, append(s.data[:0], b...)}, true
		}
		return nil
	})
	return s, ok, err
}

// Damage damages a sector in each of up to 32 of the named files, or removes files, and describes
// the damage. A stale sector comes from the earlier image.
func (d *Disk) Damage(kind string, names []string, earlier *vfs.Mem) (where string, err error) {
	names = slices.Clone(names)
	d.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	if kind == vanish && len(names) > 0 {
		return d.remove(names[:[]int{1, 1 + d.rng.IntN(len(names)), len(names)}[d.rng.IntN(3)]])
	}
	left := 1 << d.rng.IntN(6)
	for i, name := range names {
		s, ok, err := d.pickSector(name, earlier)
		if err != nil {
			return "", err
		}
		if !ok {
			continue
		}
		fault := func() error { return d.mem.Overwrite(name, s.data, s.off) }
		switch kind {
		case unreadable:
			fault = func() error { return d.mem.MakeUnreadable(name, s.off) }
		case rot:
			s.data[d.rng.IntN(len(s.data))] ^= 1 << d.rng.IntN(8)
		case zero:
			clear(s.data)
		case stale:
			s.data = readSector(earlier, name, s)
		case misdirect: // the same place of another file has the most plausible content
			s.data = readSector(d.mem, names[(i+1)%len(names)], s)
		}
		where += fmt.Sprintf("%s at %d; ", name, s.off)
		if err := d.survival.Damage(d, name, fault); err != nil {
			return "", err
		}
		if left--; left == 0 {
			break
		}
	}
	return where, nil
}

func (d *Disk) remove(names []string) (_ string, err error) {
	for _, name := range names {
		d.vanished[name] = true
		err = errors.Join(err, d.survival.Damage(d, name, func() error { return d.mem.Remove(name) }), d.mem.SyncDir(path.Dir(name)))
	}
	return fmt.Sprint(names), err
}
