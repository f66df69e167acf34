package iscsi_test

import (
	"maps"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// RFC 7143 §13: what is answered where the target has a value of its own.
func TestTargetsHaveValuesOfTheirOwn(t *testing.T) {
	d := newDirectory(t)
	_, addr := serve(t, d, iscsi.Options{})
	for _, c := range []struct{ key, has, offer, want string }{
		{"HeaderDigest", "None", "CRC32C,None", "None"}, // §13.1
		{"DataDigest", "CRC32C,None", "None,CRC32C", "None"},
		{"DataDigest", "CRC32C", "None,CRC32C", "CRC32C"},
		{"MaxConnections", "3", "8", "3"}, // §13.2: above what Options say
		{"MaxConnections", "60000", "50000", "16"},
		{"InitialR2T", "Yes", "No", "Yes"}, // §13.10
		{"InitialR2T", "No", "Yes", "Yes"},
		{"ImmediateData", "No", "Yes", "No"}, // §13.11
		{"ImmediateData", "Yes", "No", "No"},
		{"MaxRecvDataSegmentLength", "8192", "65536", "8192"}, // §13.12
		{"MaxBurstLength", "65536", "262144", "65536"},        // §13.13
		{"FirstBurstLength", "4096", "65536", "4096"},         // §13.14
		{"DefaultTime2Wait", "5", "2", "5"},                   // §13.15: the longer one
		{"DefaultTime2Wait", "5", "7", "7"},
		{"DefaultTime2Retain", "3", "20", "3"}, // §13.16
		{"ErrorRecoveryLevel", "1", "2", "1"},  // §13.20
	} {
		d.change(func(a *iscsi.Access) { a.Offers = map[string]string{c.key: c.has} })
		i := connect(t, addr)
		if stage, err := i.Round(1, 1, []byte(names)); err != nil || stage != 1 {
			t.Fatal(stage, err)
		}
		maps.DeleteFunc(i.Keys, func(string, string) bool { return true })
		if _, err := i.Round(1, 3, pdu.AppendText(nil, c.key, c.offer)); err != nil || i.Keys[c.key] != c.want {
			t.Errorf("%s=%s at a target that has %s is answered with %q, %v; want %q", c.key, c.offer, c.has, i.Keys[c.key], err, c.want)
		}
		_ = i.Close()
	}
}

// RFC 7143 §13.14: FirstBurstLength is never above MaxBurstLength, in whatever order they come.
func TestFirstBurstIsNoLongerThanOthers(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := connect(t, addr)
	if stage, err := c.Round(1, 3, []byte(names+"FirstBurstLength=65536\x00MaxBurstLength=4096\x00")); err != nil || stage != 3 || c.Keys["FirstBurstLength"] != "4096" {
		t.Fatalf("stage %d, %v, %v", stage, c.Keys, err)
	}
}

// RFC 7143 §6.2: either side may begin. Who names no digest is asked for the one that the
// target wants, and gets in with it only.
func TestTargetAsksForWhatNobodyNamed(t *testing.T) {
	d := newDirectory(t)
	d.access.Offers = map[string]string{"HeaderDigest": "CRC32C", "MaxBurstLength": "32768"}
	_, addr := serve(t, d, iscsi.Options{})
	for answer, want := range map[string]pdu.Status{
		"HeaderDigest=CRC32C\x00MaxBurstLength=16384\x00FirstBurstLength=16384\x00": pdu.LoginOK,
		"HeaderDigest=None\x00MaxBurstLength=16384\x00FirstBurstLength=16384\x00":   pdu.InitiatorError,
		"HeaderDigest=Reject\x00MaxBurstLength=16384\x00FirstBurstLength=16384\x00": pdu.InitiatorError,
		"HeaderDigest=CRC32C\x00MaxBurstLength=65536\x00FirstBurstLength=16384\x00": pdu.InitiatorError,
		"HeaderDigest=CRC32C\x00": pdu.InitiatorError,
	} {
		c := connect(t, addr)
		stage, err := c.Round(1, 3, []byte(names))
		if err != nil || stage != 1 || c.Keys["HeaderDigest"] != "CRC32C" || c.Keys["MaxBurstLength"] != "32768" || c.Keys["FirstBurstLength"] != "32768" {
			t.Fatalf("stage %d, %v, %v", stage, c.Keys, err)
		}
		stage, err = c.Round(1, 3, []byte(answer))
		if want != pdu.LoginOK {
			wantStatus(t, err, want)
		} else if err != nil || stage != 3 {
			t.Errorf("%q leads to stage %d, %v", answer, stage, err)
		}
	}
	_, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{Target: target, Offer: offer("HeaderDigest", "None")})
	wantStatus(t, err, pdu.InitiatorError)
}

// What was agreed to is what happens.
func TestValuesOfATargetHold(t *testing.T) {
	d := newDirectory(t)
	d.access.Offers = map[string]string{
		"HeaderDigest": "CRC32C", "MaxRecvDataSegmentLength": "1024", "MaxXmitDataSegmentLength": "512", "MaxQueueCmd": "8",
	}
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{Offer: offer("HeaderDigest", "None,CRC32C")})
	if r := do(t, c, write(0, pattern(8192, 1))); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
	if n := c.MaxCmdSN - c.ExpCmdSN + 1; n != 8 {
		t.Errorf("a window of %d", n)
	}
	if _, err := c.Start(read(0, 4)); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		if p, err := c.Receive(); err != nil || len(p.Data) != 512 {
			t.Fatalf("%v, %v", p, err)
		}
	}
	p, _ := c.PDU(write(0, pattern(2048, 1)))
	p.Data = pattern(2048, 1)
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	if a, err := c.Receive(); err == nil {
		t.Errorf("more data in a PDU than the target takes is answered with %v", a)
	}
}
