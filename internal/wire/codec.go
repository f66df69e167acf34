package wire

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/ashlarfs/ashlar"
)

// Codec walks the fields of a message, writing them or reading them: a
// message has one Fields method, so that the two can not disagree. Integers
// are little-endian and of fixed width; byte strings, strings and lists carry
// a length or count before them. The first error sticks; after it a reading
// codec leaves fields alone.
//
// A reading codec never allocates more than the input justifies: every
// element of a list takes at least one byte of it.
type Codec struct {
	b       []byte
	reading bool
	err     error
}

// Encoder returns a codec that appends to b.
func Encoder(b []byte) *Codec { return &Codec{b: b} }

// Decoder returns a codec that reads b. Decoded byte strings are copies.
func Decoder(b []byte) *Codec { return &Codec{b: b, reading: true} }

// Reading tells whether fields are being read rather than written.
func (c *Codec) Reading() bool { return c.reading }

// Bytes returns what was written, or what is left to read.
func (c *Codec) Bytes() []byte { return c.b }

// Err returns the first error.
func (c *Codec) Err() error { return c.err }

// Fail records an error found by a message's own checks.
func (c *Codec) Fail(format string, args ...any) {
	if c.err == nil {
		c.err = ashlar.E("decode", ashlar.Corrupt, "", fmt.Errorf(format, args...))
	}
}

// More reports whether a decoder has input left.
func (c *Codec) More() bool { return c.reading && len(c.b) > 0 }

// Finish returns the first error, or one if input is left over.
func (c *Codec) Finish() error {
	if c.err == nil && c.reading && len(c.b) != 0 {
		c.Fail("the encoded message has %d unexpected bytes after its last field", len(c.b))
	}
	return c.err
}

func (c *Codec) take(n int) []byte {
	if c.err != nil {
		return nil
	}
	if len(c.b) < n {
		c.Fail("the encoded message is truncated: expected %d bytes, found %d", n, len(c.b))
		return nil
	}
	b := c.b[:n]
	c.b = c.b[n:]
	return b
}

// U8 codes one byte.
func U8[T ~uint8](c *Codec, v *T) {
	if !c.reading {
		c.b = append(c.b, byte(*v))
	} else if b := c.take(1); b != nil {
		*v = T(b[0])
	}
}

// U16 codes two bytes.
func U16[T ~uint16](c *Codec, v *T) {
	if !c.reading {
		c.b = binary.LittleEndian.AppendUint16(c.b, uint16(*v))
	} else if b := c.take(2); b != nil {
		*v = T(binary.LittleEndian.Uint16(b))
	}
}

// U32 codes four bytes.
func U32[T ~uint32](c *Codec, v *T) {
	if !c.reading {
		c.b = binary.LittleEndian.AppendUint32(c.b, uint32(*v))
	} else if b := c.take(4); b != nil {
		*v = T(binary.LittleEndian.Uint32(b))
	}
}

// U64 codes eight bytes.
func U64[T ~uint64](c *Codec, v *T) {
	if !c.reading {
		c.b = binary.LittleEndian.AppendUint64(c.b, uint64(*v))
	} else if b := c.take(8); b != nil {
		*v = T(binary.LittleEndian.Uint64(b))
	}
}

// I64 codes a signed eight bytes.
func I64[T ~int64](c *Codec, v *T) {
	u := uint64(*v)
	U64(c, &u)
	if c.reading {
		*v = T(u)
	}
}

// Bool codes one byte, 0 or 1.
func Bool(c *Codec, v *bool) {
	var u uint8
	if *v {
		u = 1
	}
	U8(c, &u)
	if c.reading {
		if u > 1 {
			c.Fail("the encoded message has the invalid boolean value %d", u)
		}
		*v = u == 1
	}
}

