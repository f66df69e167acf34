package scsi

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// bit is a place in a mode page that MODE SELECT may change.
type bit struct {
	at   int
	mask byte
	mode Mode
	off  bool // the bit is 1 while mode is off
}

// usualPage is a mode page of every unit, what may be changed in it, and which fields
// have several bytes: where each begins and ends.
type usualPage struct {
	ModePage
	bits []bit
	wide [][2]int
}

// modePages are the mode pages as they are by default (SPC-4 §7.5, SBC-3 §6.5).
var modePages = []usualPage{
	// Read-Write Error Recovery: AWRE, ARRE.
	{ModePage{0x01, 0, []byte{0xc0, 0, 0, 0, 0, 0, 0, 0, 0, 0}}, nil, [][2]int{{8, 10}}},
	// Caching: WCE.
	{ModePage{0x08, 0, []byte{0x04, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}},
		[]bit{{0, 0x04, ModeWriteThrough, true}}, [][2]int{{2, 4}, {4, 6}, {6, 8}, {8, 10}, {12, 14}}},
	// Control: TST = 001b, D_SENSE; QUEUE ALGORITHM MODIFIER = 1; SWP; TAS.
	{ModePage{0x0a, 0, []byte{0x20, 0x10, 0x00, 0x40, 0, 0, 0xff, 0xff, 0, 0}},
		[]bit{{0, 0x04, ModeDescriptorSense, false}, {2, 0x08, ModeWriteProtect, false}}, [][2]int{{6, 8}, {8, 10}}},
	// Control Extension: IALUAE, because an image fails over to another gateway.
	{ModePage{0x0a, 1, append([]byte{0x01}, make([]byte, 27)...)}, nil, nil},
	// Power Condition: no timers. Windows wants the page to be there.
	{ModePage{0x1a, 0, make([]byte, 38)}, nil, [][2]int{{2, 6}, {6, 10}, {10, 14}, {14, 18}, {18, 22}}},
	// Informational Exceptions Control: DEXCPT.
	{ModePage{0x1c, 0, []byte{0x08, 0, 0, 0, 0, 0, 0, 0, 0, 0}}, nil, [][2]int{{2, 6}, {6, 10}}},
}

// The page controls of MODE SENSE (SPC-4 §6.12.1.3).
const (
	pcCurrent = iota
	pcChangeable
	pcDefault
	pcSaved
)

// header appends a page's header: PS 80h, SPF 40h and page | subpage and length
// (2) if there is a subpage, else length (1).
func (p ModePage) header(b []byte) []byte {
	if p.Subpage != 0 {
		return binary.BigEndian.AppendUint16(append(b, 0xc0|p.Page, p.Subpage), uint16(len(p.Data)))
	}
	return append(b, 0x80|p.Page, byte(len(p.Data)))
}

// usual returns the place of a page among modePages, or -1.
func usual(q ModePage) int {
	return slices.IndexFunc(modePages, func(p usualPage) bool { return q.Page == p.Page && q.Subpage == p.Subpage })
}

// pages returns the mode pages of a unit under a page control, in order.
func (u *Unit) pages(control byte) []ModePage {
	s := u.state.Load()
	mode := map[byte]Mode{pcCurrent: s.Mode, pcDefault: u.cfg().Mode, pcSaved: s.SavedMode}[control]
	out := slices.Clone(u.cfg().Pages)
	for _, p := range modePages {
		if !slices.ContainsFunc(out, func(q ModePage) bool { return q.Page == p.Page && q.Subpage == p.Subpage }) {
			out = append(out, p.ModePage)
		}
	}
	slices.SortFunc(out, func(a, b ModePage) int {
		return cmp.Or(cmp.Compare(a.Page, b.Page), cmp.Compare(a.Subpage, b.Subpage))
	})
	for i := range out {
		data := bytes.Clone(out[i].Data)
		if control == pcChangeable {
			clear(data)
		}
		for _, b := range bitsOf(out[i]) {
			if control == pcChangeable || mode&b.mode != 0 != b.off {
				data[b.at] |= b.mask
			} else {
				data[b.at] &^= b.mask
			}
		}
		out[i].Data = data
	}
	return out
}

// bitsOf returns what may be changed in a page, as far as it is long enough.
func bitsOf(p ModePage) []bit {
	i := usual(p)
	if i < 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(modePages[i].bits), func(b bit) bool { return b.at >= len(p.Data) })
}

// modeSense is MODE SENSE(6) and (10) (SPC-4 §6.12, §6.13).
//
//	(6):  0  MODE DATA LENGTH (1) | medium type (1) | WP 80h, DPOFUA 10h | block descriptor length (1)
//	(10): 0  MODE DATA LENGTH (2) | medium type (1) | WP, DPOFUA (1) | LONGLBA (1) | 0 | block descriptor length (2)
func (t *Task) modeSense() *fault {
	t.unit.lossReports.attached(t.nexus.id.Initiator)
	cdb := t.cmd.CDB
	short := cdb[0]>>5 == 0
	control, page, subpage := cdb[2]>>6, cdb[2]&0x3f, cdb[3]
	if subpage != 0 && subpage != 0xff && page == 0x3f {
		return invalidField(3)
	}
	var device byte = 0x10
	if t.unit.cfg().ReadOnly || t.unit.state.Load().Mode&ModeWriteProtect != 0 {
		device |= 0x80
	}
	b := []byte{0, 0, device, 0}
	allocated := uint32(cdb[4])
	if !short {
		b = []byte{0, 0, 0, device, 0, 0, 0, 0}
		allocated = uint32(t.field16(7))
	}
	if cdb[1]&0x08 == 0 { // DBD
		long := !short && cdb[1]&0x10 != 0
		d := t.blockDescriptor(long)
		b[len(b)-1] = byte(len(d))
		if long {
			b[4] = 1
		}
		b = append(b, d...)
	}
	known, found := false, false
	for _, p := range t.unit.pages(control) {
		known = known || p.Page == page
		if (p.Page == page || page == 0x3f) && (p.Subpage == subpage || subpage == 0xff) {
			b, found = append(p.header(b), p.Data...), true
		}
	}
	switch {
	case found:
	case known:
		return invalidField(3)
	default:
		return invalidBit(2, 5)
	}
	if short {
		b[0] = byte(min(len(b)-1, 0xff))
	} else {
		binary.BigEndian.PutUint16(b, uint16(len(b)-2))
	}
	return t.reply(b, allocated)
}

