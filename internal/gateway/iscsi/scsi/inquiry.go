package scsi

import (
	"cmp"
	"encoding/binary"
	"fmt"
)

// Peripheral qualifier and device type (SPC-4 §6.6.2).
const (
	typeDisk       = 0x00
	typeController = 0x0c
	typeNowhere    = 0x7f // no device can be at this LUN
)

// Version descriptors (SPC-4 §6.6.2, table 182): SAM-5, SPC-4, SBC-3, iSCSI.
var standards = [...]uint16{0x00a0, 0x0460, 0x04c0, 0x0960}

func (u *Unit) deviceType() byte {
	if u.controller {
		return typeController
	}
	return typeDisk
}

// hex60 writes an ID as it is in the NAA designator.
func hex60(id uint64) string { return fmt.Sprintf("%015x", id&(1<<60-1)) }

// padded appends s in n characters.
func padded(b []byte, s string, n int) []byte {
	for i := range n {
		if i < len(s) && s[i] >= ' ' && s[i] < 0x7f {
			b = append(b, s[i])
		} else {
			b = append(b, ' ')
		}
	}
	return b
}

// inquiry is INQUIRY (SPC-4 §6.6).
//
//	0  PERIPHERAL QUALIFIER | DEVICE TYPE    5  TPGS (2 bits), 3PC
//	1  RMB                                   6  MULTIP
//	2  VERSION = 6                           7  CMDQUE
//	3  HISUP, RESPONSE DATA FORMAT = 2       8  vendor (8) | product (16) | revision (4)
//	4  ADDITIONAL LENGTH                    58  version descriptors (2 each)
func (t *Task) inquiry() *fault {
	cdb := t.cmd.CDB
	allocated := uint32(t.field16(3))
	if cdb[1]&0x01 != 0 {
		page := t.vital(cdb[2])
		if page == nil {
			return invalidField(2)
		}
		return t.reply(page, allocated)
	}
	switch {
	case cdb[1] != 0:
		return invalidBits(1, cdb[1])
	case cdb[2] != 0:
		return invalidField(2)
	}
	u := t.unit
	b := make([]byte, 0, 96)
	b = append(b, u.deviceType(), 0, 6, 0x12, 96-5, 0x10, 0x10, 0x02)
	if u.cfg().Removable {
		b[1] = 0x80
	}
	if !u.controller {
		b[5] |= 0x08 // 3PC
	}
	if u.cfg().Activate != nil {
		b[5] |= 0x20 // TPGS: explicit, too
	}
	b = padded(padded(padded(b, u.cfg().Vendor, 8), u.cfg().Product, 16), u.cfg().Revision, 4)
	b = b[:96]
	for i, s := range standards {
		binary.BigEndian.PutUint16(b[58+2*i:], s)
	}
	return t.reply(b, allocated)
}

// inquireNowhere is INQUIRY of a LUN that is not there.
func (t *Task) inquireNowhere() *fault {
	b := make([]byte, 36)
	b[0], b[2], b[3], b[4] = typeNowhere, 6, 0x12, 31
	if t.cmd.CDB[1]&0x01 != 0 {
		if t.cmd.CDB[2] != 0 {
			return invalidField(2)
		}
		b = []byte{typeNowhere, 0, 0, 1, 0}
	}
	return t.reply(b, uint32(t.field16(3)))
}

// vitals are the vital product data pages, in order.
var vitals = []struct {
	page byte
	disk bool // only disks have it
	make func(*Task, []byte) []byte
}{
	{0x00, false, nil},
	{0x80, false, func(t *Task, b []byte) []byte { return append(b, t.unit.cfg().Serial...) }},
	{0x83, false, (*Task).identification},
	{0x85, false, func(_ *Task, b []byte) []byte { return b }}, // no management address
	{0x86, false, (*Task).extended},
	{0x8f, true, (*Task).copyAbilities},
	{0xb0, true, (*Task).blockLimits},
	{0xb1, true, (*Task).characteristics},
	{0xb2, true, (*Task).provisioning},
}

// vital makes a vital product data page, nil if there is no such page:
// device type (1) | page (1) | length (2) | content.
func (t *Task) vital(page byte) []byte {
	b := []byte{t.unit.deviceType(), page, 0, 0}
	found := false
	for _, v := range vitals {
		switch {
		case v.disk && t.unit.controller:
		case page == 0:
			b, found = append(b, v.page), true
		case v.page == page:
			b, found = v.make(t, b), true
		}
	}
	if !found {
		return nil
	}
	binary.BigEndian.PutUint16(b[2:], uint16(len(b)-4))
	return b
}

// Designators of the device identification page: code set, and association
// with type (SPC-4 §7.8.6.1).
const (
	codeBinary = 0x01
	codeASCII  = 0x02
	codeUTF8   = 0x03

	ofUnit   = 0x00
	ofPort   = 0x10 | pivISCSI
	ofTarget = 0x20 | pivISCSI
	pivISCSI = 0x80 // PIV: the code set byte names the protocol

	protocolISCSI = 0x50

	designatorT10   = 0x1
	designatorNAA   = 0x3
	designatorPort  = 0x4
	designatorGroup = 0x5
	designatorName  = 0x8
)

