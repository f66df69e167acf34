package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Limits on the configuration of targets.
const (
	TargetsMax         = 4096 // targets in a cluster
	LUNMax             = 255  // highest number of a logical unit
	ACLRulesMax        = 1024 // rules in one ACL
	TargetAccountsMax  = 256  // incoming accounts of a target
	TargetSessionsMax  = 1024 // highest Target.SessionsMax, and the default limit at each gateway
	iopsMax            = 1e9
	bandwidthMax       = 1 << 50
	burstMax           = 3600 * 1000
	lunParametersMax   = 64
	lunParameterLenMax = 1024
)

// Target is an iSCSI target: a named set of logical units with its access rules. Every gateway
// serves every target.
type Target struct {
	// Name is the iSCSI name, such as iqn.2026-01.com.example:disk1.
	Name string `json:"name"`
	// ID is the number of the target in tgtadm. Targets.Add replaces 0 with a free number.
	ID uint32 `json:"id"`
	// Offline makes the target reject logins and commands.
	Offline bool `json:"offline,omitempty"`
	// ACL selects the initiators that may log in. An empty ACL denies all initiators.
	ACL ACL `json:"acl,omitzero"`
	// Accounts lists the CHAP accounts that initiators may use. If it is empty, no authentication
	// is required.
	Accounts []string `json:"accounts,omitempty"`
	// Outgoing is the account with which the target authenticates itself in mutual CHAP.
	Outgoing string `json:"outgoing,omitempty"`
	// SessionsMax limits the total number of iSCSI sessions on all gateways. If it is 0, each
	// gateway accepts up to TargetSessionsMax sessions.
	SessionsMax uint32 `json:"sessions_max,omitempty"`
	// Spread redirects each login to the least busy gateway. Use it for initiators without multipath.
	Spread bool `json:"spread,omitempty"`
	// Redirect sends all logins to another portal.
	Redirect *TargetRedirect `json:"redirect,omitempty"`
	// Settings holds the negotiation keys of RFC 7143 §13, and other parameters of tgt, which are
	// only stored.
	Settings map[string]string `json:"settings,omitempty"`
	// LUNs lists the logical units in ascending order. AddLUN maintains the order.
	LUNs []LUN `json:"luns,omitempty"`
}

// TargetRedirect names another portal that serves a target.
type TargetRedirect struct {
	Addr      string `json:"addr"`                // host:port
	Permanent bool   `json:"permanent,omitempty"` // report the move as permanent
}

// LUN is a logical unit of a target.
type LUN struct {
	// Number is the logical unit number, at most LUNMax.
	Number uint8 `json:"lun"`
	// Source is the backing image as POOL/IMAGE, or the backing file as VOLUME:/path. It is empty
	// for a removable unit without a medium.
	Source string `json:"source"`
	// ReadOnly makes the unit reject writes.
	ReadOnly bool `json:"read_only,omitempty"`
	// Offline makes the unit report that it is not ready.
	Offline bool `json:"offline,omitempty"`
	// Removable makes the unit a drive whose medium can change.
	Removable bool `json:"removable,omitempty"`
	// WriteThrough makes each write durable before it is acknowledged.
	WriteThrough bool `json:"write_through,omitempty"`
	// BlockSize is 512 or 4096. The default is the block size of the image.
	BlockSize uint32 `json:"block_size,omitempty"`
	// Vendor, Product, Revision and Serial override the strings of INQUIRY.
	Vendor   string `json:"vendor,omitempty"`
	Product  string `json:"product,omitempty"`
	Revision string `json:"revision,omitempty"`
	Serial   string `json:"serial,omitempty"`
	// SCSIID sets a T10 identifier, so that multipath keeps the name of a disk that has migrated from
	// another server.
	SCSIID string `json:"scsi_id,omitempty"`
	// NAA overrides the NAA designator for the same purpose, as 16 or 32 hexadecimal digits. Hosts
	// show it with a leading 3.
	NAA string `json:"naa,omitempty"`
	// Parameters holds other parameters of tgt.
	Parameters map[string]string `json:"parameters,omitempty"`
	// ModePages override the standard mode pages, in the format of ParseModePage.
	ModePages []string `json:"mode_pages,omitempty"`
	// ACL implements LUN masking: only matching initiators see the unit. With an empty ACL, all
	// initiators of the target see it.
	ACL ACL `json:"acl,omitzero"`
	// Limits throttles the combined I/O of all initiators.
	Limits IOLimits `json:"limits,omitzero"`
	// PerInitiator throttles the I/O of each initiator separately.
	PerInitiator IOLimits `json:"per_initiator,omitzero"`
}

