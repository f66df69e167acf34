package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// Limits on the configuration of targets.
const (
	TargetsMax         = 4096 // targets in a cluster
	LUNMax             = 255  // highest number of a logical unit
	ACLRulesMax        = 1024 // rules in one ACL
	TargetAccountsMax  = 256  // incoming accounts of a target
	TargetSessionsMax  = 1024 // iSCSI sessions of a target, if it limits them; else of one at a gateway
	iopsMax            = 1e9
	bandwidthMax       = 1 << 50
	burstMax           = 3600 * 1000
	lunParametersMax   = 64
	lunParameterLenMax = 1024
)

// Target is an iSCSI target: logical units under one name, and who may use
// them. It is nobody's property: every gateway serves it as it stands here.
type Target struct {
	// Name is its iSCSI name.
	Name string `json:"name"`
	// ID is the number tgtadm knows it by; Add chooses one if it is 0.
	ID uint32 `json:"id"`
	// Offline refuses logins and commands.
	Offline bool `json:"offline,omitempty"`
	// ACL says who may log in; nobody without a rule.
	ACL ACL `json:"acl,omitzero"`
	// Accounts are those an initiator proves to know one of; none: it need not.
	Accounts []string `json:"accounts,omitempty"`
	// Outgoing is what the target proves to know when it is asked to.
	Outgoing string `json:"outgoing,omitempty"`
	// SessionsMax limits the iSCSI sessions at all gateways together; 0: each gateway has
	// up to TargetSessionsMax.
	SessionsMax uint32 `json:"sessions_max,omitempty"`
	// Spread sends every initiator that logs in to the gateway that is least busy. It is
	// for those that use one path: others choose their portals themselves.
	Spread bool `json:"spread,omitempty"`
	// Redirect sends initiators elsewhere.
	Redirect *TargetRedirect `json:"redirect,omitempty"`
	// Settings are values that are offered in negotiation, by the names of
	// RFC 7143 §13, and others of tgt that are kept for it.
	Settings map[string]string `json:"settings,omitempty"`
	LUNs     []LUN             `json:"luns,omitempty"` // by number
}

// TargetRedirect names another portal that has the target.
type TargetRedirect struct {
	Addr      string `json:"addr"` // host:port
	Permanent bool   `json:"permanent,omitempty"`
}

