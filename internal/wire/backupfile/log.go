package backupfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// LogDirName is the directory of a data disk that holds the log archive.
const LogDirName = "metadata-log"

// segmentSize is the preallocated size of a segment, in bytes. Its last frame can extend it.
const segmentSize = 1 << 20

// nextSegment is the name of a segment until it is preallocated.
const nextSegment = "next.tmp"

// Log is the archive of the masters' log on one disk. It is safe for concurrent use.
type Log struct {
	FS      vfs.FS
	Path    string
	Cluster ashlar.ClusterID
	// Limit bounds the size of all segments, in bytes. The oldest segments are removed first.
	Limit uint64
	// Fits reports whether the file system can spare n more bytes.
	Fits func(n uint64) bool

	mu       sync.Mutex
	loaded   bool
	segments []segment // oldest first
	end      int64     // where the last segment takes the next frame; 0 if it takes none
}

// locked runs f with the list of segments. After a failure, the next call reads the list again.
func (l *Log) locked(f func() error) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		err = l.load()
	}
	if err == nil {
		err = f()
	}
	l.loaded = err == nil
	return err
}

func (l *Log) pathOf(s *segment) string { return path.Join(l.Path, s.name()) }

func (l *Log) load() error {
	l.segments, l.end = nil, 0
	names, err := l.FS.List(l.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		s, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		info, err := l.FS.Stat(l.pathOf(&s))
		if err != nil {
			return err
		}
		if s.size = uint64(info.Size()); s.open {
			s.Last = s.First - 1
			if b, err := l.read(&s); err == nil && b.First == s.First { // the leader resends unreadable entries
				s.Last = b.Next() - 1
			}
		}
		l.segments = append(l.segments, s)
	}
	return nil
}

// read returns the entries of a segment that are intact and durable.
func (l *Log) read(s *segment) (wire.LogBatch, error) {
	f, err := l.FS.Open(l.pathOf(s))
	if err != nil {
		return wire.LogBatch{}, err
	}
	defer f.Close()
	if s.open {
		_ = f.Sync() // after a failure, the read shows what the disk has
		dropCache(f)
	}
	file := make([]byte, min(s.size, SegmentMax))
	n, readErr := f.ReadAt(file, 0)
	b, _, err := DecodeSegment(file[:n], l.Cluster, l.pathOf(s))
	if err != nil {
		return b, cmp.Or(readErr, err)
	}
	return b, nil
}

func (l *Log) newest() *segment {
	if len(l.segments) == 0 {
		return new(segment)
	}
	return &l.segments[len(l.segments)-1]
}

// Append serves wire.AppendLog.
func (l *Log) Append(q *wire.AppendLog) (state *wire.LogState, err error) {
	err = l.locked(func() error {
		if q.History < l.newest().History {
			return ashlar.E("archive the log in", ashlar.Stale, l.Path, errors.New("the archive is from a later restore of the metadata"))
		}
		if state = l.state(q); len(q.Batch.Entries) == 0 || q.Batch.First <= state.Last {
			return nil
		}
		if s := l.newest(); l.end == 0 || l.end >= segmentSize || s.History != q.History || s.Last+1 != q.Batch.First {
			if err := l.rotate(q); err != nil {
				return err
			}
		}
		err := l.write(&q.Batch)
		state = l.state(q)
		return err
	})
	return state, err
}

func (l *Log) write(b *wire.LogBatch) error {
	s, frame := l.newest(), encodeBatch(b)
	f, err := l.FS.Open(l.pathOf(s))
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(frame, l.end); err == nil {
		err = f.Sync()
	}
	l.end += int64(len(frame))
	s.Last, s.size = b.Next()-1, max(s.size, uint64(l.end))
	return errors.Join(err, f.Close())
}

