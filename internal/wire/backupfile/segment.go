package backupfile

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SegmentMagic begins every segment of the log archive. docs/internals/format/log-archive.md specifies the format.
var SegmentMagic = header.Magic([]byte("ASHLMLOG"))

const (
	// SegmentSuffix ends the name of a segment.
	SegmentSuffix = ".ashlar-log"
	// SegmentMax bounds the size of a segment, in bytes.
	SegmentMax = 8 << 20

	segmentVersion = 1
	batchHead      = 8 // length and checksum
)

// segment describes one file of the archive.
type segment struct {
	wire.LogRange
	open bool // entries are still appended, so the name lacks the last index
	size uint64
}

func (s *segment) name() string {
	last := s.Last
	if s.open {
		last = 0
	}
	return fmt.Sprintf("%08x-%016x-%016x%s", uint32(s.History), s.First, last, SegmentSuffix)
}

func parseSegmentName(name string) (s segment, ok bool) {
	_, err := fmt.Sscanf(name, "%8x-%16x-%16x", &s.History, &s.First, &s.Last)
	s.open = s.Last == 0
	return s, err == nil && s.First > 0 && s.name() == name
}

func segmentHeader(cluster ashlar.ClusterID) header.Header {
	return header.Header{Magic: SegmentMagic, Version: segmentVersion, Cluster: cluster}
}

func encodeBatch(b *wire.LogBatch) []byte {
	c := wire.Encoder(make([]byte, batchHead))
	b.Fields(c)
	frame := c.Bytes()
	binary.LittleEndian.PutUint32(frame, uint32(len(frame)-batchHead))
	binary.LittleEndian.PutUint32(frame[4:], checksum.Of(frame[batchHead:]))
	return frame
}

// DecodeSegment returns the entries of a segment up to the first frame that is invalid or out of
// sequence, and the offset of that frame. The entries point into file. A zero cluster matches any.
func DecodeSegment(file []byte, cluster ashlar.ClusterID, name string) (all wire.LogBatch, end int, err error) {
	if _, err := header.Decode(file, segmentHeader(cluster), name); err != nil {
		return all, 0, err
	}
	for end = header.Size; len(file)-end >= batchHead; {
		n, payload := binary.LittleEndian.Uint32(file[end:]), file[end+batchHead:]
		if uint64(n) > uint64(len(payload)) || checksum.Of(payload[:n]) != binary.LittleEndian.Uint32(file[end+4:]) {
			break
		}
		var b wire.LogBatch
		c := wire.Decoder(payload[:n])
		if b.Fields(c); c.Finish() != nil || b.First == 0 || b.Next() <= b.First || all.First != 0 && b.First != all.Next() {
			break
		}
		all.First, all.Time, all.Entries = cmp.Or(all.First, b.First), cmp.Or(b.Time, all.Time), append(all.Entries, b.Entries...)
		end += batchHead + int(n)
	}
	return all, end, nil
}

// VerifySegment returns the range of a segment. It fails if entries are missing that the name promises.
func VerifySegment(file []byte, name string) (wire.LogRange, error) {
	s, named := parseSegmentName(path.Base(name))
	all, end, err := DecodeSegment(file, ashlar.ClusterID{}, name)
	if err == nil && named && !s.open && (all.First != s.First || all.Next() <= s.Last) {
		err = ashlar.E("read", ashlar.Corrupt, name, fmt.Errorf("the frame at byte %d is damaged", end))
	}
	return wire.LogRange{History: s.History, First: all.First, Last: max(all.Next(), 1) - 1}, err
}
