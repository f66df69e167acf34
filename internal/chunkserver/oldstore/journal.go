package oldstore

import (
	"bytes"
	"cmp"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	journalStart    = 512
	frameHeaderSize = 16
	frameAlignment  = 8
)

// journal is the content of the file "groups" or "marks".
type journal struct {
	records [][]byte
	stamp   stamp
	// err says that the file is unusable, or that acknowledged records are missing after those that were read.
	err error
}

// stamp says when a journal was written. It is zero before 0.6.0, which has no mirrors.
type stamp struct {
	disk            wire.UUID
	opened, rewrite uint64
}

// readJournal reads a journal and its mirror. The mirror is nil unless it has records that the journal lacks.
func (d *Disk) readJournal(name string, want header.Header) (first journal, mirror *journal) {
	read := func(name string) journal {
		b, err := d.config.read(name)
		if err != nil {
			return journal{err: err}
		}
		j := decodeJournal(b, want, name)
		if j.stamp != (stamp{}) && j.stamp.disk != d.UUID {
			return journal{err: corrupt(name, "the file belongs to another disk")}
		}
		return j
	}
	first, second := read(name), read(name+mirrorSuffix)
	a, b := first.stamp, second.stamp
	switch {
	case b == stamp{}, foreign(first.err):
	case a == stamp{} && b.opened < d.Opened: // a release without mirrors has opened the disk since
	case cmp.Or(cmp.Compare(b.opened, a.opened), cmp.Compare(b.rewrite, a.rewrite), cmp.Compare(len(second.records), len(first.records))) > 0:
		return first, &second
	}
	return first, nil
}

func decodeStamp(b []byte) (s stamp, ok bool) {
	switch {
	case len(b) < journalStart:
		return s, false
	case checksum.Of(b[64:112]) == le.Uint32(b[112:]):
		return stamp{wire.UUID(b[80:]), le.Uint64(b[96:]), le.Uint64(b[104:])}, true
	}
	return s, isZero(b[80:116])
}

func decodeJournal(b []byte, want header.Header, name string) (j journal) {
	_, err := header.Decode(b, want, name)
	s, ok := decodeStamp(b)
	if err != nil || !ok || checksum.Of(b[64:72]) != le.Uint32(b[72:]) {
		return journal{err: cmp.Or(err, corrupt(name, "the header is truncated, or has a wrong checksum"))}
	}
	// A frame starts only after the previous one is durable, so only the last one can be torn.
	last, missing := uint32(0), false
	eachFrame(b[journalStart:], le.Uint32(b[64:]), func(f frame) {
		if missing = missing || f.number > last+1 || f.afterGap && f.number > last; !missing && f.number == last+1 {
			j.records, last = append(j.records, f.records...), f.number
		}
	})
	if j.stamp = s; missing || last < le.Uint32(b[68:]) {
		j.err = corrupt(name, "records are missing")
	}
	return j
}

// frame is one append to a journal or to the log of a catalog.
type frame struct {
	number  uint32
	records [][]byte
	// afterGap says that there were invalid bytes anywhere before it.
	afterGap bool
}

// eachFrame calls f for all valid frames with a nonce.
func eachFrame(b []byte, nonce uint32, f func(frame)) {
	for gap := false; len(b) >= frameHeaderSize; {
		records, size := decodeFrame(b, nonce)
		if size == 0 {
			gap, size = true, frameAlignment
		} else {
			f(frame{le.Uint32(b[12:]), records, gap})
		}
		b = b[min((size+frameAlignment-1)&^(frameAlignment-1), len(b)):]
	}
}

// decodeFrame decodes the frame at the start of b. Its size is 0 if it is invalid.
func decodeFrame(b []byte, nonce uint32) (records [][]byte, size int) {
	length := uint64(le.Uint32(b))
	if le.Uint32(b[8:]) != nonce || length == 0 || length > uint64(len(b)-frameHeaderSize) {
		return nil, 0
	}
	size = frameHeaderSize + int(length)
	if checksum.Update(checksum.Of(b[:4]), b[8:size]) != le.Uint32(b[4:]) {
		return nil, 0
	}
	for b = b[frameHeaderSize:size]; len(b) > 0; {
		if len(b) < 4 || uint64(le.Uint32(b)) > uint64(len(b)-4) {
			return nil, 0
		}
		end := 4 + int(le.Uint32(b))
		records, b = append(records, b[4:end]), b[end:]
	}
	return records, size
}

// precedes compares the numbers of two frames of a catalog's log, which wrap around.
func precedes(a, b uint32) bool { return int32(b-a) > 0 }

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }
