package iscsi

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// RFC 7143 Appendix A: digests of the examples there, in the order of the wire.
func TestDigestsOfTheStandard(t *testing.T) {
	c := &conn{p: connParams{headerDigest: true, dataDigest: true}}
	up, down := make([]byte, 32), make([]byte, 32)
	for i := range up {
		up[i], down[31-i] = byte(i), byte(i)
	}
	for _, e := range []struct{ data, want []byte }{
		{make([]byte, 32), []byte{0xaa, 0x36, 0x91, 0x8a}},
		{bytes.Repeat([]byte{0xff}, 32), []byte{0x43, 0xab, 0xa8, 0x62}},
		{up, []byte{0x4e, 0x79, 0xdd, 0x46}},
		{down, []byte{0x5c, 0xdb, 0x3f, 0x11}},
	} {
		p := outgoing{data: e.data}
		c.finish(&p)
		if got := p.tail[:p.tailed]; !bytes.Equal(got, e.want) {
			t.Errorf("digest of % x is % x, want % x", e.data, got, e.want)
		}
	}
	var p outgoing
	*p.header() = pdu.Header{0: 0x01, 1: 0xc0, 16: 0x14, 22: 0x04, 27: 0x14, 31: 0x18, 32: 0x28, 40: 0x02}
	if c.finish(&p); !bytes.Equal(p.head[pdu.HeaderSize:], []byte{0x56, 0x3a, 0x96, 0xd9}) {
		t.Errorf("digest of the READ (10) is % x", p.head[pdu.HeaderSize:])
	}
}
