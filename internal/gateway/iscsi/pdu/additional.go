package pdu

import (
	"encoding/binary"
	"errors"
)

// The types of additional headers (RFC 7143 §11.2.2).
const (
	extendedCDB = 1
	readLength  = 2
)

// Additional is what the additional headers of a command say.
type Additional struct {
	CDB        []byte // what follows the first 16 bytes of the CDB
	ReadLength uint32 // of a command that reads and writes
	HasRead    bool
}

var errAdditional = errors.New("the iSCSI PDU has a malformed additional header segment")

// ParseAdditional reads the additional headers of a command:
//
//	0  length of what follows byte 2, 16 bits
//	2  type
//	3  specific to the type, then padding to 4 bytes
func ParseAdditional(b []byte) (a Additional, err error) {
	for len(b) > 0 {
		if len(b) < 4 {
			return a, errAdditional
		}
		n := int(binary.BigEndian.Uint16(b)) + 3
		whole := n + Padding(n)
		if n < 4 || whole > len(b) {
			return a, errAdditional
		}
		switch b[2] {
		case extendedCDB:
			if a.CDB != nil || n == 4 {
				return a, errAdditional
			}
			a.CDB = b[4:n]
		case readLength:
			if a.HasRead || n != 8 {
				return a, errAdditional
			}
			a.HasRead, a.ReadLength = true, binary.BigEndian.Uint32(b[4:])
		default:
			return a, errAdditional
		}
		b = b[whole:]
	}
	return a, nil
}
