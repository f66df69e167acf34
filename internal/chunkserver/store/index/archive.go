package index

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"syscall"

	"github.com/klauspost/compress/snappy"
	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	sectionMagic = "ASIA"
	// sectionHeaderSize covers the magic, the length and the hash.
	sectionHeaderSize = 16
	// sectionMax bounds the memory for a damaged length.
	sectionMax = 256 << 20
)

// archive is a log of all commits, from which the index is restored if both copies fail. Unlike those,
// it loses only a few commits to a damaged sector.
//
// Each file of it begins a dump, which repeats all rows beside the commits. When that is complete, the
// older files are removed. The archive is only written, until a crash or a failure needs it.
type archive struct {
	Place
	// leave is the free space that the archive leaves for the copies, in bytes.
	leave uint64
}

// archiveState says where the archive continues. It is part of each commit.
type archiveState struct {
	// file has the commit's section in [start, end). It is 0 if the archive lacks the commit.
	file, start, end uint64
	// cursor is the first key that the running dump has yet to repeat, or empty.
	cursor string
	// dumpSize is the size of the file when its dump was complete.
	dumpSize uint64
}

// setEnd completes the state for a section of a size.
func (a *archiveState) setEnd(size int) {
	if a.end = a.start + extent.RoundUp(uint64(size)); a.cursor == "" && a.dumpSize == 0 {
		a.dumpSize = a.end
	}
}

// section is one commit in the archive.
type section struct {
	commit commit
	ops    []sorted.Op
}

func (a archive) name(file uint64) string { return path.Join(a.Dir, fmt.Sprintf("%012x", file)) }

// files returns the numbers of the files in ascending order.
func (a archive) files() (numbers []uint64, err error) {
	names, err := a.FS.List(a.Dir)
	for _, name := range names {
		if n, err := strconv.ParseUint(name, 16, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return numbers, err
}

// fileAfter returns the number for a new file. A file with that number has only an abandoned commit.
func (a archive) fileAfter(file uint64) uint64 {
	if numbers, _ := a.files(); file == 0 && len(numbers) > 0 { // the write reports an error
		file = numbers[len(numbers)-1]
	}
	return file + 1
}

// removeBefore removes the files with lower numbers.
func (a archive) removeBefore(file uint64) error {
	numbers, err := a.files()
	for _, n := range numbers {
		if n < file {
			err = errors.Join(err, a.FS.Remove(a.name(n)))
		}
	}
	return err
}

// append durably writes a section at the state's start, which ends the file. It sets the state's end.
func (a archive) append(c *commit, ops []sorted.Op) error {
	b := c.append(nil)
	for _, op := range ops {
		b = coding.AppendUints(b, coding.Flag(op.Delete))
		b = coding.AppendBytes(coding.AppendBytes(coding.AppendBytes(b, op.Key), op.Value), op.End)
	}
	at, payload := &c.archive, snappy.Encode(nil, b)
	b = binary.LittleEndian.AppendUint32([]byte(sectionMagic), uint32(len(payload)))
	b = append(coding.AppendFixed(b, sectionHash(at.file, at.start, payload)), payload...)
	at.setEnd(len(b))
	b = append(b, make([]byte, int(at.end-at.start)-len(b))...)

	if u, err := a.FS.Usage(path.Dir(a.Dir)); err == nil && u.Free < a.leave+uint64(len(b)) {
		return fmt.Errorf("the index needs the last %d bytes of the file system: %w", u.Free, syscall.ENOSPC)
	}
	open := a.FS.Open
	if at.start == 0 {
		if err := vfs.MakeDir(a.FS, a.Dir); err != nil {
			return err
		}
		open = a.FS.Create
	}
	f, err := open(a.name(at.file))
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(b, int64(at.start)); err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(int64(at.end)), f.Sync()); err != nil || at.start > 0 {
		return err
	}
	return a.FS.SyncDir(a.Dir)
}

// sectionHash is valid only at the section's place.
func sectionHash(file, start uint64, payload []byte) uint64 {
	return xxh3.HashSeed(payload, file<<44+start)
}

// readSection returns the section at an offset, or nil if there is no intact one.
func readSection(f vfs.File, file, start uint64) *section {
	header := make([]byte, sectionHeaderSize)
	if _, err := f.ReadAt(header, int64(start)); err != nil || string(header[:4]) != sectionMagic || binary.LittleEndian.Uint32(header[4:]) > sectionMax {
		return nil
	}
	payload := make([]byte, binary.LittleEndian.Uint32(header[4:]))
	if _, err := f.ReadAt(payload, int64(start+sectionHeaderSize)); err != nil || sectionHash(file, start, payload) != binary.LittleEndian.Uint64(header[8:]) {
		return nil
	}
	b, err := snappy.Decode(nil, payload)
	if err != nil {
		return nil
	}
	s := decodeSection(b)
	if s != nil {
		s.commit.archive.setEnd(sectionHeaderSize + len(payload))
	}
	return s
}

func decodeSection(b []byte) *section {
	s, r := new(section), coding.NewReader(b)
	for s.commit.read(r); r.Len() > 0; {
		s.ops = append(s.ops, sorted.Op{Delete: r.Flag(), Key: r.Bytes(), Value: r.Bytes(), End: r.Bytes()})
	}
	if r.Finish() != nil {
		return nil
	}
	return s
}

// last returns the last intact section and makes it durable, or returns nil.
func (a archive) last() *section {
	numbers, _ := a.files() // the copies work without the archive
	for _, file := range slices.Backward(numbers) {
		if s := a.lastOf(file); s != nil {
			return s
		}
	}
	return nil
}

func (a archive) lastOf(file uint64) (s *section) {
	f, err := a.FS.Open(a.name(file))
	if err != nil {
		return nil
	}
	defer f.Close()
	size, err := f.Size()
	if errors.Join(err, f.Sync(), a.FS.SyncDir(a.Dir)) != nil {
		return nil
	}
	for start := extent.RoundUp(uint64(size)); start > 0 && s == nil; start -= extent.BlockSize {
		s = readSection(f, file, start-extent.BlockSize)
	}
	return s
}

// replay calls visit for each intact section in order.
func (a archive) replay(visit func(*section) error) error {
	numbers, err := a.files()
	for i := 0; i < len(numbers) && err == nil; i++ {
		err = a.replayFile(numbers[i], visit)
	}
	return err
}

func (a archive) replayFile(file uint64, visit func(*section) error) error {
	f, err := a.FS.Open(a.name(file))
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	for start := uint64(0); start < uint64(size) && err == nil; {
		if s := readSection(f, file, start); s != nil {
			start, err = s.commit.archive.end, visit(s)
		} else {
			start += extent.BlockSize
		}
	}
	return err
}
