package iscsi_test

import (
	"context"
	"encoding/binary"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

const target = "iqn.2026-01.com.example:disk1"

// directory is a gateway with one target.
type directory struct {
	memory *scsitest.Memory
	gate   atomic.Pointer[gate]

	mu        sync.Mutex // guards what follows
	access    iscsi.Access
	listed    []iscsi.Listed
	discovery []iscsi.Account
}

// change changes how to log in to the target.
func (d *directory) change(f func(*iscsi.Access)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f(&d.access)
}

func (d *directory) Discover(context.Context, *iscsi.Initiator) ([]iscsi.Listed, error) {
	return d.listed, nil
}

func (d *directory) DiscoveryAccounts(context.Context) ([]iscsi.Account, *iscsi.Account, error) {
	return d.discovery, nil, nil
}

func (d *directory) Access(_ context.Context, name string, _ *iscsi.Initiator) (*iscsi.Access, error) {
	if name != target {
		return nil, ashlar.E("access", ashlar.NotExist, name, nil)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.access
	return &a, nil
}

// memorySize is the size of the logical unit at LUN 1.
const memorySize = 32 << 20

func newDirectory(t testing.TB) *directory {
	t.Helper()
	memory := scsitest.New(memorySize, 512)
	unit, err := scsi.NewUnit(t.Context(), scsi.Config{ID: 1}, memory)
	if err != nil {
		t.Fatal(err)
	}
	device := scsi.NewTarget(target)
	if err := device.AddUnit(1, unit); err != nil {
		t.Fatal(err)
	}
	d := &directory{
		memory: memory,
		access: iscsi.Access{Group: 1, Open: device.Open},
		listed: []iscsi.Listed{{Name: target, Portals: []iscsi.Portal{{Addr: "127.0.0.1:3260", Group: 1}}}},
	}
	memory.Before = func(ctx context.Context, op string) error {
		if g := d.gate.Load(); g != nil {
			return g.pass(ctx, op)
		}
		return nil
	}
	return d
}

// serve starts a target and returns its address.
func serve(t testing.TB, d iscsi.Directory, o iscsi.Options) (*iscsi.Server, string) {
	t.Helper()
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := iscsi.NewServer(d, o)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(t.Context(), ln) }()
	t.Cleanup(func() {
		s.Close()
		<-ended
	})
	return s, ln.Addr().String()
}

// dial logs in.
func dial(t testing.TB, addr string, o iscsitest.Options) *iscsitest.Conn {
	t.Helper()
	if o.Target == "" {
		o.Target = target
	}
	c, err := iscsitest.Dial(t.Context(), addr, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	for range 3 { // unit attentions
		if o.Target == target {
			do(t, c, &iscsitest.Command{LUN: lun1, CDB: make([]byte, 6)})
		}
	}
	return c
}

var lun1 = [8]byte{1: 1}

// do executes a command whatever it comes to.
func do(t testing.TB, c *iscsitest.Conn, cmd *iscsitest.Command) *iscsitest.Result {
	t.Helper()
	r, err := c.Do(cmd)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// cdb makes a READ (10) (0x28) or WRITE (10) (0x2a) of 512-byte blocks.
func cdb(op byte, lba uint32, blocks uint16) []byte {
	b := make([]byte, 10)
	b[0] = op
	binary.BigEndian.PutUint32(b[2:], lba)
	binary.BigEndian.PutUint16(b[7:], blocks)
	return b
}

func read(lba uint32, blocks uint16) *iscsitest.Command {
	return &iscsitest.Command{LUN: lun1, CDB: cdb(0x28, lba, blocks), In: int(blocks) * 512, Attr: 1}
}

func write(lba uint32, data []byte) *iscsitest.Command {
	return &iscsitest.Command{LUN: lun1, CDB: cdb(0x2a, lba, uint16(len(data)/512)), Out: data, Attr: 1}
}

// pattern is data that is different everywhere.
func pattern(n int, seed uint64) []byte {
	b := make([]byte, n)
	for i := 0; i+8 <= n; i += 8 {
		seed = seed*6364136223846793005 + 1442695040888963407
		binary.LittleEndian.PutUint64(b[i:], seed)
	}
	return b
}

func TestLoginPingLogout(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	a, err := c.Ping([]byte("hello"))
	if err != nil || string(a.Data) != "hello" {
		t.Fatalf("ping: %v, %v", a, err)
	}
	if r, err := c.Logout(0, 0); err != nil || r != 0 {
		t.Fatalf("logout: %d, %v", r, err)
	}
}

func TestDiscovery(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got, err := c.Text([]byte("SendTargets=All\x00"))
	if err != nil || len(got) != 2 || got[0].Value != target || got[1].Value != "127.0.0.1:3260,1" {
		t.Fatalf("SendTargets: %v, %v", got, err)
	}
}