// LUN is a logical unit of a target and what is behind it.
type LUN struct {
	Number uint8 `json:"lun"`
	// Source is an image, POOL/IMAGE, or a file, VOLUME:/path; "" for a unit
	// without a medium, which is removable.
	Source   string `json:"source"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// Offline has the unit say that it is not ready.
	Offline   bool `json:"offline,omitempty"`
	Removable bool `json:"removable,omitempty"`
	// WriteThrough makes each write durable before it is answered.
	WriteThrough bool `json:"write_through,omitempty"`
	// BlockSize is 512 or 4096; 0 is the image's own.
	BlockSize uint32 `json:"block_size,omitempty"`
	// Vendor, Product, Revision and Serial are what INQUIRY says; "" for what
	// follows from the image.
	Vendor   string `json:"vendor,omitempty"`
	Product  string `json:"product,omitempty"`
	Revision string `json:"revision,omitempty"`
	Serial   string `json:"serial,omitempty"`
	// SCSIID is the unit's T10 identifier, for one that moves here from elsewhere: hosts
	// with multipath then name the disk by it. "": there is none.
	SCSIID string `json:"scsi_id,omitempty"`
	// NAA is the unit's NAA designator in place of its own, likewise: 16 or 32 hexadecimal
	// digits. Hosts know the disk by it, after a 3.
	NAA string `json:"naa,omitempty"`
	// Parameters are further ones of tgt, by its names, and numbers.
	Parameters map[string]string `json:"parameters,omitempty"`
	// ModePages are shown in place of the usual ones, as ParseModePage reads them.
	ModePages []string `json:"mode_pages,omitempty"`
	// ACL narrows who sees the unit; without a rule all who use the target do.
	ACL ACL `json:"acl,omitzero"`
	// Limits hold for all initiators together, PerInitiator for each.
	Limits       IOLimits `json:"limits,omitzero"`
	PerInitiator IOLimits `json:"per_initiator,omitzero"`
}

// IOLimits bound what is read and written; 0 is no limit.
type IOLimits struct {
	IOPS      uint64 `json:"iops,omitempty"`      // commands a second
	Bandwidth uint64 `json:"bandwidth,omitempty"` // bytes a second
	// BurstMS is how many milliseconds' worth may be done at once after a rest; 0
	// is a second's.
	BurstMS uint64 `json:"burst_ms,omitempty"`
}

// LUN returns the unit of a number, nil if there is none.
func (t *Target) LUN(number uint8) *LUN {
	if i, ok := t.find(number); ok {
		return &t.LUNs[i]
	}
	return nil
}

func (t *Target) find(number uint8) (int, bool) {
	return slices.BinarySearchFunc(t.LUNs, number, func(l LUN, n uint8) int { return int(l.Number) - int(n) })
}

// WriteProtected tells whether initiators can not write to the unit: it is read-only, or a
// snapshot.
func (l *LUN) WriteProtected() bool {
	_, snapshot := CutSnapshot(l.Source)
	return l.ReadOnly || snapshot != ""
}

// AddLUN adds a unit; its number must be free.
func (t *Target) AddLUN(l LUN) error {
	i, ok := t.find(l.Number)
	if ok {
		return ashlar.E("add", ashlar.Exist, fmt.Sprintf("LUN %d of %s", l.Number, t.Name), nil)
	}
	t.LUNs = slices.Insert(t.LUNs, i, l)
	return nil
}

// RemoveLUN takes a unit away. What is behind it stays.
func (t *Target) RemoveLUN(number uint8) error {
	i, ok := t.find(number)
	if !ok {
		return ashlar.E("remove", ashlar.NotExist, fmt.Sprintf("LUN %d of %s", number, t.Name), nil)
	}
	t.LUNs = slices.Delete(t.LUNs, i, i+1)
	return nil
}

// FreeLUN returns the lowest free number from 1 on.
func (t *Target) FreeLUN() (uint8, error) {
	for n := 1; n <= LUNMax; n++ {
		if _, ok := t.find(uint8(n)); !ok {
			return uint8(n), nil
		}
	}
	return 0, ashlar.E("add LUN", ashlar.TooBig, t.Name, fmt.Errorf("all numbers up to %d are taken", LUNMax))
}

// check brings a target into its one form and refuses what is wrong in it.
func (t *Target) check() error {
	name, err := ParseKnownName(t.Name)
	if err != nil {
		return err
	}
	t.Name = name
	if t.ID == 0 {
		return ashlar.E("target", ashlar.Invalid, t.Name, errors.New("it has no number"))
	}
	if err := t.ACL.check(); err != nil {
		return about("target "+t.Name, err)
	}
	if len(t.Accounts) > TargetAccountsMax {
		return ashlar.E("target", ashlar.TooBig, t.Name, fmt.Errorf("at most %d incoming accounts", TargetAccountsMax))
	}
	if t.SessionsMax > TargetSessionsMax {
		return ashlar.E("target", ashlar.Invalid, t.Name, fmt.Errorf("%d sessions; at most %d", t.SessionsMax, TargetSessionsMax))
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

// about says of what a wrong value is. The kind stays.
func about(what string, err error) error {
	return ashlar.E("", ashlar.KindOf(err), what, err)
}

// inquiry are the text fields of INQUIRY with their lengths (SPC-4 §6.4.2,
// §7.8.12); the last two have those of tgt.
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

// Shorten cuts the texts of INQUIRY to the length that they may have.
func (l *LUN) Shorten() {
	for _, f := range l.inquiry() {
		*f.value = (*f.value)[:min(len(*f.value), f.max)]
	}
}

// Check refuses what is wrong in a unit, as far as that can be told without a cluster.
func (l *LUN) Check() error {
	invalid := func(format string, a ...any) error {
		return ashlar.E("", ashlar.Invalid, "", fmt.Errorf(format, a...))
	}
	for _, f := range l.inquiry() {
		if len(*f.value) > f.max {
			return invalid("%s %q has %d characters, at most %d", f.name, *f.value, len(*f.value), f.max)
		}
		if strings.IndexFunc(*f.value, func(r rune) bool { return r < ' ' || r > '~' || r == '"' }) >= 0 {
			return invalid("%s %q has characters that are not ASCII, or a quote", f.name, *f.value)
		}
	}
	if l.NAA = strings.ToLower(l.NAA); l.NAA != "" {
		if err := checkNAA(l.NAA); err != nil {
			return err
		}
	}
	if l.Source == "" && !l.Removable {
		return invalid("give what is behind it, POOL/IMAGE or VOLUME:/path; only a removable one may have no medium")
	}
	if l.Source != "" {
		if _, err := ParseSource(l.Source); err != nil {
			return err
		}
	}
	if l.BlockSize != 0 && l.BlockSize != 512 && l.BlockSize != 4096 {
		return invalid("block size %d; want 512 or 4096", l.BlockSize)
	}
	if len(l.Parameters) > lunParametersMax {
		return invalid("%d parameters, at most %d", len(l.Parameters), lunParametersMax)
	}
	for k, v := range l.Parameters {
		if len(v) > lunParameterLenMax {
			return invalid("parameter %s has %d bytes, at most %d", k, len(v), lunParameterLenMax)
		}
	}
	for _, p := range l.ModePages {
		if _, _, _, err := ParseModePage(p); err != nil {
			return err
		}
	}
	if err := errors.Join(l.Limits.check(), l.PerInitiator.check()); err != nil {
		return err
	}
	return l.ACL.check()
}

func (l *IOLimits) check() error {
	if l.IOPS > iopsMax || l.Bandwidth > bandwidthMax || l.BurstMS > burstMax {
		return ashlar.E("", ashlar.Invalid, "", errors.New("a limit is beyond what any machine does, or a burst longer than an hour; 0 is no limit"))
	}
	if l.IOPS == 0 && l.Bandwidth == 0 && l.BurstMS > 0 {
		return ashlar.E("", ashlar.Invalid, "", errors.New("a burst without a limit has no meaning"))
	}
	return nil
}