// IOLimits throttle reads and writes with a token bucket. A zero rate is unlimited.
type IOLimits struct {
	IOPS      uint64 `json:"iops,omitempty"`      // commands per second
	Bandwidth uint64 `json:"bandwidth,omitempty"` // bytes per second
	// BurstMS is the size of the bucket, in milliseconds of the rate. The default is one second.
	BurstMS uint64 `json:"burst_ms,omitempty"`
}

// LUN returns the unit with the given number, or nil.
func (t *Target) LUN(number uint8) *LUN {
	if i, ok := t.find(number); ok {
		return &t.LUNs[i]
	}
	return nil
}

func (t *Target) find(number uint8) (int, bool) {
	return slices.BinarySearchFunc(t.LUNs, number, func(l LUN, n uint8) int { return int(l.Number) - int(n) })
}

// WriteProtected reports whether the unit is read-only or backed by a snapshot.
func (l *LUN) WriteProtected() bool {
	_, snapshot := CutSnapshot(l.Source)
	return l.ReadOnly || snapshot != ""
}

// AddLUN adds a unit. It fails with [ashlar.Exist] if the number is in use.
func (t *Target) AddLUN(l LUN) error {
	i, ok := t.find(l.Number)
	if ok {
		return ashlar.E("add", ashlar.Exist, fmt.Sprintf("LUN %d of %s", l.Number, t.Name), nil)
	}
	t.LUNs = slices.Insert(t.LUNs, i, l)
	return nil
}

// RemoveLUN removes a logical unit but keeps its image or file.
func (t *Target) RemoveLUN(number uint8) error {
	i, ok := t.find(number)
	if !ok {
		return ashlar.E("remove", ashlar.NotExist, fmt.Sprintf("LUN %d of %s", number, t.Name), nil)
	}
	t.LUNs = slices.Delete(t.LUNs, i, i+1)
	return nil
}

// FreeLUN returns the lowest unused number above 0.
func (t *Target) FreeLUN() (uint8, error) {
	for n := 1; n <= LUNMax; n++ {
		if _, ok := t.find(uint8(n)); !ok {
			return uint8(n), nil
		}
	}
	return 0, ashlar.E("add LUN", ashlar.TooBig, t.Name, fmt.Errorf("all LUN numbers up to %d are in use", LUNMax))
}

// Check validates a target and normalizes it. [Targets.Check] also compares it with the other targets.
func (t *Target) Check() error {
	name, err := ParseKnownName(t.Name)
	if err != nil {
		return err
	}
	t.Name = name
	if t.ID == 0 {
		return ashlar.E("target", ashlar.Invalid, t.Name, errors.New("the target ID must not be 0"))
	}
	if err := t.ACL.check(); err != nil {
		return about("target "+t.Name, err)
	}
	if len(t.Accounts) > TargetAccountsMax {
		return ashlar.E("target", ashlar.TooBig, t.Name, fmt.Errorf("a target can have at most %d incoming accounts", TargetAccountsMax))
	}
	if t.SessionsMax > TargetSessionsMax {
		return ashlar.E("target", ashlar.Invalid, t.Name, fmt.Errorf("the target's limit of %d iSCSI sessions exceeds the maximum of %d", t.SessionsMax, TargetSessionsMax))
	}
	if r := t.Redirect; r != nil {
		if _, err := ParsePortal(r.Addr); err != nil {
			return about("redirect of "+t.Name, err)
		}
	}
	for i := range t.LUNs {
		if err := t.LUNs[i].Check(); err != nil {
			return about(fmt.Sprintf("LUN %d of %s", t.LUNs[i].Number, t.Name), err)
		}
	}
	return nil
}