// Blob codes a byte string of at most limit bytes, with a 4-byte length.
func Blob(c *Codec, v *[]byte, limit int) {
	n := uint32(len(*v))
	U32(c, &n)
	if !c.reading {
		if len(*v) > limit {
			c.Fail("a byte string of %d bytes exceeds the limit of %d", len(*v), limit)
		}
		c.b = append(c.b, *v...)
		return
	}
	if int64(n) > int64(limit) {
		c.Fail("a byte string of %d bytes exceeds the limit of %d", n, limit)
		return
	}
	if b := c.take(int(n)); b != nil {
		if n == 0 {
			*v = nil
			return
		}
		*v = append([]byte(nil), b...)
	}
}

// Text codes a string of at most limit bytes, with a 4-byte length.
func Text(c *Codec, v *string, limit int) {
	n := uint32(len(*v))
	U32(c, &n)
	if !c.reading {
		if len(*v) > limit {
			c.Fail("a string of %d bytes exceeds the limit of %d", len(*v), limit)
		}
		c.b = append(c.b, *v...)
		return
	}
	if int64(n) > int64(limit) {
		c.Fail("a string of %d bytes exceeds the limit of %d", n, limit)
		return
	}
	if b := c.take(int(n)); b != nil {
		*v = string(b)
	}
}

// Fixed codes a byte array of fixed size.
func Fixed(c *Codec, v []byte) {
	if !c.reading {
		c.b = append(c.b, v...)
	} else if b := c.take(len(v)); b != nil {
		copy(v, b)
	}
}

// List codes a list of at most limit elements, with a 4-byte count.
func List[T any](c *Codec, v *[]T, limit int, elem func(c *Codec, e *T)) {
	n := uint32(len(*v))
	U32(c, &n)
	if int64(n) > int64(limit) {
		c.Fail("a list of %d elements exceeds the limit of %d", n, limit)
		return
	}
	if !c.reading {
		for i := range *v {
			elem(c, &(*v)[i])
		}
		return
	}
	if int(n) > len(c.b) {
		c.Fail("a list of %d elements cannot fit in the remaining %d bytes", n, len(c.b))
		return
	}
	if n == 0 {
		*v = nil
		return
	}
	out := make([]T, 0, min(int(n), 1024))
	for i := uint32(0); i < n && c.err == nil; i++ {
		var zero T
		out = append(out, zero)
		elem(c, &out[i]) // in place: an element of its own would be allocated
	}
	if c.err == nil {
		*v = out
	}
}

// U32s codes a list of 32-bit integers.
func U32s[T ~uint32](c *Codec, v *[]T, limit int) { List(c, v, limit, U32[T]) }

// U64s codes a list of 64-bit integers.
func U64s[T ~uint64](c *Codec, v *[]T, limit int) { List(c, v, limit, U64[T]) }

// Structs codes a list whose elements have a Fields method.
func Structs[T any, P interface {
	*T
	Fields(*Codec)
}](c *Codec, v *[]T, limit int) {
	List(c, v, limit, func(c *Codec, e *T) { P(e).Fields(c) })
}

// extension is the state of a codec around an extensible struct.
type extension struct {
	start int    // when writing, the offset of the struct's first field
	rest  []byte // when reading, the input after the struct
}

// beginExtensible codes the 4-byte length of an extensible struct, and limits the input to the struct.
func (c *Codec) beginExtensible() extension {
	var n uint32
	if U32(c, &n); !c.reading {
		return extension{start: len(c.b)}
	}
	fields := c.take(int(min(n, math.MaxInt32)))
	rest := c.b
	c.b = fields
	return extension{rest: rest}
}

// atEnd reports whether the sender has omitted the remaining fields of an extensible struct.
func (c *Codec) atEnd() bool { return c.reading && len(c.b) == 0 }

// endExtensible skips the unknown fields of an extensible struct, or writes its length.
func (c *Codec) endExtensible(e extension) {
	if c.reading {
		c.b = e.rest
		return
	}
	binary.LittleEndian.PutUint32(c.b[e.start-4:], uint32(len(c.b)-e.start))
}
