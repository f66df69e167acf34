package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// segmentMax bounds a segment that is read, in bytes.
const segmentMax = 1 << 30

// Open opens the log in a directory, made if needed, and returns what it
// holds. A torn tail is left behind silently; damage below it is an error of
// kind Corrupt.
func Open(o Options) (*Log, *State, error) {
	if o.SegmentBytes == 0 {
		o.SegmentBytes = SegmentDefault
	}
	if err := vfs.MakeDir(o.FS, o.Dir); err != nil {
		return nil, nil, err
	}
	sequences, unneeded, err := listSegments(o)
	if err != nil {
		return nil, nil, err
	}
	r := replay{index: Index{o: o}}
	l := &Log{o: o, index: &r.index}
	var unsure []byte // of the newest
	for i, sequence := range sequences {
		var seg segment
		seg, unsure, err = l.readSegment(sequence, i == len(sequences)-1, &r)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", path.Join(o.Dir, segmentName(sequence)), err)
		}
		l.segments = append(l.segments, seg)
	}
	st, err := r.finish()
	if err != nil {
		return nil, nil, err
	}
	if unsure != nil {
		if err := renew(o, sequences[len(sequences)-1], unsure); err != nil {
			return nil, nil, err
		}
	}
	for _, sequence := range unneeded {
		if err := o.FS.Remove(path.Join(o.Dir, segmentName(sequence))); err != nil {
			return nil, nil, err
		}
	}
	if err := o.FS.SyncDir(o.Dir); err != nil {
		return nil, nil, err
	}
	if err := st.readEntries(o); err != nil {
		return nil, nil, err
	}
	st.Empty = len(sequences) == 0
	l.hard, l.pending = st.Hard, st.Pending
	if r.mark != nil {
		l.mark = r.mark
	}
	l.prepareNext()
	return l, st, nil
}

// renew makes what was read of the newest segment durable; from now on it counts (I-1).
// Its last append may be only in the page cache, because the process was killed before its
// sync or the sync failed. To sync it now is not enough: pages that could not be written
// back count as clean from then on, no fsync writes them again, and once somebody was told
// of the error who opens the file later is told of none (errseq_sample in Linux'
// lib/errseq.c). So the segment is written anew, from the bytes that were believed, and takes
// the place of the old one once it is durable. Others were synced before the next was begun.
func renew(o Options, sequence uint64, b []byte) error {
	return vfs.ReplaceFile(o.FS, path.Join(o.Dir, segmentName(sequence)), b)
}

// listSegments returns the sequences in ascending order and removes what a
// crash left of segments in preparation. A power loss may undo the removal of
// some of the oldest segments: what is before a gap was not needed.
func listSegments(o Options) (out, unneeded []uint64, err error) {
	out, unneeded, left, err := scanSegments(o)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range left {
		if err := o.FS.Remove(path.Join(o.Dir, name)); err != nil {
			return nil, nil, err
		}
	}
	return out, unneeded, nil
}

// scanSegments is listSegments without removing anything: left is what a crash
// left.
func scanSegments(o Options) (out, unneeded []uint64, left []string, err error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, nil, nil, err
	}
	for _, name := range names {
		var sequence uint64
		if strings.HasSuffix(name, ".tmp") {
			left = append(left, name)
			continue
		}
		if _, err := fmt.Sscanf(name, "log-%016x.wal", &sequence); err != nil || segmentName(sequence) != name {
			return nil, nil, nil, ashlar.E("open Raft log", ashlar.Corrupt, path.Join(o.Dir, name), errors.New("the Raft log directory contains a file whose name is not a"+
				" valid segment name"))
		}
		if n := len(out); n > 0 && out[n-1]+1 != sequence {
			out, unneeded = nil, append(unneeded, out...)
		}
		out = append(out, sequence)
	}
	return out, unneeded, left, nil
}

// readSegment replays a segment. unsure is what was read of it, if the segment itself does
// not prove that all of that is durable.
func (l *Log) readSegment(sequence uint64, newest bool, r *replay) (seg segment, unsure []byte, err error) {
	b, err := readAll(l.o.FS, path.Join(l.o.Dir, segmentName(sequence)))
	if err != nil {
		return seg, nil, err
	}
	prevEnd, err := decodeSegmentHeader(b, sequence, l.o.Cluster)
	if err != nil {
		return seg, nil, err
	}
	if n := len(l.segments); n > 0 && l.segments[n-1].size != int64(prevEnd) {
		// The previous one was read up to its first broken frame.
		return seg, nil, corrupt("the Raft log is incomplete: the previous segment file ends at offset %d, expected %d", l.segments[n-1].size, prevEnd)
	}
	r.last = 0
	end, durable, err := readFrames(b, sequence, newest, r)
	if err != nil {
		return seg, nil, err
	}
	if durable < end {
		unsure = b[:end]
	}
	return segment{sequence: sequence, last: r.last, size: int64(end)}, unsure, nil
}