// about adds the name of the affected object to an error, and keeps the error's kind.
func about(what string, err error) error {
	return fmt.Errorf("%s: %w", ashlar.Printable(what), err)
}

// inquiry returns the text fields of INQUIRY with their maximum lengths (SPC-4 §6.4.2, §7.8.12). The
// last two lengths are those of tgt.
func (l *LUN) inquiry() []inquiryText {
	return []inquiryText{
		{"vendor", &l.Vendor, 8}, {"product", &l.Product, 16}, {"revision", &l.Revision, 4},
		{"serial", &l.Serial, 36}, {"SCSI ID", &l.SCSIID, 36},
	}
}

type inquiryText struct {
	name  string
	value *string
	max   int
}

// Shorten truncates the strings of INQUIRY to their maximum lengths.
func (l *LUN) Shorten() {
	for _, f := range l.inquiry() {
		*f.value = (*f.value)[:min(len(*f.value), f.max)]
	}
}

// Check validates a unit and normalizes it. It does not check that the source exists.
func (l *LUN) Check() error {
	invalid := func(format string, a ...any) error {
		return ashlar.E("", ashlar.Invalid, "", fmt.Errorf(format, a...))
	}
	for _, f := range l.inquiry() {
		if len(*f.value) > f.max {
			return invalid("%s %q has %d characters, but the limit is %d", f.name, *f.value, len(*f.value), f.max)
		}
		if strings.IndexFunc(*f.value, func(r rune) bool { return r < ' ' || r > '~' || r == '"' }) >= 0 {
			return invalid("%s %q must contain only printable ASCII characters and no double quotes", f.name, *f.value)
		}
	}
	if l.NAA = strings.ToLower(l.NAA); l.NAA != "" {
		if err := checkNAA(l.NAA); err != nil {
			return err
		}
	}
	if l.Source == "" && !l.Removable {
		return invalid("specify the backing store as POOL/IMAGE or VOLUME:/path; only a removable LUN can be empty")
	}
	if l.Source != "" {
		if _, err := ParseSource(l.Source); err != nil {
			return err
		}
	}
	if l.BlockSize != 0 && l.BlockSize != 512 && l.BlockSize != 4096 {
		return invalid("invalid block size %d: must be 512 or 4096", l.BlockSize)
	}
	if len(l.Parameters) > lunParametersMax {
		return invalid("the LUN has %d parameters, but the limit is %d", len(l.Parameters), lunParametersMax)
	}
	for k, v := range l.Parameters {
		if len(v) > lunParameterLenMax {
			return invalid("parameter %s has %d bytes, but the limit is %d", k, len(v), lunParameterLenMax)
		}
	}
	for _, p := range l.ModePages {
		if _, _, _, err := ParseModePage(p); err != nil {
			return err
		}
	}
	if err := errors.Join(l.Limits.Check(), l.PerInitiator.Check()); err != nil {
		return err
	}
	return l.ACL.check()
}

// Burst returns BurstMS as a duration, or its default.
func (l IOLimits) Burst() time.Duration {
	if l.BurstMS == 0 {
		return time.Second
	}
	return time.Duration(l.BurstMS) * time.Millisecond
}

// Check refuses limits that are out of range.
func (l IOLimits) Check() error {
	if l.IOPS > iopsMax || l.Bandwidth > bandwidthMax || l.BurstMS > burstMax {
		return ashlar.E("", ashlar.Invalid, "", errors.New("the IOPS or bandwidth limit is too large, or the burst is longer than one hour; use 0 for no limit"))
	}
	if l.IOPS == 0 && l.Bandwidth == 0 && l.BurstMS > 0 {
		return ashlar.E("", ashlar.Invalid, "", errors.New("a burst setting requires an IOPS or bandwidth limit on the same LUN or image"))
	}
	return nil
}
