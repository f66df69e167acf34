package iscsi_test

import (
	"context"
	"errors"
	"io"
	"maps"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

const names = "InitiatorName=iqn.2026-01.com.example:a\x00TargetName=" + target + "\x00"

func connect(t testing.TB, addr string) *iscsitest.Conn {
	t.Helper()
	c, err := iscsitest.Connect(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// RFC 7143 §13: what is answered to each key.
func TestKeysAreNegotiated(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{MaxConnections: 4, ErrorRecoveryLevel: 1})
	for _, c := range []struct{ key, offer, want string }{
		{"HeaderDigest", "CRC32C,None", "CRC32C"}, // §13.1
		{"HeaderDigest", "None,CRC32C", "None"},
		{"HeaderDigest", "X-other,None", "None"},
		{"DataDigest", "X-other", "Reject"},
		{"MaxConnections", "8", "4"}, // §13.2
		{"MaxConnections", "2", "2"},
		{"MaxConnections", "0", "Reject"},
		{"InitialR2T", "Yes", "Yes"}, // §13.10
		{"InitialR2T", "No", "No"},
		{"InitialR2T", "yes", "Reject"},
		{"ImmediateData", "No", "No"}, // §13.11
		{"ImmediateData", "Yes", "Yes"},
		{"MaxRecvDataSegmentLength", "8192", "262144"}, // §13.12: each declares its own
		{"MaxRecvDataSegmentLength", "511", "Reject"},
		{"MaxBurstLength", "16777215", "16776192"}, // §13.13
		{"MaxBurstLength", "0x1000", "4096"},
		{"FirstBurstLength", "65536", "65536"}, // §13.14
		{"DefaultTime2Wait", "2", "2"},         // §13.15
		{"DefaultTime2Retain", "3600", "20"},   // §13.16
		{"MaxOutstandingR2T", "3", "3"},        // §13.17
		{"MaxOutstandingR2T", "65535", "16"},
		{"DataPDUInOrder", "No", "Yes"},                               // §13.18
		{"DataSequenceInOrder", "No", "Yes"},                          // §13.19
		{"ErrorRecoveryLevel", "2", "1"},                              // §13.20
		{"X-com.example.key", "1", "NotUnderstood"},                   // §13.22
		{"TaskReporting", "FastAbort,ResponseFence", "ResponseFence"}, // §13.23
		{"iSCSIProtocolLevel", "31", "2"},                             // §13.24, RFC 7144 §7.1.1
		{"iSCSIProtocolLevel", "1", "1"},
		{"IFMarker", "Yes", "No"}, // §13.25
		{"OFMarkInt", "2048", "Reject"},
		{"SendTargets", "All", "Reject"}, // §13.3: not in a login
	} {
		i := connect(t, addr)
		if stage, err := i.Round(1, 1, []byte(names)); err != nil || stage != 1 {
			t.Fatal(stage, err)
		}
		maps.DeleteFunc(i.Keys, func(string, string) bool { return true })
		if _, err := i.Round(1, 3, pdu.AppendText(nil, c.key, c.offer)); err != nil || i.Keys[c.key] != c.want {
			t.Errorf("%s=%s is answered with %q, %v; want %q", c.key, c.offer, i.Keys[c.key], err, c.want)
		}
		_ = i.Close()
	}
}

// RFC 7143 §6.3: a key is negotiated once.
func TestKeyTwiceEndsTheLogin(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := connect(t, addr)
	_, err := c.Round(1, 1, []byte(names+"InitialR2T=No\x00InitialR2T=No\x00"))
	wantStatus(t, err, pdu.InitiatorError)
}

func wantStatus(t testing.TB, err error, want pdu.Status) *iscsitest.LoginError {
	t.Helper()
	var l *iscsitest.LoginError
	if !errors.As(err, &l) || l.Status != want {
		t.Fatalf("login: %v, want status %04x", err, uint16(want))
	}
	return l
}

// RFC 7143 §11.13.5: the status says why a login failed.
func TestLoginsAreRefusedWithTheirReason(t *testing.T) {
	d := newDirectory(t)
	_, addr := serve(t, d, iscsi.Options{})
	for text, want := range map[string]pdu.Status{
		"": pdu.MissingParameter,
		"InitiatorName=iqn.2026-01.com.example:a\x00":                                             pdu.MissingParameter,
		"InitiatorName=someone\x00TargetName=" + target + "\x00":                                  pdu.MissingParameter,
		"InitiatorName=iqn.2026-01.com.example:a\x00TargetName=iqn.2026-01.com.example:other\x00": pdu.NotFound,
		names + "SessionType=Other\x00":                                                           pdu.SessionType,
		"no key":                                                                                  pdu.InitiatorError,
	} {
		_, err := connect(t, addr).Round(1, 3, []byte(text))
		wantStatus(t, err, want)
	}
	c := connect(t, addr)
	c.TSIH = 4711
	_, err := c.Round(1, 3, []byte(names))
	wantStatus(t, err, pdu.NoSession)
	_, err = connect(t, addr).Round(1, 2, []byte(names))
	wantStatus(t, err, pdu.InvalidRequest)
	for kind, want := range map[ashlar.Kind]pdu.Status{
		ashlar.Permission: pdu.Forbidden, ashlar.NotReady: pdu.Unavailable, ashlar.Overloaded: pdu.OutOfResources, ashlar.IO: pdu.TargetError,
	} {
		_, addr := serve(t, &refusing{d, kind}, iscsi.Options{})
		_, err := connect(t, addr).Round(1, 3, []byte(names))
		wantStatus(t, err, want)
	}
}

// RFC 7143 §11.12.5: a version that is not 0 is refused.
func TestOtherVersionIsRefused(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := connect(t, addr)
	p := &iscsitest.PDU{Data: []byte(names)}
	p.Header[0], p.Header[1], p.Header[2], p.Header[3] = 0x43, 0x87, 2, 1
	a, err := c.Call(p)
	if err != nil || a.Header[36] != 2 || a.Header[37] != 5 {
		t.Fatalf("%v, %v", a, err)
	}
}

// RFC 7143 §11.13.5, §13.8: redirection names where to go.
func TestLoginIsRedirected(t *testing.T) {
	d := newDirectory(t)
	d.access.Redirect = &iscsi.Redirect{Addr: "192.0.2.7:3260,2"}
	_, addr := serve(t, d, iscsi.Options{})
	_, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{Target: target})
	if l := wantStatus(t, err, pdu.MovedTemporarily); l.Keys["TargetAddress"] != "192.0.2.7:3260,2" {
		t.Fatalf("redirected to %v", l.Keys)
	}
	d.change(func(a *iscsi.Access) { a.Redirect = &iscsi.Redirect{Addr: "192.0.2.7:3260,2", Permanent: true} })
	_, err = iscsitest.Dial(t.Context(), addr, iscsitest.Options{Target: target})
	wantStatus(t, err, pdu.MovedPermanently)
}

// RFC 7143 §13.9: the first answer names the portal group.
func TestLoginNamesThePortalGroup(t *testing.T) {
	d := newDirectory(t)
	d.access.Group, d.access.Alias = 7, "a disk"
	_, addr := serve(t, d, iscsi.Options{})
	c := connect(t, addr)
	if _, err := c.Round(0, 1, []byte(names)); err != nil || c.Keys["TargetPortalGroupTag"] != "7" || c.Keys["TargetAlias"] != "a disk" {
		t.Fatalf("%v, %v", c.Keys, err)
	}
}

// RFC 7143 §6.3.5: a login with the same name and ISID takes the place of the
// older iSCSI session; another ISID is another one.
func TestNewLoginTakesThePlaceOfTheOldOne(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	old := dial(t, addr, iscsitest.Options{ISID: [6]byte{0x80, 1}})
	other := dial(t, addr, iscsitest.Options{ISID: [6]byte{0x80, 2}})
	again := dial(t, addr, iscsitest.Options{ISID: [6]byte{0x80, 1}})
	if _, err := old.Receive(); err == nil {
		t.Fatal("the old connection lives on")
	}
	for _, c := range []*iscsitest.Conn{other, again} {
		if r := do(t, c, read(0, 1)); r.Status != 0 {
			t.Fatalf("%+v", r)
		}
	}
	if n := len(s.Sessions()); n != 2 {
		t.Fatalf("%d iSCSI sessions", n)
	}
}

func TestTargetLimitsItsSessions(t *testing.T) {
	d := newDirectory(t)
	d.access.SessionsMax = 1
	_, addr := serve(t, d, iscsi.Options{})
	dial(t, addr, iscsitest.Options{})
	_, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{Target: target, ISID: [6]byte{1}})
	wantStatus(t, err, pdu.OutOfResources)
	dial(t, addr, iscsitest.Options{}) // in place of the first
}

