package tgtadm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// Hosts know a disk by what its unit says of itself. One that moves here from tgt keeps its
// names if the unit says what it said there (usr/spc.c of tgt: spc_lu_init, update_vpd_83).

// scsiIDBefore is how much of a scsi_id was kept, in bytes, by those who gave units no NAA
// designator with it. Hosts know such a unit by its T10 identifier, and go on to.
const scsiIDBefore = 24

// registeredNAA is the NAA designator that tgt makes of a scsi_id, which is what hosts name the
// disk by: its characters as hexadecimal digits, 0 for what is none, behind a 6.
func registeredNAA(scsiID string) string {
	digits := []byte(strings.Repeat("0", 32))
	scsiID = strings.ToLower(scsiID[max(0, len(scsiID)-len(digits)):])
	for i := range scsiID {
		if strings.IndexByte("0123456789abcdef", scsiID[i]) >= 0 {
			digits[len(digits)-len(scsiID)+i] = scsiID[i]
		}
	}
	digits[0] = '6'
	return string(digits)
}

// What tgt says of a disk that was given no names.
const (
	tgtVendor      = "IET"
	tgtProduct     = "VIRTUAL-DISK"
	tgtRevision    = "0001"
	tgtIDBegin     = "IET     "
	tgtSerialBegin = "beaf"
)

// tgtID is the scsi_id of a disk that was given none: it follows from the numbers of target and
// unit, so that two servers have the same.
func tgtID(target uint32, unit uint8) string { return fmt.Sprintf(tgtIDBegin+"%04x%04x", target, unit) }

// inquiryTexts are what a unit says of itself besides its identities.
func inquiryTexts(l *admin.LUN) []*string {
	return []*string{&l.Vendor, &l.Product, &l.Revision, &l.Serial}
}

// tgtTexts are those that tgt gives to a unit that has none.
func tgtTexts(target uint32, unit uint8) []string {
	return []string{tgtVendor, tgtProduct, tgtRevision, fmt.Sprintf("%s%d%d", tgtSerialBegin, target, unit)}
}

func isTgtText(s string) bool {
	return s == tgtVendor || s == tgtProduct || s == tgtRevision || strings.HasPrefix(s, tgtSerialBegin)
}

// nameAsTgt gives a unit the names that tgt gives it, as far as it has none.
func nameAsTgt(l *admin.LUN, target uint32) {
	if l.SCSIID == "" && l.NAA == "" {
		l.SCSIID = tgtID(target, l.Number)
	}
	if l.NAA == "" {
		l.NAA = registeredNAA(l.SCSIID)
	}
	for i, to := range inquiryTexts(l) {
		if *to == "" {
			*to = tgtTexts(target, l.Number)[i]
		}
	}
}

// numberAsTgt notes the number that each target has on a host that has this configuration alone:
// they count up in the order of names, from controller_tid on where that stands.
func (f *Config) numberAsTgt() {
	order := make([]*confTarget, len(f.targets))
	for i := range f.targets {
		order[i] = &f.targets[i]
	}
	slices.SortFunc(order, func(a, b *confTarget) int { return strings.Compare(a.Name, b.Name) })
	next := uint32(0)
	for _, t := range order {
		if next++; t.ID != 0 {
			next = t.ID
		}
		t.hostID = next
	}
}

// identify gives the units of a target their names. One that is there already keeps those that
// hosts know it by. A new one has what tgt makes of its scsi_id, and, if the command is one of
// tgt's, what tgt gives to a unit without.
func (f *Config) identify(all *admin.Targets, t *confTarget, to, old *admin.Target) {
	for i := range to.LUNs {
		l := &to.LUNs[i]
		if was := unitOf(old, l); was != nil {
			keepNames(l, was)
			continue
		}
		if f.AsTgt {
			if id := registeredNAA(tgtID(t.hostID, l.Number)); l.SCSIID == "" && l.NAA == "" {
				if who := whoseNAA(all, id, l.Source); who != "" {
					f.warnf(t.at, "LUN %d of %s gets a new WWID, because its tgt WWID 3%s is already used by %s", l.Number, to.Name, id, who)
					continue
				}
			}
			nameAsTgt(l, t.hostID)
		} else if l.SCSIID != "" && l.NAA == "" {
			l.NAA = registeredNAA(l.SCSIID)
		}
	}
}

// keepNames gives a unit the names of the one that it was, where the configuration says nothing
// else.
func keepNames(l, was *admin.LUN) {
	byTgt := strings.HasPrefix(was.SCSIID, tgtIDBegin)
	switch {
	case l.NAA != "":
	case l.SCSIID == "" && byTgt:
		l.SCSIID, l.NAA = was.SCSIID, was.NAA
	case strings.HasPrefix(was.NAA, "3") && l.SCSIID == was.SCSIID: // the unit came from another cluster
		if l.NAA = was.NAA; l.Serial == "" && was.Serial == was.NAA[1:] {
			l.Serial = was.Serial
		}
	case was.NAA == "" && l.SCSIID[:min(len(l.SCSIID), scsiIDBefore)] == was.SCSIID:
		l.SCSIID = was.SCSIID
	case l.SCSIID != "":
		l.NAA = registeredNAA(l.SCSIID)
	}
	for i, old := range inquiryTexts(was) {
		if to := inquiryTexts(l)[i]; *to == "" && isTgtText(*old) {
			*to = *old
		}
	}
}

// unitOf returns the unit of a target that has what is behind another, nil if there is none.
func unitOf(t *admin.Target, l *admin.LUN) *admin.LUN {
	if t == nil {
		return nil
	}
	for i := range t.LUNs {
		if t.LUNs[i].Source == l.Source && (l.Source != "" || t.LUNs[i].Number == l.Number) {
			return &t.LUNs[i]
		}
	}
	return nil
}

// whoseNAA returns which unit has a NAA designator, "" if none has or the one with what is behind it.
func whoseNAA(all *admin.Targets, naa, source string) string {
	for _, t := range all.List {
		for i := range t.LUNs {
			if l := &t.LUNs[i]; l.NAA == naa && (l.Source != source || source == "") {
				return fmt.Sprintf("LUN %d of %s", l.Number, t.Name)
			}
		}
	}
	return ""
}
