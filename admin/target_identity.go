package admin

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// unitLabel tells the identity of logical units from other hashes. It is part of
// what initiators remember.
const unitLabel = "ashlar logical unit 1"

// UnitKey is what the identity of a logical unit follows from, and what its state
// is kept under: the UUID of its image, wherever that is served; but a removable
// unit is a drive, which stays what it is whatever is in it.
func (t *Target) UnitKey(l *LUN, image string) string {
	if l.Removable {
		return fmt.Sprintf("%s,%d", t.Name, l.Number)
	}
	return image
}

// UnitID is the identity of a logical unit: the 60 bits of its NAA designator,
// which is locally assigned (type 3). It follows from the cluster and the unit's
// key alone, so that it stays when the image is renamed or restored or another
// gateway serves it, and no other has it.
func UnitID(cluster ashlar.ClusterID, key string) uint64 {
	h := sha256.New()
	h.Write([]byte(unitLabel))
	h.Write(cluster[:])
	h.Write([]byte(key))
	return binary.BigEndian.Uint64(h.Sum(nil)) & (1<<60 - 1)
}

// UnitSerial is the serial number of a logical unit that was given none: its
// identity in hexadecimal digits.
func UnitSerial(id uint64) string { return fmt.Sprintf("%015x", id) }

// UnitWWID is the identity of a logical unit as multipath and /dev/disk/by-id show it:
// that of its NAA designator, or its T10 identifier if it was given one.
func UnitWWID(l *LUN, id uint64) string {
	if l.NAA != "" && (l.SCSIID == "" || l.NAA[0] != naaLocal) {
		return "3" + l.NAA
	}
	if l.SCSIID == "" {
		return fmt.Sprintf("33%015x", id)
	}
	return "1" + strings.Join(strings.Fields(t10(l)), "_")
}

// t10 is the T10 identifier that a unit has if it was given one; beside a NAA designator of type 6
// it is the whole of it, as in tgt.
func t10(l *LUN) string {
	if strings.HasPrefix(l.NAA, "6") {
		return l.SCSIID
	}
	return fmt.Sprintf("%-8s%s", cmp.Or(l.Vendor, "ASHLAR"), l.SCSIID)
}

// naaLocal begins a NAA designator that is locally assigned. Hosts with multipath would
// rather have a T10 identifier; any other sort is better than that.
const naaLocal = '3'

// checkNAA refuses what is no NAA designator (SPC-4 §7.8.6.6): its first digit says of
// which sort it is, and so how long.
func checkNAA(s string) error {
	digits := map[byte]int{'2': 16, naaLocal: 16, '5': 16, '6': 32}[s[0]]
	if len(s) == digits && strings.Trim(s, "0123456789abcdef") == "" {
		return nil
	}
	return ashlar.E("NAA designator", ashlar.Invalid, strconv.Quote(s),
		errors.New("want 16 hexadecimal digits that begin with 2, 3 or 5, or 32 with 6: what hosts show of the disk, without its first 3"))
}

// checkIdentities refuses one identity for two: hosts would take them for paths to the same
// disk.
func (t *Targets) checkIdentities() (errs []error) {
	whose := map[string]string{}
	for _, x := range t.List {
		for i := range x.LUNs {
			l := &x.LUNs[i]
			key := x.UnitKey(l, l.Source)
			var ids []string
			if l.NAA != "" {
				ids = append(ids, l.NAA)
			}
			if l.SCSIID != "" {
				ids = append(ids, t10(l))
			}
			for _, id := range ids {
				if other, ok := whose[id]; ok && other != key {
					errs = append(errs, ashlar.E("identity", ashlar.Exist, strconv.Quote(id),
						fmt.Errorf("LUN %d of %s would have that of %s: hosts would take them for one disk", l.Number, x.Name, other)))
				}
				whose[id] = key
			}
		}
	}
	return errs
}