// blockDescriptor is, without a medium, empty; short: blocks (4) | 0 | block
// size (3); long: blocks (8) | 0 (4) | block size (4) (SBC-3 §6.5.2).
func (t *Task) blockDescriptor(long bool) []byte {
	be := binary.BigEndian
	switch {
	case t.medium == nil:
		return nil
	case long:
		return be.AppendUint32(be.AppendUint32(be.AppendUint64(nil, t.medium.blocks()), 0), uint32(t.blockSize()))
	}
	blocks := uint32(min(t.medium.blocks(), 0xffffffff))
	return be.AppendUint32(be.AppendUint32(nil, blocks), uint32(t.blockSize()))
}

// modeSelect is MODE SELECT(6) and (10) (SPC-4 §6.10, §6.11): nothing changes
// unless every page is as it was, but for the bits that may change.
func (t *Task) modeSelect() *fault {
	cdb := t.cmd.CDB
	n, head := int(cdb[4]), 4
	if cdb[0]>>5 != 0 {
		n, head = int(t.field16(7)), 8
	}
	if cdb[1]&0x10 == 0 { // PF
		return invalidBit(1, 4)
	}
	if n == 0 {
		return nil
	}
	list, f := t.list(n)
	if f != nil {
		return f
	}
	if n < head {
		return faultListLength
	}
	length, at := 3, head+int(list[3])
	if head == 8 {
		length, at = 6, head+int(binary.BigEndian.Uint16(list[6:]))
	}
	if at > n {
		return faultListLength
	}
	if d := list[head:at]; len(d) > 0 {
		is := t.blockDescriptor(len(d) == 16)
		if len(d) != len(is) {
			return invalidList(length)
		}
		if wrong := otherBlocks(d, is); wrong >= 0 {
			return invalidList(head + wrong)
		}
	}
	set, mode, f := t.unit.selected(list, at)
	if f != nil {
		return f
	}
	return t.unit.change(t.ctx, func(s *State) *fault {
		old := *s
		s.Mode = s.Mode&^set | mode
		if cdb[1]&0x01 != 0 { // SP
			s.SavedMode = s.SavedMode&^set | mode
		}
		if old.Mode != s.Mode || old.SavedMode != s.SavedMode {
			s.tell(Event{Nexus: t.nexus.id, Others: true, Code: uint16(codeModeChanged)})
		}
		return nil
	})
}

// otherBlocks returns the place of what a block descriptor would change, or -1. The number
// of blocks may be 0, which leaves it as it is.
func otherBlocks(d, is []byte) int {
	half := len(d) / 2
	switch {
	case !bytes.Equal(d[:half], is[:half]) && bytes.Count(d[:half], []byte{0}) < half:
		return 0
	case bytes.Equal(d[half:], is[half:]):
		return -1
	case len(d) == 16:
		return 12
	}
	return 5
}

// selected reads the pages of MODE SELECT from a place in its list: the bits
// that they speak of, and their values.
func (u *Unit) selected(list []byte, at int) (set, mode Mode, f *fault) {
	for at < len(list) {
		want := ModePage{Page: list[at] & 0x3f}
		head, n := 2, 0
		if list[at]&0x40 != 0 {
			head = 4
		}
		if len(list)-at < head {
			return 0, 0, faultListLength
		}
		if n = int(list[at+1]); head == 4 {
			want.Subpage, n = list[at+1], int(binary.BigEndian.Uint16(list[at+2:]))
		}
		if len(list)-at < head+n {
			return 0, 0, faultListLength
		}
		want.Data = list[at+head : at+head+n]
		s, m, wrong := u.choice(want)
		if wrong >= 0 {
			return 0, 0, invalidList(at + wrong)
		}
		set, mode, at = set|s, mode|m, at+head+n
	}
	return set, mode, nil
}

// choice compares a page with the current one; wrong is the place of the field that
// may not change, or -1.
func (u *Unit) choice(want ModePage) (set, mode Mode, wrong int) {
	head := len(want.header(nil))
	for _, now := range u.pages(pcCurrent) {
		if now.Page != want.Page {
			continue
		}
		if now.Subpage != want.Subpage {
			wrong = 1
			continue
		}
		if len(now.Data) != len(want.Data) {
			return 0, 0, head / 2
		}
		data := bytes.Clone(want.Data)
		for _, b := range bitsOf(now) {
			set |= b.mode
			if data[b.at]&b.mask != 0 != b.off {
				mode |= b.mode
			}
			data[b.at] = data[b.at]&^b.mask | now.Data[b.at]&b.mask
		}
		if d := differ(now.Data, data); d >= 0 {
			return 0, 0, head + now.field(d)
		}
		return set, mode, -1
	}
	return 0, 0, wrong
}

// field returns where the field begins that a byte of a page belongs to.
func (p ModePage) field(at int) int {
	if i := usual(p); i >= 0 {
		for _, f := range modePages[i].wide {
			if f[0] <= at && at < f[1] {
				return f[0]
			}
		}
	}
	return at
}