// rotate closes the newest segment, and begins one for a batch.
func (l *Log) rotate(q *wire.AppendLog) error {
	if err := cmp.Or(vfs.MakeDir(l.FS, l.Path), l.closeNewest()); err != nil {
		return err
	}
	size := uint64(segmentSize)
	err := l.removeWhile(func(s *segment) bool {
		return l.state(q).Bytes+size > l.Limit || s.endsBy(q.History, q.Backup) && !l.Fits(size)
	})
	if err != nil {
		return err
	}
	if !l.Fits(size) {
		return ashlar.E("archive the log in", ashlar.NoSpace, l.Path, errors.New("the file system is almost full"))
	}
	next := path.Join(l.Path, nextSegment)
	f, err := l.FS.Create(next)
	if err != nil {
		return err
	}
	if err = f.Preallocate(segmentSize); err == nil {
		_, err = f.WriteAt(segmentHeader(l.Cluster).Encode(), 0)
	}
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	s := segment{LogRange: wire.LogRange{History: q.History, First: q.Batch.First, Last: q.Batch.First - 1}, open: true, size: size}
	l.segments, l.end = append(l.segments, s), header.Size
	return cmp.Or(l.FS.Rename(next, l.pathOf(&s)), l.FS.SyncDir(l.Path))
}

// closeNewest adds the last index to the name of the newest segment. It removes a segment without entries.
func (l *Log) closeNewest() error {
	s := l.newest()
	if !s.open {
		return nil
	}
	name := l.pathOf(s)
	if s.open = false; s.Last >= s.First {
		return l.FS.Rename(name, l.pathOf(s))
	}
	l.segments = l.segments[:len(l.segments)-1]
	return l.FS.Remove(name)
}

// endsBy reports whether the segment has no entry after the given entry.
func (s *segment) endsBy(h ashlar.History, index uint64) bool {
	return s.History < h || s.History == h && s.Last <= index
}

func (l *Log) removeWhile(obsolete func(oldest *segment) bool) error {
	for ; len(l.segments) > 0 && obsolete(&l.segments[0]); l.segments = l.segments[1:] {
		if err := l.FS.RemoveAll(l.pathOf(&l.segments[0])); err != nil {
			return err
		}
	}
	return nil
}

// Trim serves wire.TrimLogs.
func (l *Log) Trim(h ashlar.History, index uint64) error {
	return l.locked(func() error {
		return l.removeWhile(func(s *segment) bool { return s.endsBy(h, index) })
	})
}

func (l *Log) state(q *wire.AppendLog) *wire.LogState {
	state, sinceBackup := new(wire.LogState), uint64(0)
	for i := range l.segments {
		s := &l.segments[i]
		if state.Bytes += s.size; !s.endsBy(q.History, q.Backup) {
			sinceBackup += s.size
		}
	}
	state.Crowded = sinceBackup > l.Limit/2
	if all := l.ranges(); len(all) > 0 && all[len(all)-1].History == q.History {
		state.First, state.Last = all[len(all)-1].First, all[len(all)-1].Last
	}
	return state
}

func (l *Log) ranges() (all []wire.LogRange) {
	for _, s := range l.segments {
		switch n := len(all) - 1; {
		case s.Last < s.First:
		case n >= 0 && all[n].Contains(s.History, s.First-1):
			all[n].Last = max(all[n].Last, s.Last)
		default:
			all = append(all, s.LogRange)
		}
	}
	return all[max(0, len(all)-wire.LogRangesMax):]
}

// Ranges returns the ranges of the archived entries, oldest first. It does not verify closed segments.
func (l *Log) Ranges() (all []wire.LogRange, err error) {
	err = l.locked(func() error {
		all = l.ranges()
		return nil
	})
	return all, err
}

// Read returns an entry, and the intact entries that follow it in its segment.
func (l *Log) Read(h ashlar.History, from uint64) (*wire.LogBatch, error) {
	var b wire.LogBatch
	err := l.locked(func() (err error) {
		i := slices.IndexFunc(l.segments, func(s segment) bool { return s.Contains(h, from) })
		if i >= 0 {
			b, err = l.read(&l.segments[i])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if from < b.First || from >= b.Next() {
		return nil, ashlar.E("read the log archive in", ashlar.Corrupt, l.Path, fmt.Errorf("entry %d is damaged or missing", from))
	}
	b.First, b.Entries = from, b.Entries[from-b.First:]
	return &b, nil
}