// RFC 7143 §11.12.2: text that does not fit goes on in the next request.
func TestLoginTextGoesOn(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := connect(t, addr)
	half := len(names) / 2
	p := &iscsitest.PDU{Data: []byte(names[:half])}
	p.Header[0], p.Header[1] = 0x43, pdu.Continue|1<<2|1
	a, err := c.Call(p)
	if err != nil || a.Header[1]&pdu.Transit != 0 || len(a.Data) != 0 || a.Header[36] != 0 {
		t.Fatalf("%v, %v", a, err)
	}
	if stage, err := c.Round(1, 3, []byte(names[half:])); err != nil || stage != 3 {
		t.Fatal(stage, err)
	}
}

// Nothing but a login may come first (RFC 7143 §6.3).
func TestNothingComesBeforeTheLogin(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := connect(t, addr)
	p, _ := c.PDU(read(0, 1))
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	if a, err := c.Receive(); !errors.Is(err, io.EOF) && err == nil {
		t.Fatalf("answered with %v", a)
	}
}

// refusing is a directory that refuses.
type refusing struct {
	*directory
	kind ashlar.Kind
}

func (r *refusing) Access(context.Context, string, *iscsi.Initiator) (*iscsi.Access, error) {
	return nil, ashlar.E("access", r.kind, target, nil)
}
