package scsi

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestSenseData(t *testing.T) {
	for _, c := range []struct {
		what              string
		f                 *fault
		fixed, descriptor string
	}{
		{
			"no more than a code", faultNoMedium,
			"700002000000000a000000003a0000000000",
			"72023a0000000000",
		},
		{
			"an LBA that is not there", outOfRange(0x1234),
			"f00005000012340a00000000210000000000",
			"720521000000000c" + "000a80000000000000001234",
		},
		{
			"an LBA too long for the fixed format", outOfRange(1 << 40),
			"700005000000000a00000000210000000000",
			"720521000000000c" + "000a80000000010000000000",
		},
		{
			"a bit of the CDB", invalidBit(1, 7),
			"700005000000000a00000000240000cf0001",
			"7205240000000008" + "02060000cf000100",
		},
		{
			"a byte of the parameter list", invalidList(20),
			"700005000000000a00000000260000800014",
			"7205260000000008" + "0206000080001400",
		},
	} {
		if got := fmt.Sprintf("%x", c.f.appendSense(nil, false)); got != c.fixed {
			t.Errorf("%s, fixed (SPC-4 §4.5.3):\n got %s\nwant %s", c.what, got, c.fixed)
		}
		if got := fmt.Sprintf("%x", c.f.appendSense(nil, true)); got != c.descriptor {
			t.Errorf("%s, descriptors (SPC-4 §4.5.2):\n got %s\nwant %s", c.what, got, c.descriptor)
		}
	}
}

func TestErrorsOfADeviceBecomeSenseData(t *testing.T) {
	for _, c := range []struct {
		err         error
		read, write string
	}{
		{ashlar.IO, "11/00", "0c/00"},
		{ashlar.Corrupt, "11/00", "0c/00"},
		{ashlar.NoSpace, "27/07", "27/07"},
		{ashlar.Quota, "27/07", "27/07"},
		{ashlar.ReadOnly, "27/00", "27/00"},
		{ashlar.Unreachable, "status 08", "status 08"},
		{context.DeadlineExceeded, "status 08", "status 08"},
		{ashlar.NoSession, "04/0a", "04/0a"},
		{ashlar.Range, "21/00", "21/00"},
		{ashlar.Invalid, "44/00", "44/00"},
		{errors.New("surprise"), "44/00", "44/00"},
		{context.Canceled, "no response", "no response"},
	} {
		f := setup(t, Config{}, 512)
		n := f.nexus("a", 1)
		f.dev.Before = func(context.Context, string) error { return c.err }
		if got := do(n, cdb10(0x28, 0, 0, 1)).String(); got != c.read {
			t.Errorf("%v while reading: %s, want %s", c.err, got, c.read)
		}
		if got := do(n, cdb10(0x2a, 0, 0, 1), make([]byte, 512)...).String(); got != c.write {
			t.Errorf("%v while writing: %s, want %s", c.err, got, c.write)
		}
	}
}

// SPC-4 §6.39: what REQUEST SENSE returns is told with that.
func TestRequestSenseTakesAUnitAttention(t *testing.T) {
	f := setup(t, Config{}, 512)
	n, err := f.target.Open(t.Context(), initiator("a", 1))
	if err != nil {
		t.Fatal(err)
	}
	if r := want(t, do(n, "03 00 00 00 ff 00"), "good"); r.In[2] != 6 || r.In[12] != 0x29 {
		t.Errorf("REQUEST SENSE returned %x", r.In)
	}
	if r := want(t, do(n, "03 01 00 00 ff 00"), "good"); r.In[0] != 0x72 || r.In[1] != 0 {
		t.Errorf("REQUEST SENSE with DESC returned %x", r.In)
	}
	want(t, do(n, "00 00 00 00 00 00"), "good")
}
