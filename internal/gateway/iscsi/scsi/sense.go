package scsi

import (
	"context"
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/ashlarfs/ashlar"
)

// senseKey says of what sort a fault is (SPC-4 §4.5.6).
type senseKey uint8

const (
	keyNone           senseKey = 0x0
	keyNotReady       senseKey = 0x2
	keyMediumError    senseKey = 0x3
	keyHardwareError  senseKey = 0x4
	keyIllegalRequest senseKey = 0x5
	keyUnitAttention  senseKey = 0x6
	keyDataProtect    senseKey = 0x7
	keyCopyAborted    senseKey = 0xa
	keyAbortedCommand senseKey = 0xb
	keyMiscompare     senseKey = 0xe
)

// code is an additional sense code and its qualifier (SPC-4 annex F.2).
type code uint16

const (
	codeNone                   code = 0x0000
	codeWriteError             code = 0x0c00
	codeCopyTargetUnreachable  code = 0x0d02
	codeCopyTargetWrongType    code = 0x0d03
	codeReadError              code = 0x1100
	codeListLength             code = 0x1a00
	codeMiscompare             code = 0x1d00
	codeInvalidOpcode          code = 0x2000
	codeOutOfRange             code = 0x2100
	codeInvalidCDB             code = 0x2400
	codeNoSuchUnit             code = 0x2500
	codeInvalidList            code = 0x2600
	codeInvalidRelease         code = 0x2604
	codeTooManyTargets         code = 0x2606
	codeTargetType             code = 0x2607
	codeTooManySegments        code = 0x2608
	codeSegmentType            code = 0x2609
	codeWriteProtected         code = 0x2700
	codeSoftwareProtected      code = 0x2702
	codeAllocationFailed       code = 0x2707
	codeMediumChanged          code = 0x2800
	codePowerOn                code = 0x2900
	codeHardReset              code = 0x2902
	codeUnitReset              code = 0x2903
	codeNexusLoss              code = 0x2907
	codeModeChanged            code = 0x2a01
	codeReservationsPreempted  code = 0x2a03
	codeReservationsReleased   code = 0x2a04
	codeRegistrationsPreempted code = 0x2a05
	codeAccessStateChanged     code = 0x2a06
	codeCapacityChanged        code = 0x2a09
	codeNoMedium               code = 0x3a00
	codeInquiryChanged         code = 0x3f03
	codeLUNsChanged            code = 0x3f0e
	codeInternalFailure        code = 0x4400
	codeNoCommunication        code = 0x0800
	codeGroupsNotSet           code = 0x670a
	codeInvalidMessage         code = 0x4900
	codeDataPhase              code = 0x4b00
	codeRemovalPrevented       code = 0x5302
	codeRegistrationsExhausted code = 0x5504
	codeAccessStateTransition  code = 0x040a
	codeOffline                code = 0x0412
)

// fault is why a command does not end with GOOD: its status and, with CHECK
// CONDITION, what the sense data says. A nil *fault is GOOD.
type fault struct {
	status Status
	key    senseKey
	code   code
	// info is the INFORMATION field, if valid is set.
	info  uint64
	valid bool
	// field is the sense-key specific FIELD POINTER with its flags in the
	// upper byte, if it is not 0 (SPC-4 §4.5.2.4.2).
	field uint32
	// aborted: no status at all, because the task was given up.
	aborted bool
}

// check is a CHECK CONDITION.
func check(k senseKey, c code) *fault { return &fault{status: CheckCondition, key: k, code: c} }

// The faults that say no more than their code.
var (
	faultConflict      = &fault{status: ReservationConflict}
	faultBusy          = &fault{status: Busy}
	faultFull          = &fault{status: TaskSetFull}
	faultAborted       = &fault{aborted: true}
	faultMoved         = &fault{status: Busy} // the device is another gateway's now
	faultOpcode        = check(keyIllegalRequest, codeInvalidOpcode)
	faultNoSuchUnit    = check(keyIllegalRequest, codeNoSuchUnit)
	faultListLength    = check(keyIllegalRequest, codeListLength)
	faultOffline       = check(keyNotReady, codeOffline)
	faultNoMedium      = check(keyNotReady, codeNoMedium)
	faultWriteProtect  = check(keyDataProtect, codeWriteProtected)
	faultSoftProtect   = check(keyDataProtect, codeSoftwareProtected)
	faultDataPhase     = check(keyAbortedCommand, codeDataPhase)
	faultInvalidAttr   = check(keyIllegalRequest, codeInvalidMessage)
	faultRemoval       = check(keyIllegalRequest, codeRemovalPrevented)
	faultRegistrations = check(keyIllegalRequest, codeRegistrationsExhausted)
)