func decodeSegmentHeader(b []byte, sequence uint64, cluster ashlar.ClusterID) (prevEnd uint64, err error) {
	if _, err := header.Decode(b, header.Header{Magic: magic, Version: formatVersion, Cluster: cluster}, segmentName(sequence)); err != nil {
		return 0, err
	}
	if len(b) < sector || crc32.Checksum(b[64:80], castagnoli) != binary.LittleEndian.Uint32(b[80:]) {
		return 0, corrupt("segment header is damaged")
	}
	if got := binary.LittleEndian.Uint64(b[64:]); got != sequence {
		return 0, corrupt("the header of the Raft log segment contains sequence number %d, which does not match the file name", got)
	}
	return binary.LittleEndian.Uint64(b[72:]), nil
}

// readFrames replays the frames of a segment and returns where they end, and up to where
// they are known to have been durable. An older segment may also end in a torn frame; the
// caller compares the end with what the next one says.
func readFrames(b []byte, sequence uint64, newest bool, r *replay) (end, durable int, err error) {
	at := sector
	for at < len(b) {
		payload, size, synced, ok := decodeFrame(b[at:], sequence)
		if !ok {
			break
		}
		r.frame = extent{sequence, int64(at), int64(at + size)}
		if err := decodeRecords(payload, r.visitor()); err != nil {
			return 0, 0, err
		}
		if at == sector { // it was durable before the segment got its name
			synced = uint64(at + size)
		}
		durable = max(durable, int(min(synced, uint64(at+size))))
		at = min(at+size, len(b))
	}
	if at == sector {
		return 0, 0, corrupt("the first frame (batch of records) of the Raft log segment is damaged")
	}
	if !newest {
		return at, durable, nil
	}
	for later := at + sector; later < len(b); later += sector {
		if _, _, synced, ok := decodeFrame(b[later:], sequence); ok && synced > uint64(at) {
			return 0, 0, corrupt("the Raft log frame at offset %d is damaged; a crash cannot explain this, because it was synced before the frame at offset %d was written", at, later)
		}
	}
	return at, durable, nil
}

func readAll(fsys vfs.FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	n, err := f.Size()
	if err != nil {
		return nil, err
	}
	if n > segmentMax {
		return nil, corrupt("the Raft log segment is damaged: its size of %d bytes exceeds the limit", n)
	}
	b := make([]byte, n)
	if got, err := f.ReadAt(b, 0); err != nil && !(errors.Is(err, io.EOF) && int64(got) == n) {
		return nil, err
	}
	return b, nil
}

// replay builds State from records.
type replay struct {
	hard    Hard
	mark    *Mark
	pending *Mark
	index   Index
	changes []*raftpb.Entry
	frame   extent // the one being read
	last    uint64 // highest index in this segment
}

func (r *replay) visitor() visitor {
	return visitor{
		entry:   r.entry,
		hard:    func(h Hard) error { r.hard = h; return nil },
		mark:    r.setMark,
		pending: func(m Mark) error { m.Data = append([]byte(nil), m.Data...); r.pending = &m; return nil },
	}
}

func (r *replay) entry(e *raftpb.Entry) error {
	i := e.GetIndex()
	if i == 0 || e.GetTerm() == 0 {
		return corrupt("the Raft log contains an invalid entry with index %d and term %d", i, e.GetTerm())
	}
	r.last = max(r.last, i)
	r.index.add(e, r.frame)
	for n := len(r.changes); n > 0 && r.changes[n-1].GetIndex() >= i; n-- {
		r.changes = r.changes[:n-1]
	}
	if e.GetType() != raftpb.EntryNormal {
		e.Data = slices.Clone(e.Data) // not the whole segment
		r.changes = append(r.changes, e)
	}
	return nil
}

func (r *replay) setMark(m Mark) error {
	m.Data = append([]byte(nil), m.Data...)
	r.mark, r.pending = &m, nil
	if r.index.mark(&m) {
		r.changes = nil
	}
	return nil
}

func (r *replay) finish() (*State, error) {
	st := &State{Hard: r.hard, Pending: r.pending, Index: &r.index}
	if r.mark != nil {
		st.Mark = *r.mark
	}
	st.Last = st.Mark.Index
	if spans := r.index.spans; len(spans) > 0 {
		if first := spans[0].first; first > st.Mark.Index+1 {
			return nil, corrupt("the Raft log is missing entries: it starts at entry %d, but it was compacted only up to entry %d", first, st.Mark.Index)
		}
		st.Last = max(st.Last, spans[len(spans)-1].last)
	}
	st.Changes = slices.DeleteFunc(r.changes, func(e *raftpb.Entry) bool { return e.GetIndex() <= st.Mark.Index })
	return st, nil
}

func (st *State) readEntries(o Options) (err error) {
	if !o.SkipEntries {
		st.Entries, err = st.Index.ReadAll(st.Mark.Index+1, st.Last+1)
	}
	return err
}
