package chunkstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A journal cannot tell by itself that it lost its last frames, or that it is an older version of
// itself. So each journal has a mirror: a second file with the same bytes (docs/internals/format/disk.md).
// Both files carry a stamp, which tells which one is newer. Integers are little-endian.
//
//	 80  disk     16 bytes, the disk's UUID
//	 96  opening  u64, identity.owner when the file was written
//	104  rewrite  u64, counts the rewrites within that opening
//	112  crc      u32, CRC-32C of bytes 64-111
//
// Older releases write zeros there, and do not maintain the mirror.
const (
	stampOff    = 80
	stampSumOff = 112
	stampEnd    = 116
)

// MirrorSuffix ends the name of the second copy of a journal or of the disk's identity.
const MirrorSuffix = ".mirror"

// stamp identifies one version of a journal file. The zero stamp is an older release's.
type stamp struct {
	disk             wire.UUID
	opening, rewrite uint64
}

func (s stamp) encode(b []byte) {
	copy(b[stampOff:], s.disk[:])
	binary.LittleEndian.PutUint64(b[96:], s.opening)
	binary.LittleEndian.PutUint64(b[104:], s.rewrite)
	binary.LittleEndian.PutUint32(b[stampSumOff:], checksum.Of(b[64:stampSumOff]))
}

// decodeStamp reads the stamp from the start of a journal file.
func decodeStamp(b []byte) (s stamp, ok bool) {
	if len(b) < stampEnd {
		return s, false
	}
	if isZero(b[stampOff:stampEnd]) {
		return s, true
	}
	if checksum.Of(b[64:stampSumOff]) != binary.LittleEndian.Uint32(b[stampSumOff:]) {
		return s, false
	}
	copy(s.disk[:], b[stampOff:])
	s.opening, s.rewrite = binary.LittleEndian.Uint64(b[96:]), binary.LittleEndian.Uint64(b[104:])
	return s, true
}

// mirrorMode says what a journal's mirror is good for.
type mirrorMode int

const (
	// mirrorSynced is synced with every frame, so it can replace a damaged journal.
	mirrorSynced mirrorMode = iota
	// mirrorUnsynced costs no sync per frame. It may lack frames after a power loss, so it can
	// only show that the journal has lost records.
	mirrorUnsynced
)

// mirror is the second file of a journal.
type mirror struct {
	path  string
	mode  mirrorMode
	stamp stamp // of the last rewrite
	log   *slog.Logger
	f     vfs.File // nil if there was no space for it
	ahead bool     // when it was read, it had records that the journal lacked
}

// mirroredJournal returns a journal of the disk, with its mirror.
func (d *Disk) mirroredJournal(name string, head header.Header, mode mirrorMode) *journal {
	j := newJournal(d.fs, path.Join(d.dir, name), head, d.lose)
	j.mirror = &mirror{path: j.path + MirrorSuffix, mode: mode, stamp: stamp{disk: d.id.uuid, opening: d.id.owner}, log: d.log}
	return j
}

// journalFile is the content of a journal or of its mirror.
type journalFile struct {
	bodies  [][]byte
	damaged bool
	stamp   stamp
	end     journalEnd
	err     error
}

// check rejects a file of another disk.
func (m *mirror) check(f journalFile, name string) journalFile {
	if f.err == nil && f.stamp != (stamp{}) && f.stamp.disk != m.stamp.disk {
		return journalFile{err: ashlar.E("read", ashlar.Corrupt, name, fmt.Errorf("the file belongs to another disk, %s", FormatUUID(f.stamp.disk)))}
	}
	return f
}

// choose returns what the journal holds, given its two files.
func (m *mirror) choose(name string, main, second journalFile) journalFile {
	main, second = m.check(main, name), m.check(second, m.path)
	if m.ahead = m.supersedes(second, main); !m.ahead {
		return main
	}
	if m.mode == mirrorUnsynced {
		main.damaged = true
		return main
	}
	m.log.Warn("a journal is damaged or incomplete; restoring it from its mirror", "file", name, "err", main.err)
	return second
}

// supersedes reports whether the mirror's file has records that the main file lacks.
func (m *mirror) supersedes(second, main journalFile) bool {
	kind := ashlar.KindOf(main.err)
	switch {
	case second.err != nil, second.stamp == stamp{}, kind == ashlar.Version, kind == ashlar.WrongCluster:
		return false
	case main.err != nil, main.stamp == stamp{}:
		// The mirror is out of date if an older release has opened the disk since.
		return second.stamp.opening+1 >= m.stamp.opening
	}
	return cmp.Or(
		cmp.Compare(second.stamp.opening, main.stamp.opening),
		cmp.Compare(second.stamp.rewrite, main.stamp.rewrite),
		cmp.Compare(len(second.bodies), len(main.bodies)),
	) > 0
}

// append writes a frame that is durable in the main file. So the mirror is never ahead of an
// undamaged journal.
func (m *mirror) append(frame []byte, off int64) error {
	if m == nil || m.f == nil {
		return nil
	}
	if _, err := m.f.WriteAt(frame, off); err != nil || m.mode == mirrorUnsynced {
		return err
	}
	return m.f.Sync()
}

// replace rewrites the mirror after the main file was rewritten with the given size. It returns the size of the
// smaller file. If b does not fit, it removes the mirror, which would become out of date.
func (m *mirror) replace(fsys vfs.FS, b []byte, size int64) (smaller int64, err error) {
	if m == nil {
		return size, nil
	}
	_ = m.close() // the file is replaced or removed: nothing in it matters
	m.f, err = vfs.Replace(fsys, m.path, b, size)
	if !isNoSpace(err) {
		return size, err
	}
	fits, err := canOverwrite(fsys, len(b), m.path)
	if fits {
		err = overwriteOrSwap(fsys, m.path, b)
	}
	switch {
	case err != nil && !isNoSpace(err):
		return 0, err
	case err != nil || !fits:
		return size, removeMirror(fsys, m.path)
	}
	if m.f, err = fsys.Open(m.path); err != nil {
		return 0, err
	}
	smaller, err = m.f.Size()
	return min(size, smaller), err
}

// remove durably removes the mirror until the next rewrite.
func (m *mirror) remove(fsys vfs.FS) error {
	_ = m.close() // nothing in it matters
	return removeMirror(fsys, m.path)
}

func removeMirror(fsys vfs.FS, name string) error {
	for _, name := range []string{name, name + ".tmp"} {
		if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsys.SyncDir(path.Dir(name))
}

func (m *mirror) close() error {
	if m == nil || m.f == nil {
		return nil
	}
	f := m.f
	m.f = nil
	return f.Close()
}
