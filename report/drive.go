package report

import (
	"cmp"
	"strings"
)

// Drive is a physical or virtual block device under a disk's file system. A disk on software RAID
// or LVM can have several drives. A drive that has died keeps the values that its node last saw.
type Drive struct {
	Device string `json:"device"`           // the whole device, such as /dev/sdb
	Model  string `json:"model,omitempty"`  // vendor and model, if the drive reports them
	Serial string `json:"serial,omitempty"` // serial number, if the drive reports one
	// SMART is SMARTOK, SMARTWarning or SMARTFailing. It is empty if the state is unknown.
	SMART string `json:"smart,omitempty"`
	// SMARTDetail is the reason for a state other than SMARTOK.
	SMARTDetail string `json:"smart_detail,omitempty"`
}

// The values of Drive.SMART.
const (
	SMARTOK      = "ok"      // the drive passes its self-assessment
	SMARTWarning = "warning" // the drive passes, but reports defects or wear
	SMARTFailing = "failing" // the drive predicts its own failure
)

// String identifies the drive, for example "/dev/sdb (ST4000NM0035, serial number ZC11XYZ)".
func (d Drive) String() string {
	var facts []string
	if d.Model != "" {
		facts = append(facts, d.Model)
	}
	if d.Serial != "" {
		facts = append(facts, "serial number "+d.Serial)
	}
	if len(facts) == 0 {
		return d.Device
	}
	return cmp.Or(d.Device, "a former drive") + " (" + strings.Join(facts, ", ") + ")"
}

// SMARTText returns the SMART state with its reason, for example "warning: 8 pending sectors".
func (d Drive) SMARTText() string {
	return strings.TrimSuffix(cmp.Or(d.SMART, "unknown")+": "+d.SMARTDetail, ": ")
}
