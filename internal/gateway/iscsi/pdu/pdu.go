// Package pdu is what iSCSI puts on the wire (RFC 7143 §11): headers, their
// fields and digests, and the keys of text. It decides nothing.
//
//	basic header   additional headers   header    data, padded    data
//	48 bytes       0 to 1020 bytes      digest    to 4 bytes      digest
//	|--------------|--------------------|---------|---------------|---------|
package pdu

import "encoding/binary"

// Opcode says what a PDU is (RFC 7143 §11.2.1.2).
type Opcode uint8

// The opcodes of an initiator.
const (
	NopOut        Opcode = 0x00
	Command       Opcode = 0x01
	TaskRequest   Opcode = 0x02
	LoginRequest  Opcode = 0x03
	TextRequest   Opcode = 0x04
	DataOut       Opcode = 0x05
	LogoutRequest Opcode = 0x06
	SNACK         Opcode = 0x10
)

// The opcodes of a target.
const (
	NopIn          Opcode = 0x20
	Response       Opcode = 0x21
	TaskResponse   Opcode = 0x22
	LoginResponse  Opcode = 0x23
	TextResponse   Opcode = 0x24
	DataIn         Opcode = 0x25
	LogoutResponse Opcode = 0x26
	R2T            Opcode = 0x31
	Async          Opcode = 0x32
	Reject         Opcode = 0x3f
)

// HeaderSize is the size of the basic header.
const HeaderSize = 48

// Header is the basic header segment (RFC 7143 §11.2.1). All have
//
//	0  1 bit 0, 1 bit immediate, 6 bits opcode
//	1  final, and flags by opcode
//	4  words of additional headers        5  bytes of data, 24 bits
//	8  LUN, or by opcode                 16  initiator task tag
//
// and from 20 on 32-bit fields by opcode:
//
//	    20            24      28         32        36         40          44
//	01  length        CmdSN   ExpStatSN  CDB ...
//	05  target tag    -       ExpStatSN  -         DataSN     offset      -
//	02  referenced    CmdSN   ExpStatSN  RefCmdSN  ExpDataSN  -           -
//	10  target tag    -       ExpStatSN  -         -          BegRun      RunLength
//	00, 03, 04, 06    CmdSN   ExpStatSN
//	21  SNACK tag     StatSN  ExpCmdSN   MaxCmdSN  ExpDataSN  -           residual
//	25  target tag    StatSN  ExpCmdSN   MaxCmdSN  DataSN     offset      residual
//	31  target tag    StatSN  ExpCmdSN   MaxCmdSN  R2TSN      offset      length
//	20, 22 to 26, 32  StatSN  ExpCmdSN   MaxCmdSN
type Header [HeaderSize]byte

// Field is the place of a 32-bit field in a header.
type Field int

// The fields, by the names of the standard.
const (
	TaskTag           Field = 16
	TransferTag       Field = 20
	ExpectedLength    Field = 20
	ReferencedTaskTag Field = 20
	SnackTag          Field = 20
	CmdSN             Field = 24
	StatSN            Field = 24
	ExpStatSN         Field = 28
	ExpCmdSN          Field = 28
	MaxCmdSN          Field = 32
	RefCmdSN          Field = 32
	DataSN            Field = 36
	ExpDataSN         Field = 36
	R2TSN             Field = 36
	BufferOffset      Field = 40
	BegRun            Field = 40
	DesiredLength     Field = 44
	Residual          Field = 44
	RunLength         Field = 44
)

// NoTag is the tag of what belongs to no task, or asks for no answer.
const NoTag = 0xffffffff

// Flags of byte 1 other than Final, by opcode.
const (
	Final     = 0x80 // all
	Read      = 0x40 // Command
	Write     = 0x20 // Command
	Ack       = 0x40 // DataIn: the initiator is to acknowledge
	Continue  = 0x40 // login and text: more of this text follows
	Transit   = 0x80 // login: go on to the next stage
	Overflow  = 0x04 // Response, DataIn: the command had more to transfer
	Underflow = 0x02 // Response, DataIn: the command had less to transfer
	HasStatus = 0x01 // DataIn
)

// Immediate is the flag in byte 0 of a request that takes no place in the order
// of commands.
const Immediate = 0x40

// Get returns a field.
func (h *Header) Get(f Field) uint32 { return binary.BigEndian.Uint32(h[f:]) }

// Set sets a field.
func (h *Header) Set(f Field, v uint32) { binary.BigEndian.PutUint32(h[f:], v) }

// Opcode returns what the PDU is.
func (h *Header) Opcode() Opcode { return Opcode(h[0] & 0x3f) }

// IsImmediate tells whether a request takes no place in the order of commands.
func (h *Header) IsImmediate() bool { return h[0]&Immediate != 0 }

// IsFinal tells whether nothing follows that belongs to this PDU.
func (h *Header) IsFinal() bool { return h[1]&Final != 0 }

// AdditionalLen returns how many bytes of additional headers follow.
func (h *Header) AdditionalLen() int { return int(h[4]) * 4 }

// DataLen returns how many bytes of data the PDU has, without padding.
func (h *Header) DataLen() int { return int(h[5])<<16 | int(h[6])<<8 | int(h[7]) }

// SetDataLen sets how many bytes of data the PDU has.
func (h *Header) SetDataLen(n int) { h[5], h[6], h[7] = byte(n>>16), byte(n>>8), byte(n) }

// LUN returns the logical unit number.
func (h *Header) LUN() (l [8]byte) { copy(l[:], h[8:16]); return l }

// SetLUN sets the logical unit number.
func (h *Header) SetLUN(l [8]byte) { copy(h[8:16], l[:]) }

// Padding returns how many bytes make n a multiple of four.
func Padding(n int) int { return -n & 3 }

// Before tells whether a comes before b in serial arithmetic (RFC 1982), which
// all sequence numbers follow.
func Before(a, b uint32) bool { return int32(a-b) < 0 }
