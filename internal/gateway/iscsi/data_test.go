package iscsi_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// offer returns what is offered by default, with some keys changed.
func offer(changed ...string) []pdu.Pair {
	out := append([]pdu.Pair{}, iscsitest.Offered...)
	for i := 0; i < len(changed); i += 2 {
		for j := range out {
			if out[j].Key == changed[i] {
				out[j].Value = changed[i+1]
			}
		}
	}
	return out
}

// RFC 7143 §4.2.5.2, §13.10, §13.11, §13.13, §13.14: every way for data to go.
func TestDataArrivesInEveryWayThatWasAgreed(t *testing.T) {
	d := newDirectory(t)
	_, addr := serve(t, d, iscsi.Options{})
	for _, keys := range [][]string{
		{},
		{"InitialR2T", "Yes"},
		{"ImmediateData", "No"},
		{"InitialR2T", "Yes", "ImmediateData", "No"},
		{"FirstBurstLength", "4096", "MaxBurstLength", "8192", "MaxRecvDataSegmentLength", "1024"},
		{"InitialR2T", "Yes", "MaxOutstandingR2T", "5", "MaxBurstLength", "65536"},
		{"HeaderDigest", "CRC32C", "DataDigest", "CRC32C"},
		{"HeaderDigest", "CRC32C,None", "MaxRecvDataSegmentLength", "512"},
		{"DataDigest", "CRC32C"},
	} {
		t.Run(fmt.Sprint(keys), func(t *testing.T) {
			c := dial(t, addr, iscsitest.Options{Offer: offer(keys...)})
			for i, size := range []int{512, 4096, 262144, 262656, 1 << 20, 3 << 20} {
				for _, how := range []string{"immediate", "unsolicited", "solicited"} {
					data := pattern(size, uint64(i))
					w := write(uint32(i), data)
					w.Solicited, w.Unsolicited = how == "solicited", how == "unsolicited"
					if r := do(t, c, w); r.Status != 0 || r.Residual != 0 {
						t.Fatalf("%s write of %d bytes: %+v", how, size, r)
					}
					if r := do(t, c, read(uint32(i), uint16(size/512))); r.Status != 0 || !bytes.Equal(r.In, data) {
						t.Fatalf("%s write of %d bytes: read back status %d, %d bytes", how, size, r.Status, len(r.In))
					}
				}
			}
		})
	}
}

// RFC 7143 §4.2.2.1: answers come as commands end, each to its tag.
func TestManyCommandsAtOnce(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	const depth = 64
	cmds := map[uint32][]byte{}
	for i := range depth {
		data := pattern(4096, uint64(i))
		tag, err := c.Start(write(uint32(i*8), data))
		if err != nil {
			t.Fatal(err)
		}
		cmds[tag] = data
	}
	for range depth {
		r, err := c.Wait()
		if err != nil || r.Status != 0 || cmds[r.Tag] == nil {
			t.Fatalf("write: %+v, %v", r, err)
		}
		delete(cmds, r.Tag)
	}
	for i := range depth {
		if r := do(t, c, read(uint32(i*8), 8)); !bytes.Equal(r.In, pattern(4096, uint64(i))) {
			t.Fatalf("block %d is not what was written", i)
		}
	}
}

// RFC 7143 §13.17, §13.19: as many bursts are asked for ahead as was agreed to, and
// answered in their order.
func TestBurstsAreAskedForAhead(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{Offer: offer("InitialR2T", "Yes", "ImmediateData", "No", "MaxBurstLength", "4096", "MaxOutstandingR2T", "3")})
	for _, wrong := range []bool{false, true} {
		data := pattern(5*4096, 4)
		w := write(0, data)
		tag, err := c.Start(w)
		if err != nil {
			t.Fatal(err)
		}
		var asked []*iscsitest.PDU
		receive := func() {
			t.Helper()
			p, err := c.Receive()
			if err != nil || p.Opcode() != pdu.R2T || p.Get(pdu.R2TSN) != uint32(len(asked)) || p.Get(pdu.BufferOffset) != uint32(4096*len(asked)) {
				t.Fatalf("after %d: %v, %v", len(asked), p, err)
			}
			asked = append(asked, p)
		}
		for range 3 {
			receive()
		}
		for i := 0; i < len(asked); i++ {
			p := iscsitest.DataOut(tag, asked[i].Get(pdu.TransferTag), 0, 4096*i, data[4096*i:4096*(i+1)], true)
			p.SetLUN(lun1)
			if wrong && i == 1 {
				p.Set(pdu.BufferOffset, 0)
			}
			if err := c.Send(p); err != nil {
				t.Fatal(err)
			}
			if len(asked) < 5 && !(wrong && i >= 1) {
				receive()
			}
		}
		r, err := c.Wait()
		if err != nil || r.Tag != tag || (r.Status != 0) != wrong || wrong && len(asked) != 4 {
			t.Fatalf("wrong: %v: %+v, %v; %d bursts", wrong, r, err, len(asked))
		}
		if r := do(t, c, read(0, 40)); !bytes.Equal(r.In, data) { // what comes late belongs to nobody else
			t.Fatal("not what was written")
		}
	}
}

// RFC 7143 §13.19: with recovery only the last request for data can be repeated.
func TestWithRecoveryOneBurstIsAskedFor(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{ErrorRecoveryLevel: 1})
	for _, keys := range []string{"MaxOutstandingR2T=4\x00ErrorRecoveryLevel=1\x00", "ErrorRecoveryLevel=1\x00MaxOutstandingR2T=4\x00"} {
		c := connect(t, addr)
		if _, err := c.Round(1, 3, []byte(names+keys)); err != nil || c.Keys["MaxOutstandingR2T"] != "1" {
			t.Errorf("%q: %v, %v", keys, c.Keys, err)
		}
	}
}
