package chunkstore

import (
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// A full file system cannot replace a file. Freeing space first does not help reliably, because another
// program may take it. This file has the fallbacks that use only the blocks and inodes that a disk has.

// overwrite durably replaces the start of an existing file. Only the first sector changes atomically, and
// it changes last.
func overwrite(fsys vfs.FS, name string, b []byte) error {
	f, err := fsys.Open(name)
	if err != nil {
		return err
	}
	if len(b) > journalStart {
		err = writeAndSync(f, b[journalStart:], journalStart)
	}
	if err == nil {
		err = writeAndSync(f, b[:min(len(b), journalStart)], 0)
	}
	return errors.Join(err, f.Close())
}

func writeAndSync(f vfs.File, b []byte, off int64) error {
	if _, err := f.WriteAt(b, off); err != nil {
		return err
	}
	return f.Sync()
}

// replaceSector atomically replaces the content of a file of at most one sector.
func replaceSector(fsys vfs.FS, name string, b []byte) error {
	err := vfs.ReplaceFile(fsys, name, b)
	if isNoSpace(err) {
		if err := overwrite(fsys, name, b); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

// smallestSize returns the size of the smallest of some files. A missing file has size 0.
func smallestSize(fsys vfs.FS, names ...string) (int64, error) {
	size := int64(math.MaxInt64)
	for _, name := range names {
		info, err := fsys.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return 0, nil
		} else if err != nil {
			return 0, err
		}
		size = min(size, info.Size())
	}
	return size, nil
}

// overwriteFiles rewrites the journal and its mirror in place. The file that read has not chosen goes first,
// so one of them is complete at any time. intact says that an error has left the journal usable.
// j.mu must be held.
func (j *journal) overwriteFiles(b []byte) (intact bool, err error) {
	m := j.mirror
	first, second := m.path, j.path
	if j.f == nil && m.ahead {
		first, second = second, first
	}
	if err := overwriteOrSwap(j.fs, first, b); err != nil {
		// A copy-on-write file system needs space for this too.
		return first == m.path && isNoSpace(err) && m.remove(j.fs) == nil, err
	}
	if err := overwriteOrSwap(j.fs, second, b); err != nil {
		return false, err
	}
	f, err := j.fs.Open(j.path)
	if err != nil {
		return false, err
	}
	j.use(f)
	if j.allocated, err = smallestSize(j.fs, j.path, m.path); err != nil {
		return false, err
	}
	_ = m.close() // it is synced
	m.f, err = j.fs.Open(m.path)
	return false, err
}

// resume continues a journal that was just read, without its mirror, if its rewrite has failed for lack of
// space. It appends news. It returns any other result of the rewrite unchanged.
func (j *journal) resume(rewriteErr error, news [][]byte) error {
	if ashlar.KindOf(rewriteErr) != ashlar.NoSpace || j.off == 0 {
		return rewriteErr
	}
	f, err := j.fs.Open(j.path)
	if err != nil {
		return err
	}
	j.use(f)
	// A killed process may have left the last frame unsynced.
	if err := errors.Join(f.Sync(), j.mirror.remove(j.fs)); err != nil {
		return err
	}
	for _, b := range news {
		j.add(b)
	}
	return j.waitAll()
}

// lacksMirror reports whether the mirror was removed for lack of space.
func (j *journal) lacksMirror() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.busy && j.mirror.f == nil
}

// restoreMirrors recreates such mirrors once the disk has space.
func (d *Disk) restoreMirrors() error {
	if !d.marks.j.lacksMirror() && !d.groups.j.lacksMirror() || !d.Fits(2*journalPrealloc) {
		return nil
	}
	if err := d.marks.rewrite(); err != nil {
		return err
	}
	d.groups.order.Lock()
	defer d.groups.order.Unlock()
	return d.groups.rewrite()
}

// resume continues the log that was read, because there is no space for a new one. It removes a log that
// cannot be continued.
func (v *catalog) resume(old *replayed) error {
	l := &v.log
	if old == nil || old.torn || old.state.id != v.id {
		return l.remove()
	}
	f, err := v.d.fs.Open(l.path())
	if err != nil {
		return err
	}
	l.file, l.records, l.absent = logFile{f: f, off: old.size, nonce: old.nonce, number: old.last}, old.records, false
	v.queue.state = !slices.Equal(v.stateRecord(), encodeFields((&catalogRecord{kind: recordState, state: *old.state}).fields))
	return v.sync()
}
