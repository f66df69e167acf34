package tgtadm

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// setting is a value of a target that is offered in negotiation (RFC 7143 §13)
// or decides on its NOP-In PDUs.
type setting struct {
	name   string
	def    string
	lo, hi int    // of a number, if hi is not 0
	words  string // of a word: those there are, separated by spaces
}

// settings in the order in which tgt shows them.
var settings = []setting{
	{"nop_interval", "0", 0, 3600, ""},
	{"nop_count", "0", 0, 3600, ""},
	{"MaxRecvDataSegmentLength", "8192", 512, 1<<24 - 1, ""},
	{"HeaderDigest", "None", 0, 0, "None CRC32C CRC32C,None None,CRC32C"},
	{"DataDigest", "None", 0, 0, "None CRC32C CRC32C,None None,CRC32C"},
	{"InitialR2T", "Yes", 0, 0, "Yes No"},
	{"MaxOutstandingR2T", "1", 1, 65535, ""},
	{"ImmediateData", "Yes", 0, 0, "Yes No"},
	{"FirstBurstLength", "65536", 512, 1<<24 - 1, ""},
	{"MaxBurstLength", "262144", 512, 1<<24 - 1, ""},
	{"DataPDUInOrder", "Yes", 0, 0, "Yes No"},
	{"DataSequenceInOrder", "Yes", 0, 0, "Yes No"},
	{"ErrorRecoveryLevel", "0", 0, 2, ""},
	{"IFMarker", "No", 0, 0, "No"},
	{"OFMarker", "No", 0, 0, "No"},
	{"DefaultTime2Wait", "2", 0, 3600, ""},
	{"DefaultTime2Retain", "20", 0, 3600, ""},
	{"OFMarkInt", "Reject", 0, 0, "Reject"},
	{"IFMarkInt", "Reject", 0, 0, "Reject"},
	{"MaxConnections", "1", 1, 65535, ""},
	{"RDMAExtensions", "Yes", 0, 0, "Yes No"},
	{"TargetRecvDataSegmentLength", "262144", 512, 1<<24 - 1, ""},
	{"InitiatorRecvDataSegmentLength", "262144", 512, 1<<24 - 1, ""},
	{"MaxOutstandingUnexpectedPDUs", "0", 0, 65535, ""},
	{"MaxXmitDataSegmentLength", "8192", 512, 1<<24 - 1, ""},
	{"MaxQueueCmd", "128", 1, 512, ""},
}

// parse returns a value in its one form, and whether it is one.
func (s *setting) parse(v string) (string, bool) {
	if s.hi > 0 {
		n, err := strconv.Atoi(v)
		return v, err == nil && n >= s.lo && n <= s.hi
	}
	for _, w := range fields(s.words) {
		if strings.EqualFold(w, v) {
			return w, true
		}
	}
	return v, false
}

func (s *setting) want() string {
	if s.hi > 0 {
		return fmt.Sprintf("%d to %d", s.lo, s.hi)
	}
	return "one of " + s.words
}

// of returns the value that a target has.
func (s *setting) of(t *admin.Target) string {
	if v, ok := t.Settings[s.name]; ok {
		return v
	}
	return s.def
}

// What Settings keep of a redirect that has no address yet.
const (
	redirectPort   = "RedirectPort"
	redirectReason = "RedirectReason"
	permanently    = "Permanent"
)

// setRedirect changes one of the three values of a redirect. tgt takes them one
// by one, in any order: there is a redirect when there is an address.
func setRedirect(t *admin.Target, name, value string) error {
	host, port, reason := "", t.Settings[redirectPort], t.Settings[redirectReason]
	if r := t.Redirect; r != nil {
		var err error
		if host, port, err = net.SplitHostPort(r.Addr); err != nil {
			return err
		}
		if r.Permanent {
			reason = permanently
		}
	}
	switch name {
	case "redirectaddress":
		host = value
	case "redirectport":
		port = value
	case "redirectreason":
		if value != "Temporary" && value != permanently {
			return invalid("RedirectReason must be Temporary or Permanent, not %q", value)
		}
		reason = value
	}
	addr, err := admin.ParsePortal(net.JoinHostPort(cmp.Or(host, "0.0.0.0"), cmp.Or(port, strconv.Itoa(admin.ISCSIPort))))
	if err != nil {
		return err
	}
	t.Redirect = nil
	delete(t.Settings, redirectPort)
	delete(t.Settings, redirectReason)
	if host != "" {
		t.Redirect = &admin.TargetRedirect{Addr: addr, Permanent: reason == permanently}
		return nil
	}
	if t.Settings == nil {
		t.Settings = map[string]string{}
	}
	if port != "" {
		t.Settings[redirectPort] = port
	}
	if reason == permanently {
		t.Settings[redirectReason] = reason
	}
	return nil
}
