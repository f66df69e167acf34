package pdu

import (
	"bytes"
	"strings"
	"testing"
)

// RFC 7143 §6.1.
func TestNumbersAndBinaryValues(t *testing.T) {
	for s, want := range map[string]uint32{"0": 0, "65536": 65536, "0x1F": 31, "0XfF": 255} {
		if n, err := ParseNumber(s); err != nil || n != want {
			t.Errorf("%s: %d, %v", s, n, err)
		}
	}
	for _, s := range []string{"", "-1", "+1", "0x", "0xg", "4294967296", "1 "} {
		if n, err := ParseNumber(s); err == nil {
			t.Errorf("%q is %d", s, n)
		}
	}
	for s, want := range map[string]string{"0x0aFF": "\x0a\xff", "0xabc": "\x0a\xbc", "0bAQID": "\x01\x02\x03", "258": "\x01\x02"} {
		if b, err := ParseBinary(s); err != nil || string(b) != want {
			t.Errorf("%s: %x, %v", s, b, err)
		}
	}
	for _, s := range []string{"", "0x", "0b", "0xzz", "zz", "0x" + strings.Repeat("00", BinaryMax+1)} {
		if b, err := ParseBinary(s); err == nil {
			t.Errorf("%q is %x", s, b)
		}
	}
}

// RFC 1982: numbers go round.
func TestSequenceNumbersGoRound(t *testing.T) {
	if !Before(0xffffffff, 0) || Before(0, 0xffffffff) || Before(5, 5) || !Before(5, 6) {
		t.Fatal("wrong order")
	}
}

// RFC 7143 §11.2.2.
func TestAdditionalHeaders(t *testing.T) {
	a, err := ParseAdditional([]byte{0, 5, 2, 0, 0, 0, 2, 0, 0, 4, 1, 0, 7, 8, 9, 0})
	if err != nil || !a.HasRead || a.ReadLength != 512 || !bytes.Equal(a.CDB, []byte{7, 8, 9}) {
		t.Fatalf("%+v, %v", a, err)
	}
}

func FuzzText(f *testing.F) {
	f.Add([]byte("HeaderDigest=CRC32C,None\x00MaxBurstLength=0x100\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		pairs, err := ParseText(b)
		if err != nil {
			return
		}
		var again []byte
		for _, p := range pairs {
			again = AppendText(again, p.Key, p.Value)
			_, _ = ParseNumber(p.Value)
			if b, err := ParseBinary(p.Value); err == nil && len(b) > BinaryMax {
				t.Fatalf("%d bytes of binary value", len(b))
			}
		}
		back, err := ParseText(again)
		if err != nil || len(back) != len(pairs) {
			t.Fatalf("%q becomes %q", b, again)
		}
	})
}

func FuzzAdditional(f *testing.F) {
	f.Add([]byte{0, 5, 2, 0, 0, 0, 2, 0, 0, 4, 1, 0, 7, 8, 9, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := ParseAdditional(b); err == nil && len(a.CDB) > len(b) {
			t.Fatal("more than there was")
		}
	})
}
