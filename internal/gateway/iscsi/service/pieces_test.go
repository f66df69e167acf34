package service

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// large returns a WRITE(16) that does not fit into one message, and its data.
func large(v byte) (cdb, data []byte) {
	cdb = make([]byte, 16)
	cdb[0] = 0x8a
	binary.BigEndian.PutUint32(cdb[10:], 3000)
	return cdb, bytes.Repeat([]byte{v}, 3000*512)
}

// gone is an initiator that has given its command up.
type gone struct{}

func (gone) Waits(context.Context) bool { return false }

// I-9: a write that its initiator has given up, wrote by another path and overwrote does
// not land, however large it is.
func TestALateWriteInPiecesIsNotExecuted(t *testing.T) {
	t.Parallel()
	w := newWorld()
	members, c := w.two(t)
	owner := w.owner(t)
	other := 1 - owner
	cdb, first := large(1)
	_, second := large(2)
	for _, data := range [][]byte{first, second} {
		for i := range c {
			if r := do(t, c[i], 1, 0, data, cdb...); r.Status != 0 {
				t.Fatalf("write: %+v", r)
			}
		}
	}
	s := members[other].gateway.Load().now.Load()
	var r *route
	for _, u := range s.guide.Load().units {
		r = u.image.units[u.scsi]
	}
	a, err := r.Do(t.Context(), &scsi.Request{
		Action: scsi.Execute, Target: disk1, Nexus: scsi.NexusID{Initiator: "iqn.2026-01.com.example:late", Port: s.view.port},
		Revision: scsi.AnyRevision, Command: &scsi.Command{LUN: [8]byte{1: 1}, CDB: cdb, Out: first, Since: 1, Waiter: gone{}},
	})
	if err != nil || a.Status != scsi.Busy {
		t.Errorf("the late write ends with %+v, %v", a, err)
	}
	for _, block := range []byte{0, 0xff} {
		if r := do(t, c[owner], 1, 512, nil, 0x28, 0, 0, 0, 0, block, 0, 0, 1, 0); !bytes.Equal(r.In, second[:512]) {
			t.Errorf("block %d has %d", block, r.In[0])
		}
	}
}

// What changes between the pieces of a write has no piece be done twice, over what
// another initiator has written since; and what aborts the write ends it.
func TestAPieceIsWrittenOnce(t *testing.T) {
	t.Parallel()
	w := newWorld()
	members, c := w.two(t)
	owner := w.owner(t)
	other := 1 - owner
	small := func(block uint16) []byte {
		return []byte{0x2a, 0, 0, 0, byte(block >> 8), byte(block), 0, 0, 1, 0}
	}
	newer := bytes.Repeat([]byte{9}, 512)
	key := make([]byte, 24)
	key[15] = 5
	cdb, data := large(1)
	for _, abort := range []bool{false, true} {
		do(t, c[other], 1, 0, nil, 0, 0, 0, 0, 0, 0)
		reached, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
		between := func() {
			close(reached)
			select {
			case <-goOn:
			case <-t.Context().Done():
			}
		}
		members[other].answered.Store(&between)
		var r *iscsitest.Result
		var err error
		go func() {
			defer close(ended)
			r, err = c[other].Do(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: cdb, Out: data})
		}()
		<-reached
		if r := do(t, c[owner], 1, 0, key, 0x5f, 6, 0, 0, 0, 0, 0, 0, 24, 0); r.Status != 0 { // register
			t.Errorf("register: %+v", r)
		}
		if abort {
			if got, err := c[owner].Manage(5, [8]byte{1: 1}, 0); got != 0 || err != nil { // LOGICAL UNIT RESET
				t.Errorf("reset: %d, %v", got, err)
			}
		}
		for _, block := range []uint16{0, 2999} {
			if r := do(t, c[owner], 1, 0, newer, small(block)...); r.Status != 0 {
				t.Errorf("write: %+v", r)
			}
		}
		close(goOn)
		<-ended
		if err != nil || (r.Status == 0) == abort {
			t.Errorf("abort: %v; the write ends with %+v, %v", abort, r, err)
		}
		for block, want := range map[uint16]byte{0: 9, 2998: 1, 2999: 1} {
			if abort && block == 2999 {
				want = 9
			}
			read := small(block)
			read[0] = 0x28
			if r := do(t, c[owner], 1, 512, nil, read...); r.In[0] != want {
				t.Errorf("abort: %v; block %d has %d, not %d", abort, block, r.In[0], want)
			}
		}
	}
}
