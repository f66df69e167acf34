// Package xdr reads and writes the External Data Representation (RFC 4506), in which
// remote procedure calls of NFS are written: numbers of 4 or 8 bytes, the highest first, and
// bytes padded to a multiple of 4. It allocates nothing: what is read lies in the message.
package xdr

import (
	"encoding/binary"
	"errors"
)

// ErrMalformed says that a message ends too early, or has a value that can not be.
var ErrMalformed = errors.New("malformed XDR: the RPC message is truncated or contains an invalid value")

// unit is what everything is a multiple of, in bytes.
const unit = 4

// Reader reads a message. After the first error all that it returns is zero.
type Reader struct {
	b   []byte
	err error
}

// NewReader returns a Reader of b, which it does not change.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Fail notes that a value can not be.
func (r *Reader) Fail() {
	if r.err == nil {
		r.b, r.err = nil, ErrMalformed
	}
}

// Left returns what was not read yet.
func (r *Reader) Left() []byte { return r.b }

// Fixed reads n bytes, which stay part of the message.
func (r *Reader) Fixed(n int) []byte {
	padded := (n + unit - 1) / unit * unit
	if n < 0 || padded > len(r.b) {
		r.Fail()
		return nil
	}
	out := r.b[:n:n]
	r.b = r.b[padded:]
	return out
}

// Uint32 reads a number.
func (r *Reader) Uint32() uint32 {
	if len(r.b) < 4 {
		r.Fail()
		return 0
	}
	v := binary.BigEndian.Uint32(r.b)
	r.b = r.b[4:]
	return v
}

// Uint64 reads a number.
func (r *Reader) Uint64() uint64 {
	if len(r.b) < 8 {
		r.Fail()
		return 0
	}
	v := binary.BigEndian.Uint64(r.b)
	r.b = r.b[8:]
	return v
}

// Bool reads a truth value.
func (r *Reader) Bool() bool {
	v := r.Uint32()
	if v > 1 {
		r.Fail()
	}
	return v == 1
}

// Opaque reads at most so many bytes, which stay part of the message.
func (r *Reader) Opaque(most int) []byte {
	n := r.Uint32()
	if uint64(n) > uint64(most) {
		r.Fail()
		return nil
	}
	return r.Fixed(int(n))
}

// Count reads how many things follow, of at least size bytes each.
func (r *Reader) Count(size int) int {
	n := r.Uint32()
	if uint64(n)*uint64(size) > uint64(len(r.b)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Writer writes a message. The zero value is an empty one.
type Writer struct{ b []byte }

// NewWriter returns a Writer that appends to b.
func NewWriter(b []byte) Writer { return Writer{b: b} }

// Bytes returns what was written.
func (w *Writer) Bytes() []byte { return w.b }

// Len returns how much was written, in bytes.
func (w *Writer) Len() int { return len(w.b) }

// Truncate takes back what was written after n bytes.
func (w *Writer) Truncate(n int) { w.b = w.b[:n] }

// Uint32 writes a number.
func (w *Writer) Uint32(v uint32) { w.b = binary.BigEndian.AppendUint32(w.b, v) }

// Uint64 writes a number.
func (w *Writer) Uint64(v uint64) { w.b = binary.BigEndian.AppendUint64(w.b, v) }

// Bool writes a truth value.
func (w *Writer) Bool(v bool) {
	if v {
		w.Uint32(1)
		return
	}
	w.Uint32(0)
}

// SetUint32 writes a number over one that was written at an offset.
func (w *Writer) SetUint32(at int, v uint32) { binary.BigEndian.PutUint32(w.b[at:], v) }

// Fixed writes bytes whose number the reader knows.
func (w *Writer) Fixed(p []byte) {
	w.b = append(w.b, p...)
	w.pad(len(p))
}

// Opaque writes bytes with their number.
func (w *Writer) Opaque(p []byte) {
	w.Uint32(uint32(len(p)))
	w.Fixed(p)
}

// Text is Opaque for a string.
func (w *Writer) Text(s string) {
	w.Uint32(uint32(len(s)))
	w.b = append(w.b, s...)
	w.pad(len(s))
}

// Raw writes what is written as it is to be already.
func (w *Writer) Raw(p []byte) { w.b = append(w.b, p...) }

func (w *Writer) pad(n int) {
	for ; n%unit != 0; n++ {
		w.b = append(w.b, 0)
	}
}

// Fill writes up to n bytes, with their count. fill gets a buffer of n bytes, and returns how many it has filled.
func (w *Writer) Fill(n int, fill func(p []byte) (int, error)) error {
	at := len(w.b)
	if need := at + 4 + n + unit; need > cap(w.b) {
		w.b = append(make([]byte, 0, need), w.b...)
	}
	got, err := fill(w.b[at+4 : at+4+n])
	if err != nil {
		return err
	}
	w.Uint32(uint32(got))
	w.b = w.b[:at+4+got]
	w.pad(got)
	return nil
}
