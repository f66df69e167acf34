package iscsi_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// Of commands that arrive together, the first's data is on its way while the next
// is still being read, if there is much of it.
func TestMuchDataDoesNotWaitForTheNextCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirectory(t)
		var reads atomic.Int32
		received := make(chan struct{})
		d.memory.Before = func(_ context.Context, op string) error {
			if op == "read" && reads.Add(1) == 2 {
				<-received
			}
			return nil
		}
		p, stop := inMemory(t, d, iscsi.Options{})
		defer stop()
		c := p.dial()
		if err := c.Login(iscsitest.Options{Target: target}); err != nil {
			t.Fatal(err)
		}
		for range 3 { // unit attentions
			do(t, c, &iscsitest.Command{LUN: lun1, CDB: make([]byte, 6)})
		}
		began := time.Now()
		var together []byte
		for i := range uint32(3) {
			cmd, _ := c.PDU(read(128*i, 128))
			together = append(together, cmd.Header[:]...)
		}
		if _, err := c.Net().Write(together); err != nil {
			t.Fatal(err)
		}
		in, err := c.Receive()
		if err != nil || in.Opcode() != pdu.DataIn {
			t.Fatalf("%+v, %v", in, err)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the first data came after %v", took)
		}
		close(received)
	})
}
