// Package coding encodes the fields of the chunk store's records and rows. Most integers are
// varints, because the size of the index depends on them.
package coding

import (
	"encoding/binary"
	"errors"
)

// ErrMalformed is the error of a Reader whose input is truncated, too long or out of range.
var ErrMalformed = errors.New("malformed record")

// AppendUints appends unsigned varints.
func AppendUints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// AppendFixed appends eight bytes in little-endian order. It suits hashes and random numbers.
func AppendFixed(b []byte, v uint64) []byte { return binary.LittleEndian.AppendUint64(b, v) }

// AppendBytes appends a length and the bytes.
func AppendBytes[T string | []byte](b []byte, p T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(p))), p...)
}

// Flag returns 1 for true and 0 for false.
func Flag(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// Reader decodes fields. After an error all its methods return zero values.
type Reader struct {
	rest   []byte
	failed bool
}

// NewReader returns a reader of b.
func NewReader(b []byte) *Reader { return &Reader{rest: b} }

// Require fails the reader unless a decoded value is valid.
func (r *Reader) Require(valid bool) {
	if !valid {
		r.rest, r.failed = nil, true
	}
}

// Uint reads an unsigned varint.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if r.Require(n > 0); r.failed {
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// UintUpTo reads an unsigned varint that must not exceed a limit.
func (r *Reader) UintUpTo(limit uint64) uint64 {
	v := r.Uint()
	if r.Require(v <= limit); r.failed {
		return 0
	}
	return v
}

// Flag reads a varint that is 0 or 1.
func (r *Reader) Flag() bool { return r.UintUpTo(1) == 1 }

// Count reads the length of a list whose elements take at least one byte each.
func (r *Reader) Count() int { return int(r.UintUpTo(uint64(len(r.rest)))) }

// Fixed reads what AppendFixed wrote.
func (r *Reader) Fixed() uint64 {
	if b := r.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// Bytes reads what AppendBytes wrote. The result is a part of the input.
func (r *Reader) Bytes() []byte { return r.Take(r.Count()) }

// Take returns the next n bytes of the input, or nil if n is 0.
func (r *Reader) Take(n int) []byte {
	if r.Require(n <= len(r.rest)); r.failed || n == 0 {
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.rest) }

// Finish returns ErrMalformed unless the whole input was read without an error.
func (r *Reader) Finish() error {
	if r.failed || len(r.rest) > 0 {
		return ErrMalformed
	}
	return nil
}
