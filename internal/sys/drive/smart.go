package drive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/report"
)

// smartctlTimeout is the time after which smartctl is killed.
const smartctlTimeout = 30 * time.Second

// NoSmartctl is the Drive.SMARTDetail of every drive on a machine without smartctl.
const NoSmartctl = "smartctl is not installed"

// ReadSMART returns d with its SMART state, and with the model and serial number that are printed on
// the drive's label. It does not wake a drive that is in standby, and then sets asleep. If the
// state is unknown, SMARTDetail gives the reason.
func ReadSMART(ctx context.Context, d report.Drive) (_ report.Drive, asleep bool) {
	ctx, cancel := context.WithTimeout(ctx, smartctlTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "smartctl", "--json", "--nocheck=standby", "--info", "--health", "--attributes", d.Device)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output() // the exit status is also nonzero for a failing drive
	var r smartReport
	switch {
	case errors.Is(err, exec.ErrNotFound):
		d.SMARTDetail = NoSmartctl
	case ctx.Err() != nil:
		d.SMARTDetail = "smartctl timed out"
	case json.Unmarshal(out, &r) != nil:
		d.SMARTDetail = "smartctl printed no JSON report (smartmontools 7.0 or later is required)"
	default:
		return r.apply(d), r.asleep()
	}
	return d, false
}

// smartReport is the part of the output of smartctl --json that Ashlar uses. It omits values that
// change all the time, such as the temperature, because each change is written to the metadata.
type smartReport struct {
	Smartctl struct {
		Messages []struct{ String string }
	}
	Model  string `json:"model_name"`
	Serial string `json:"serial_number"`
	Status struct {
		Passed *bool
		SCSI   struct {
			Reason string `json:"ie_string"`
		}
	} `json:"smart_status"`
	ATA struct {
		Table []struct {
			Name       string
			WhenFailed string `json:"when_failed"`
			Raw        struct{ Value uint64 }
		}
	} `json:"ata_smart_attributes"`
	NVMe struct {
		CriticalWarning uint64 `json:"critical_warning"`
		PercentageUsed  uint64 `json:"percentage_used"`
		MediaErrors     uint64 `json:"media_errors"`
	} `json:"nvme_smart_health_information_log"`
	GrownDefects uint64 `json:"scsi_grown_defect_list"`
}

func (r *smartReport) apply(d report.Drive) report.Drive {
	d.Model, d.Serial = cmp.Or(clean(r.Model), d.Model), cmp.Or(clean(r.Serial), d.Serial)
	detail := strings.Join(r.defects(), ", ")
	switch passed := r.Status.Passed; {
	case passed == nil:
		d.SMART, detail = "", cmp.Or(r.message(), "the drive does not report a SMART state")
	case !*passed:
		d.SMART, detail = report.SMARTFailing, cmp.Or(detail, "the drive fails its self-assessment")
	case detail != "":
		d.SMART = report.SMARTWarning
	default:
		d.SMART = report.SMARTOK
	}
	d.SMARTDetail = clean(detail)
	return d
}

// message returns the last message of smartctl, which is its reason for giving up.
func (r *smartReport) message() string {
	if n := len(r.Smartctl.Messages); n > 0 {
		return clean(r.Smartctl.Messages[n-1].String)
	}
	return ""
}

// asleep recognizes a message such as "Device is in STANDBY mode, exit(2)".
func (r *smartReport) asleep() bool {
	return r.Status.Passed == nil && strings.HasPrefix(r.message(), "Device is in ")
}

// sectorCounters describes the ATA attributes that count bad sectors. They are recognized by name,
// because some vendors use the same attribute numbers for other purposes.
var sectorCounters = map[string]string{
	"Reallocated_Sector_Ct":  "reallocated sectors",
	"Current_Pending_Sector": "pending sectors",
	"Offline_Uncorrectable":  "uncorrectable sectors",
}

// nvmeWarnings describes the bits of the field Critical Warning in the NVMe health log.
var nvmeWarnings = []string{
	"spare capacity is below its threshold", "temperature is out of range", "reliability is degraded",
	"the drive is read-only", "the volatile memory backup has failed",
}

// defects lists the signs of failure and wear, the most serious first.
func (r *smartReport) defects() (out []string) {
	count := func(n uint64, what string) {
		if n > 0 {
			out = append(out, fmt.Sprintf("%s: %d", what, n))
		}
	}
	if reason := clean(r.Status.SCSI.Reason); reason != "" {
		out = append(out, reason)
	}
	for bit, text := range nvmeWarnings {
		if r.NVMe.CriticalWarning&(1<<bit) != 0 {
			out = append(out, text)
		}
	}
	for _, a := range r.ATA.Table {
		if a.WhenFailed == "now" {
			out = append(out, a.Name+" has reached its threshold")
		}
	}
	for _, a := range r.ATA.Table {
		if what, ok := sectorCounters[a.Name]; ok {
			count(a.Raw.Value&0xffff, what) // some drives keep other counters in the higher bytes
		}
	}
	count(r.NVMe.MediaErrors, "media errors")
	count(r.GrownDefects, "grown defects")
	if r.NVMe.PercentageUsed >= 100 {
		out = append(out, "the rated endurance is used up")
	}
	return out
}
