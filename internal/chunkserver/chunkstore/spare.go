package chunkstore

import (
	"errors"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Opening a disk can give every chunk its own mark, also on a full disk (I-17). The space for these marks is
// therefore allocated before the chunks are created. The journal and its mirror each have a spare file for
// that, so that an ordinary rewrite stays small. A spare file is never read.
const (
	spareSuffix = ".spare"
	// markSpace is the size of a mark in the journal.
	markSpace = 4 + markBytes
	// spareStep is the growth of the spare files that a writer waits for.
	spareStep = 256 << 10
	// sparePerTick limits their growth in the background, after an upgrade or after they were used.
	sparePerTick = 4 << 20
)

// worstSize returns the journal size that the next opening may need. The margin covers the marks of groups
// and ranges, and the writes in flight. m.mu must be held.
func (m *marks) worstSize() int64 {
	n := len(m.chunks) + len(m.upToDate) + len(m.synced) + ashlar.ReplicasMax*len(m.uncompared) + m.undecidedAdded
	for _, keys := range m.suspects {
		n += 2 * len(keys)
	}
	v := m.d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	return min((int64(v.total.chunks)+int64(n))*markSpace+journalPrealloc/4, journalMax-spareStep)
}

// reserveMark must precede the creation of a chunk.
func (m *marks) reserveMark(k Key) error {
	if m.unusedMarks.Add(-1) >= 0 {
		return nil
	}
	if err := m.growSpares(spareStep); err != nil {
		return m.d.ioErr("allocate a dirty mark for", k, err)
	}
	return nil
}

// restoreSpares runs at every tick. It uses the reserve like a repair, because a disk may be full at its upgrade.
func (m *marks) restoreSpares() {
	m.mu.Lock()
	needed := m.worstSize() >= journalPrealloc
	m.mu.Unlock()
	if !needed || !m.d.space.fits(amount{2 * sparePerTick, 2}, Repair) {
		return
	}
	if err := m.growSpares(sparePerTick); err != nil && !isNoSpace(err) { // without space, the next tick tries again
		_ = m.d.lose(err) // later requests report it
	}
}

// growSpares extends each spare file towards worstSize, by at most limit bytes.
func (m *marks) growSpares(limit int64) error {
	m.mu.Lock()
	need := m.worstSize()
	m.mu.Unlock()
	size := (need/spareStep + 1) * spareStep
	if size > journalPrealloc {
		j := m.j
		m.spareMu.Lock()
		defer m.spareMu.Unlock()
		for _, name := range []string{j.path, j.mirror.path} {
			if err := appendZeros(j.fs, name+spareSuffix, size, limit); err != nil {
				return err
			}
		}
	}
	m.unusedMarks.Store((size - need) / markSpace)
	return nil
}

// appendZeros durably extends a spare file towards a size. Beyond journalPrealloc, it adds at most limit bytes.
func appendZeros(fsys vfs.FS, name string, size, limit int64) error {
	have, err := smallestSize(fsys, name)
	if err != nil || have >= size {
		return err
	}
	f, _, err := fsys.OpenOrCreate(name)
	if err != nil {
		return err
	}
	size = min(size, max(have, journalPrealloc)+limit)
	if err := writeAndSync(f, make([]byte, size-have), have); err != nil {
		return errors.Join(err, f.Truncate(have), f.Close()) // the size must count only allocated space
	}
	return errors.Join(f.Close(), fsys.SyncDir(path.Dir(name)))
}

// allocation returns the size of the files that replace a journal's. They keep the space that they have taken
// from spare files until those are complete again.
func (j *journal) allocation(b []byte) (int64, error) {
	size := journalSize(b)
	if size >= j.worstSize {
		return size, nil
	}
	if spare, err := smallestSize(j.fs, j.path+spareSuffix, j.mirror.path+spareSuffix); err != nil || spare >= j.worstSize {
		return size, err
	}
	have, err := smallestSize(j.fs, j.path)
	return max(size, min(j.worstSize, have)), err
}

// sizeWithSpare returns the sizes of a journal's file and of its spare file.
func sizeWithSpare(fsys vfs.FS, name string) (size, spare int64, err error) {
	if size, err = smallestSize(fsys, name); err == nil {
		spare, err = smallestSize(fsys, name+spareSuffix)
	}
	return size, spare, err
}

// canOverwrite reports whether overwriteOrSwap has the space for n bytes in each of some files.
func canOverwrite(fsys vfs.FS, n int, names ...string) (bool, error) {
	for _, name := range names {
		if size, spare, err := sizeWithSpare(fsys, name); err != nil || max(size, spare) < int64(n) {
			return false, err
		}
	}
	return true, nil
}

// overwriteOrSwap overwrites a file of a journal. If the file is too small, its spare file replaces it.
func overwriteOrSwap(fsys vfs.FS, name string, b []byte) error {
	spare := name + spareSuffix
	size, spareSize, err := sizeWithSpare(fsys, name)
	if err != nil {
		return err
	}
	if size >= min(journalSize(b), spareSize) {
		return overwrite(fsys, name, b)
	}
	if err := overwrite(fsys, spare, b); err != nil {
		return err
	}
	if err := fsys.Rename(spare, name); err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}