// designator appends one designator.
func designator(b []byte, set, kind byte, content []byte) []byte {
	if kind&pivISCSI != 0 {
		set |= protocolISCSI
	}
	return append(append(b, set, kind, 0, byte(len(content))), content...)
}

// naa is the NAA designator: type 3, locally assigned (SPC-4 §7.8.6.6.4), unless the unit
// was given another.
func (u *Unit) naa() []byte {
	if given := u.cfg().NAA; len(given) > 0 {
		return given
	}
	return binary.BigEndian.AppendUint64(nil, 3<<60|u.cfg().ID&(1<<60-1))
}

// t10 is the T10 vendor identification designator, nil if there is none. With a NAA designator
// of type 6 it is as tgt has it, whose disks have both: nothing is put before what was given.
func (u *Unit) t10() []byte {
	switch naa := u.cfg().NAA; {
	case u.cfg().VendorID == "":
		return nil
	case len(naa) > 0 && naa[0]>>4 == 6:
		return []byte(u.cfg().VendorID)
	}
	return append(padded(nil, u.cfg().Vendor, 8), u.cfg().VendorID...)
}

// named is a SCSI name string: UTF-8, ended by NUL and padded to 4 bytes
// (SPC-4 §7.8.6.10).
func named(s string) []byte {
	b := append([]byte(s), 0)
	for len(b)%4 != 0 {
		b = append(b, 0)
	}
	return b
}

// identification is page 83h (SPC-4 §7.8.6): what the logical unit is on every
// path, then which port and group this path leads through.
func (t *Task) identification(b []byte) []byte {
	if !t.unit.controller {
		b = designator(b, codeBinary, ofUnit|designatorNAA, t.unit.naa())
		if t10 := t.unit.t10(); t10 != nil {
			b = designator(b, codeASCII, ofUnit|designatorT10, t10)
		}
	} else {
		b = designator(b, codeASCII, ofUnit|designatorT10, append(padded(nil, t.unit.cfg().Vendor, 8), t.nexus.target.name...))
	}
	port := t.nexus.id.Port
	b = designator(b, codeBinary, ofPort|designatorPort, []byte{0, 0, byte(port >> 8), byte(port)})
	group := t.nexus.target.group(port).ID
	b = designator(b, codeBinary, ofPort|designatorGroup, []byte{0, 0, byte(group >> 8), byte(group)})
	b = designator(b, codeUTF8, ofPort|designatorName, named(fmt.Sprintf("%s,t,0x%04x", t.nexus.target.name, port)))
	return designator(b, codeUTF8, ofTarget|designatorName, named(t.nexus.target.name))
}

// extended is page 86h (SPC-4 §7.8.7).
func (t *Task) extended(b []byte) []byte {
	b = append(b, make([]byte, 60)...)
	b[5] = 0x07 // HEADSUP, ORDSUP, SIMPSUP
	b[6] = 0x01 // V_SUP: there is a volatile cache
	return b
}

// blockLimits is page B0h (SBC-3 §6.6.4).
func (t *Task) blockLimits(b []byte) []byte {
	shift := uint(9)
	if t.medium != nil {
		shift = uint(t.medium.shift)
	}
	be := binary.BigEndian
	b = append(b, make([]byte, 60)...)
	b[5] = compareMax
	be.PutUint16(b[6:], cmp.Or(t.unit.cfg().OptimalGrain, uint16(unmapGrain>>shift)))
	be.PutUint32(b[8:], transferMax>>shift)
	be.PutUint32(b[12:], cmp.Or(t.unit.cfg().OptimalTransfer, compareStep>>shift))
	if t.unit.cfg().Thin {
		be.PutUint32(b[20:], unmapMax)
		be.PutUint32(b[24:], unmapRangesMax)
		be.PutUint32(b[28:], unmapGrain>>shift)
		be.PutUint32(b[32:], 0x80000000) // UGAVALID, aligned to 0
	}
	be.PutUint64(b[36:], sameMax)
	return b
}

// characteristics is page B1h (SBC-3 §6.6.2).
func (t *Task) characteristics(b []byte) []byte {
	b = append(b, make([]byte, 60)...)
	binary.BigEndian.PutUint16(b[4:], t.unit.cfg().Rotation)
	return b
}

// provisioning is page B2h (SBC-3 §6.6.5): LBPU, LBPWS, LBPWS10, LBPRZ and thin
// provisioning.
func (t *Task) provisioning(b []byte) []byte {
	if t.unit.cfg().Thin {
		return append(b, 0, 0x80|0x40|0x20|0x04, 2, 0)
	}
	return append(b, 0, 0, 0, 0)
}
