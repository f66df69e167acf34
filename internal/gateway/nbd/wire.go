package nbd

import "encoding/binary"

// All numbers are big-endian.
//
// The beginning (Newstyle negotiation):
//
//	S: NBDMAGIC:64 IHAVEOPT:64 handshake flags:16
//	C: client flags:32
//
// Options, until one begins the transmission:
//
//	C: IHAVEOPT:64 option:32 length:32 data:length
//	S: reply magic:64 option:32 reply type:32 length:32 data:length
const (
	magicInit   uint64 = 0x4e42444d41474943 // "NBDMAGIC"
	magicOption uint64 = 0x49484156454f5054 // "IHAVEOPT"
	magicReply  uint64 = 0x0003e889045565a9

	optionHeader = 16
	replyHeader  = 20
)

// Handshake flags; a client answers with those it knows.
const (
	flagFixedNewstyle = 1 << 0
	flagNoZeroes      = 1 << 1
)

// option is what a client asks for during the handshake (Option types).
type option uint32

const (
	optExportName      option = 1
	optAbort           option = 2
	optList            option = 3
	optStartTLS        option = 5
	optInfo            option = 6
	optGo              option = 7
	optStructuredReply option = 8
	optListMeta        option = 9
	optSetMeta         option = 10
)

// Types of replies to options (Option reply types).
const (
	repAck         uint32 = 1
	repServer      uint32 = 2
	repInfo        uint32 = 3
	repMetaContext uint32 = 4

	repErrUnsup   uint32 = 1<<31 + 1
	repErrPolicy  uint32 = 1<<31 + 2
	repErrInvalid uint32 = 1<<31 + 3
	repErrTLSReqd uint32 = 1<<31 + 5
	repErrUnknown uint32 = 1<<31 + 6
	repErrTooBig  uint32 = 1<<31 + 9
)

// What a client may want to know of an export (NBD_REP_INFO).
const (
	infoExport      uint16 = 0 // size:64 transmission flags:16
	infoName        uint16 = 1
	infoDescription uint16 = 2
	infoBlockSize   uint16 = 3 // least:32 preferred:32 most:32
)

// Transmission flags.
const (
	flagHasFlags     uint16 = 1 << 0
	flagReadOnly     uint16 = 1 << 1
	flagFlush        uint16 = 1 << 2
	flagFUA          uint16 = 1 << 3
	flagTrim         uint16 = 1 << 5
	flagWriteZeroes  uint16 = 1 << 6
	flagDF           uint16 = 1 << 7
	flagCanMultiConn uint16 = 1 << 8
	flagCache        uint16 = 1 << 10
	flagFastZero     uint16 = 1 << 11
)

// A request (Request message), with length bytes of data if it writes:
//
//	C: magic:32 flags:16 type:16 cookie:64 offset:64 length:32
//
// A simple reply, with the data of a read without an error:
//
//	S: magic:32 error:32 cookie:64
//
// A chunk of a structured reply:
//
//	S: magic:32 flags:16 type:16 cookie:64 length:32 payload:length
const (
	magicRequest    uint32 = 0x25609513
	magicSimple     uint32 = 0x67446698
	magicStructured uint32 = 0x668e33ef

	requestHeader = 28
	simpleHeader  = 16
	chunkHeader   = 20
)

// command is the type of a request (Request types).
type command uint16

const (
	cmdRead        command = 0
	cmdWrite       command = 1
	cmdDisconnect  command = 2
	cmdFlush       command = 3
	cmdTrim        command = 4
	cmdCache       command = 5
	cmdWriteZeroes command = 6
	cmdBlockStatus command = 7
)

// Command flags.
const (
	cmdFlagFUA      uint16 = 1 << 0
	cmdFlagNoHole   uint16 = 1 << 1
	cmdFlagDF       uint16 = 1 << 2
	cmdFlagReqOne   uint16 = 1 << 3
	cmdFlagFastZero uint16 = 1 << 4
)

// Structured replies: the one flag, and the types of chunks.
const (
	chunkDone uint16 = 1 << 0

	chunkNone        uint16 = 0
	chunkData        uint16 = 1         // offset:64 data
	chunkBlockStatus uint16 = 5         // context:32 (length:32 status:32)+
	chunkError       uint16 = 1<<15 + 1 // error:32 length:16 message:length
)

// base:allocation, the one metadata context there is, and its status flags.
const (
	allocation   = "base:allocation"
	allocationID = 1

	stateHole uint32 = 1 << 0
	stateZero uint32 = 1 << 1
)

// request is the fixed part of a request.
type request struct {
	flags  uint16
	cmd    command
	cookie uint64
	off    uint64
	n      uint32
}

// parseRequest decodes a request; false is another protocol, or a client that
// lost count.
func parseRequest(b *[requestHeader]byte) (request, bool) {
	return request{
		flags:  binary.BigEndian.Uint16(b[4:]),
		cmd:    command(binary.BigEndian.Uint16(b[6:])),
		cookie: binary.BigEndian.Uint64(b[8:]),
		off:    binary.BigEndian.Uint64(b[16:]),
		n:      binary.BigEndian.Uint32(b[24:]),
	}, binary.BigEndian.Uint32(b[:]) == magicRequest
}

// putSimple writes the header of a simple reply.
func putSimple(b []byte, code errno, cookie uint64) {
	binary.BigEndian.PutUint32(b, magicSimple)
	binary.BigEndian.PutUint32(b[4:], uint32(code))
	binary.BigEndian.PutUint64(b[8:], cookie)
}

// putChunk writes the header of the only chunk of a structured reply.
func putChunk(b []byte, kind uint16, cookie uint64, n int) {
	binary.BigEndian.PutUint32(b, magicStructured)
	binary.BigEndian.PutUint16(b[4:], chunkDone)
	binary.BigEndian.PutUint16(b[6:], kind)
	binary.BigEndian.PutUint64(b[8:], cookie)
	binary.BigEndian.PutUint32(b[16:], uint32(n))
}
