package iscsi_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// lateListener has the first connection that ends take its time over it, as on a busy machine.
type lateListener struct {
	net.Listener
	ctx  context.Context
	once atomic.Bool
}

func (l *lateListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &lateConn{c.(*net.TCPConn), l}, nil
}

type lateConn struct {
	*net.TCPConn
	l *lateListener
}

var _ syscall.Conn = (*lateConn)(nil)

func (c *lateConn) Close() error {
	if c.l.once.CompareAndSwap(false, true) {
		select {
		case <-time.After(300 * time.Millisecond):
		case <-c.l.ctx.Done():
		}
	}
	return c.TCPConn.Close()
}

// SAM-5 §6.3.4, for an initiator that comes back under another ISID, as libiscsi does.
func TestWhatADroppedSessionHeldIsFreeForTheNext(t *testing.T) {
	for name, x := range map[string]struct{ hold, then []byte }{
		"medium":      {[]byte{0x1e, 0, 0, 0, 1, 0}, []byte{0x1b, 0, 0, 0, 2, 0}},
		"reservation": {[]byte{0x16, 0, 0, 0, 0, 0}, []byte{0x16, 0, 0, 0, 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			unit, err := scsi.NewUnit(t.Context(), scsi.Config{ID: 1, Removable: true}, scsitest.New(1<<20, 512))
			if err != nil {
				t.Fatal(err)
			}
			device := scsi.NewTarget(target)
			if err := device.AddUnit(1, unit); err != nil {
				t.Fatal(err)
			}
			s, _ := serve(t, &directory{access: iscsi.Access{Group: 1, Open: device.Open}}, iscsi.Options{})
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			go func() { _ = s.Serve(t.Context(), &lateListener{Listener: ln, ctx: t.Context()}) }()
			status := func(isid byte, cdb []byte) (*iscsitest.Conn, byte) {
				c := dial(t, ln.Addr().String(), iscsitest.Options{ISID: [6]byte{0x80, isid}})
				return c, do(t, c, &iscsitest.Command{LUN: lun1, CDB: cdb}).Status
			}
			old, held := status(1, x.hold)
			if _, other := status(2, x.then); held != 0 || other == 0 {
				t.Fatalf("status %#x for the holder, %#x for another initiator", held, other)
			}
			_ = old.Close()
			if _, after := status(3, x.then); after != 0 {
				t.Errorf("status %#x after the holder was dropped", after)
			}
		})
	}
}
