package iscsi_test

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// I-9: a write that was on its way while its initiator gave it up, wrote by another path
// and overwrote that is not executed when it arrives.
func TestALateWriteIsNotExecuted(t *testing.T) {
	for _, there := range []bool{false, true} {
		s, addr := serve(t, newDirectory(t), iscsi.Options{})
		late := dial(t, addr, iscsitest.Options{Initiator: "iqn.2026-01.com.example:late"})
		other := dial(t, addr, iscsitest.Options{Initiator: "iqn.2026-01.com.example:other"})
		first, second := pattern(512, 1), pattern(512, 2)
		cmd := write(5, first)
		w, _ := late.PDU(cmd)
		for _, data := range [][]byte{first, second} {
			if r := do(t, other, write(5, data)); r.Status != 0 {
				t.Fatalf("write: %+v", r)
			}
		}
		if err := late.Send(w); err != nil {
			t.Fatal(err)
		}
		p, err := late.Receive()
		if err != nil || p.Opcode() != pdu.NopIn {
			t.Fatalf("the initiator is sent opcode %#x, not asked: %v", p.Opcode(), err)
		}
		want := second
		if there {
			want = first
			if _, err := late.Handle(p); err != nil {
				t.Fatal(err)
			}
			if p, err = late.Receive(); err != nil || p.Opcode() != pdu.Response || p.Header[3] != 0 {
				t.Fatalf("opcode %#x, status %d: %v", p.Opcode(), p.Header[3], err)
			}
		} else {
			_ = late.Close()
			eventually(t, "its end", func() bool { return len(s.Sessions()) == 1 })
		}
		if r := do(t, other, read(5, 1)); !bytes.Equal(r.In, want) {
			t.Errorf("there: %v; the block has what it had not to have", there)
		}
	}
}
