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

// unitLabel separates the hash of a unit's identity from other hashes. Initiators remember the
// identity, so the label must not change.
const unitLabel = "ashlar logical unit 1"

// UnitKey returns the key for the identity and the stored state of a logical unit, given the UUID of
// its image. The key is that UUID, except for a removable unit, whose identity does not depend on
// the medium.
func (t *Target) UnitKey(l *LUN, image string) string {
	if l.Removable {
		return fmt.Sprintf("%s,%d", t.Name, l.Number)
	}
	return image
}

// UnitID returns the 60 bits of a logical unit's locally assigned NAA designator (type 3). They
// depend only on the cluster and the unit's key, so they survive a rename, a rollback and a
// failover.
func UnitID(cluster ashlar.ClusterID, key string) uint64 {
	h := sha256.New()
	h.Write([]byte(unitLabel))
	h.Write(cluster[:])
	h.Write([]byte(key))
	return binary.BigEndian.Uint64(h.Sum(nil)) & (1<<60 - 1)
}

// UnitSerial returns the default serial number of a logical unit: its UnitID in hexadecimal.
func UnitSerial(id uint64) string { return fmt.Sprintf("%015x", id) }

// UnitWWID returns the identity of a logical unit as multipath and /dev/disk/by-id show it. That is
// the NAA designator, or the T10 identifier if one is configured.
func UnitWWID(l *LUN, id uint64) string {
	if l.NAA != "" && (l.SCSIID == "" || l.NAA[0] != naaLocal) {
		return "3" + l.NAA
	}
	if l.SCSIID == "" {
		return fmt.Sprintf("33%015x", id)
	}
	return "1" + strings.Join(strings.Fields(t10(l)), "_")
}

// t10 returns the T10 identifier of a unit with a SCSIID. As in tgt, it has no vendor prefix if the
// NAA designator is of type 6.
func t10(l *LUN) string {
	if strings.HasPrefix(l.NAA, "6") {
		return l.SCSIID
	}
	return fmt.Sprintf("%-8s%s", cmp.Or(l.Vendor, "ASHLAR"), l.SCSIID)
}

// naaLocal starts a locally assigned NAA designator. Multipath prefers a T10 identifier to it, and
// prefers any other NAA type to both.
const naaLocal = '3'

// checkNAA validates a NAA designator (SPC-4 §7.8.6.6). The first digit is the type, which
// determines the length.
func checkNAA(s string) error {
	digits := map[byte]int{'2': 16, naaLocal: 16, '5': 16, '6': 32}[s[0]]
	if len(s) == digits && strings.Trim(s, "0123456789abcdef") == "" {
		return nil
	}
	return ashlar.E("NAA designator", ashlar.Invalid, strconv.Quote(s),
		errors.New("expected 16 hexadecimal digits starting with 2, 3 or 5, or 32 digits starting with 6; this is the disk's WWID on the hosts without the leading 3"))
}

// checkIdentities refuses two units with one identity, which hosts would treat as paths to one disk.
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
						fmt.Errorf("LUN %d of %s would have the same identity as %s, so hosts would treat them as one disk", l.Number, x.Name, other)))
				}
				whose[id] = key
			}
		}
	}
	return errs
}