const (
	fieldValid = 0x800000 // SKSV
	fieldCDB   = 0x400000 // C/D: the field is in the CDB, not in the data
	fieldBit   = 0x080000 // BPV: the lowest bits of the first byte name the bit
)

// invalidField refuses a field of the CDB by its byte.
func invalidField(at int) *fault {
	return &fault{status: CheckCondition, key: keyIllegalRequest, code: codeInvalidCDB, field: fieldValid | fieldCDB | uint32(at)}
}

// invalidBit refuses one bit, or the field whose highest bit it is.
func invalidBit(at, bit int) *fault {
	f := invalidField(at)
	f.field |= fieldBit | uint32(bit)<<16
	return f
}

// invalidBits refuses bits of one byte that must be 0, by the highest that is not.
func invalidBits(at int, set byte) *fault { return invalidBit(at, bits.Len8(set)-1) }

// invalidList refuses a field of the parameter list by its byte.
func invalidList(at int) *fault {
	return &fault{status: CheckCondition, key: keyIllegalRequest, code: codeInvalidList, field: fieldValid | uint32(min(at, 0xffff))}
}

// outOfRange names the first LBA that is not there.
func outOfRange(lba uint64) *fault {
	return &fault{status: CheckCondition, key: keyIllegalRequest, code: codeOutOfRange, info: lba, valid: true}
}

// miscompare names the offset of the first byte that differs.
func miscompare(at int) *fault {
	return &fault{status: CheckCondition, key: keyMiscompare, code: codeMiscompare, info: uint64(at), valid: true}
}

// failed says what an error of the device comes to: the one table from kinds
// of error to sense data.
func failed(ctx context.Context, err error, write bool) *fault {
	if err == nil {
		return nil
	}
	switch kind := ashlar.KindOf(err); {
	case errors.Is(err, ErrMoved):
		return faultMoved
	case ctx.Err() != nil || errors.Is(err, context.Canceled) || kind == ashlar.Canceled:
		return faultAborted
	case kind == ashlar.NoSpace || kind == ashlar.Quota:
		return check(keyDataProtect, codeAllocationFailed)
	case kind == ashlar.ReadOnly:
		return faultWriteProtect
	case kind.Retryable() || kind == ashlar.Busy || errors.Is(err, context.DeadlineExceeded):
		return faultBusy
	case kind == ashlar.NoSession || kind == ashlar.Fenced || kind == ashlar.WrongGeneration:
		// Another gateway has the image, or will: initiators try again, and by
		// other paths (SPC-4 §5.16.2.4.6).
		return check(keyNotReady, codeAccessStateTransition)
	case kind == ashlar.Range: // it became smaller a moment ago
		return check(keyIllegalRequest, codeOutOfRange)
	case kind == ashlar.IO || kind == ashlar.Corrupt:
		if write {
			return check(keyMediumError, codeWriteError)
		}
		return check(keyMediumError, codeReadError)
	}
	return check(keyHardwareError, codeInternalFailure)
}

// The sizes of sense data made here.
const (
	senseFixed      = 18
	senseDescriptor = 8 + 12 + 8
)

// appendSense encodes sense data.
//
//	fixed (SPC-4 §4.5.3)                     descriptor (SPC-4 §4.5.2)
//	 0  VALID | 70h                           0  72h
//	 2  SENSE KEY                             1  SENSE KEY
//	 3  INFORMATION (4)                       2  ADDITIONAL SENSE CODE, QUALIFIER
//	 7  ADDITIONAL SENSE LENGTH = 10          7  ADDITIONAL SENSE LENGTH
//	12  ADDITIONAL SENSE CODE, QUALIFIER      8  descriptors: information (00h, 12 bytes),
//	15  SENSE KEY SPECIFIC (3)                   sense key specific (02h, 8 bytes)
func (f *fault) appendSense(b []byte, descriptor bool) []byte {
	be := binary.BigEndian
	if !descriptor {
		var s [senseFixed]byte
		s[0], s[2], s[7] = 0x70, byte(f.key), senseFixed-8
		if f.valid && f.info <= 0xffffffff {
			s[0] |= 0x80
			be.PutUint32(s[3:], uint32(f.info))
		}
		be.PutUint16(s[12:], uint16(f.code))
		s[15], s[16], s[17] = byte(f.field>>16), byte(f.field>>8), byte(f.field)
		return append(b, s[:]...)
	}
	at := len(b)
	b = append(b, 0x72, byte(f.key), byte(f.code>>8), byte(f.code), 0, 0, 0, 0)
	if f.valid {
		b = be.AppendUint64(append(b, 0x00, 0x0a, 0x80, 0), f.info)
	}
	if f.field != 0 {
		b = append(b, 0x02, 0x06, 0, 0, byte(f.field>>16), byte(f.field>>8), byte(f.field), 0)
	}
	b[at+7] = byte(len(b) - at - 8)
	return b
}
