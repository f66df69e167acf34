package history

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// Sizes of a record.
const (
	Columns    = 28
	RecordSize = 128 // bytes; a divisor of every sector's size
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record is what is known of one period.
type Record struct {
	Start   int64            // seconds after 1970
	Covered float64          // for how many seconds of it something was measured
	Means   [Columns]float64 // over those
}

// merge adds what was measured at another time of the period.
func (r *Record) merge(o *Record) {
	r.Covered += o.Covered
	for i := range r.Means {
		r.Means[i] += (o.Means[i] - r.Means[i]) * (o.Covered / r.Covered)
	}
}

// Append appends the RecordSize bytes of r.
func (r *Record) Append(b []byte) []byte {
	at := len(b)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.Start))
	b = binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(r.Covered)))
	for _, v := range r.Means {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(v)))
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[at:], castagnoli))
}

// Decode reads a record, and tells whether b is one.
func Decode(b []byte) (r Record, ok bool) {
	const sumAt = RecordSize - 4
	if len(b) != RecordSize || crc32.Checksum(b[:sumAt], castagnoli) != binary.LittleEndian.Uint32(b[sumAt:]) {
		return r, false
	}
	ok = true
	number := func(at int) float64 {
		v := float64(math.Float32frombits(binary.LittleEndian.Uint32(b[at:])))
		ok = ok && v >= 0 && !math.IsInf(v, 1) // false of NaN, too
		return v
	}
	r.Start, r.Covered = int64(binary.LittleEndian.Uint64(b)), number(8)
	for i := range r.Means {
		r.Means[i] = number(12 + 4*i)
	}
	return r, ok && r.Covered > 0
}
