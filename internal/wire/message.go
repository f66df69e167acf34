// Package wire declares the messages of Ashlar's own protocol, and encodes them. The records of the
// masters' store use the same encoding. The package only checks bounds: the meaning of a message is
// documented at its type and in docs/internals/protocol. The names of the files begin with the service
// that receives their messages.
//
// # Declaring a message
//
// A message is a struct with a directive that gives its kind:
//
//	//wire:message 2000 change
//	type RenameThing struct {
//		ID    uint64
//		Names []string `wire:"16,ashlar.NameMax"`
//		Force bool     `wire:"optional"`
//	}
//
// The word "change" marks the body of an [Operation] that changes the metadata. Run
// `go generate ./internal/wire` to write the methods of [Message], and `go test ./internal/wire -update`
// to record the encoding.
//
// Fields are encoded in the order of their declaration. The tag of a string or slice is its maximum
// length, followed by that of its elements. The tag "-" omits a field. The structs in a message get
// their Fields method too. The directive //wire:struct generates it for a struct that no message contains.
//
// If an encoding needs a condition or a check, write the Fields method by hand. For a type T of another
// package, write a function codeT or CodeT.
//
// # Extending a message
//
// Give a new message the next free kind from 2000 on. These messages are extensible, and so is a struct
// with the directive //wire:extensible. Their encoding begins with its length, so a later release can
// append fields whose tags begin with "optional". A receiver skips the fields that it does not know, and
// leaves those that it does not get at zero. A field that must not be ignored needs a [Capability].
//
// When you delete such a message, reserve its number with a constant of type [Kind].
//
// The messages below 2000 have a fixed layout. Do not use extensible types in stored records, because
// a node that rewrites a record would drop its unknown fields.
//
// # Frames
//
// Both directions of a connection carry frames, all integers little-endian:
//
//	 0        4          8     10      12           20            24
//	+--------+----------+-----+-------+------------+-------------+------+---------+
//	| body   | payload  | kind| flags | request id | deadline_ms | body | payload |
//	| u32    | u32      | u16 | u16   | u64        | u32         |      |         |
//	+--------+----------+-----+-------+------------+-------------+------+---------+
//
// body and payload are lengths in bytes, at most BodyMax and PayloadMax. The
// payload is bulk data that is neither parsed nor copied. A response carries
// the id of its request and FlagResponse; one that carries FlagError has an
// ErrorMessage as its body. deadline_ms is how long the caller will wait, 0
// for no limit; a server drops work whose deadline has passed. Requests may
// be answered in any order.
package wire

//go:generate go run ./wiregen

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Protocol versions this binary speaks; the handshake settles on the highest
// that both sides have.
const (
	VersionMin = 1
	VersionMax = 1
)

// Sizes of frames, in bytes.
const (
	HeaderSize = 24
	BodyMax    = 4 << 20
	PayloadMax = ashlar.IOMax
)

// Flags of a frame.
const (
	FlagResponse = 1 << 0
	FlagError    = 1 << 1
)

// Kind numbers a message. Kinds are part of the protocol and never reused.
type Kind uint16

// Message is anything that travels in a frame or in a record.
type Message interface {
	Kind() Kind
	Fields(c *Codec)
}

// Payloader is a Message with bulk data after its body. Payload returns what
// to send. PayloadBuffer returns the buffer to receive n bytes into; it is
// called after the body was decoded and may return nil to refuse.
type Payloader interface {
	Message
	Payload() []byte
	PayloadBuffer(n int) []byte
}

// Encode appends the body of m to b.
func Encode(b []byte, m Message) ([]byte, error) {
	c := Codec{b: b}
	m.Fields(&c)
	codeGrants(&c, m)
	return c.b, c.err
}

// Decode reads a body into m; all of b must be used.
func Decode(b []byte, m Message) error {
	c := Codec{b: b, reading: true}
	m.Fields(&c)
	codeGrants(&c, m)
	return c.Finish()
}

// description is a row of the generated table of messages.
type description struct {
	new    func() Message
	change bool
}

// New returns an empty message of a kind, or nil if the kind is unknown.
func New(k Kind) Message {
	if d, ok := messages[k]; ok {
		return d.new()
	}
	return nil
}

// Kinds returns the kinds of all messages in ascending order.
func Kinds() []Kind { return slices.Sorted(maps.Keys(messages)) }

// UnknownKind returns the error for a message that this release does not know.
func UnknownKind(k Kind) error {
	return ashlar.E("decode", ashlar.Version, "", fmt.Errorf("the receiver does not know message kind %d; upgrade it to the release of the sender", k))
}

// Any codes a message of any kind: its kind, then its fields.
func Any(c *Codec, m *Message) {
	var k Kind
	if !c.reading {
		if *m == nil {
			c.Fail("a message that must contain another message is empty")
			return
		}
		k = (*m).Kind()
	}
	U16(c, &k)
	if c.reading {
		if c.err != nil {
			return
		}
		if k == new(Operation).Kind() { // it holds an Any itself: no recursion
			c.Fail("an operation cannot be embedded in another message")
			return
		}
		if *m = New(k); *m == nil {
			c.err = UnknownKind(k)
			return
		}
	}
	(*m).Fields(c)
}

// ErrorMessage is the body of a response with FlagError.
//
//wire:message 1
type ErrorMessage struct {
	What    ashlar.Kind
	Op      string `wire:"textMax"`
	Subject string `wire:"textMax+ashlar.PathMax"`
	Detail  string `wire:"4*textMax"`
	// Leader is, for ashlar.NotLeader, the address of the leader if known.
	Leader string `wire:"textMax"`
}

// textMax bounds the strings of an ErrorMessage and free text elsewhere.
const textMax = 4096

// Changes reports whether the body of an operation changes the metadata, and therefore needs a sequence
// number. Opening and releasing a file change only the leader's memory, so they can be repeated.
func Changes(m Message) bool {
	if open, ok := m.(*Open); ok {
		return open.Truncate
	}
	return m != nil && messages[m.Kind()].change
}
