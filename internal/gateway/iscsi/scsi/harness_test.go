package scsi

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

const testSize = 8 << 20

// fixture is a target with one logical unit at LUN 1 and what tests say to it.
type fixture struct {
	t      *testing.T
	target *Target
	unit   *Unit
	dev    *scsitest.Memory
}

func setup(t *testing.T, cfg Config, block uint32) *fixture {
	t.Helper()
	dev := scsitest.New(testSize, block)
	u, err := NewUnit(context.Background(), cfg, dev)
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{t: t, target: NewTarget("iqn.2026-01.org.example:t"), unit: u, dev: dev}
	f.target.SetGroups([]PortGroup{{ID: 1, Ports: []uint16{1, 2}}})
	if err := f.target.AddUnit(1, u); err != nil {
		t.Fatal(err)
	}
	return f
}

func initiator(name string, port uint16) NexusID {
	return NexusID{Initiator: "iqn.2026-01.org.example:" + name + ",i,0x00023d000001", Port: port}
}

// nexus opens a nexus whose unit attentions of LUN 1 are known.
func (f *fixture) nexus(name string, port uint16) *Nexus {
	f.t.Helper()
	n, err := f.target.Open(context.Background(), initiator(name, port))
	if err != nil {
		f.t.Fatal(err)
	}
	if got := f.ready(n); got != "29/00" {
		f.t.Fatalf("a new nexus was told %s", got)
	}
	return n
}

var lun1 = [8]byte{0, 1}

// reply is a result whose buffers are the test's.
type reply struct {
	Result
	ok bool
}

// do runs a command at LUN 1, given in hexadecimal with spaces, with a buffer of 1 MiB.
func do(n *Nexus, cdb string, out ...byte) reply {
	return send(n, &Command{LUN: lun1, CDB: unhex(cdb), Out: out, InMax: 1 << 20})
}

func send(n *Nexus, c *Command) reply {
	t := n.Begin(c)
	defer t.Release()
	r, ok := t.Run(context.Background())
	r.In, r.Sense = append([]byte(nil), r.In...), append([]byte(nil), r.Sense...)
	return reply{r, ok}
}

func unhex(s string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		panic(err)
	}
	return b
}

// String says how a command ended: "good", "conflict", or the additional sense
// code and qualifier.
func (r reply) String() string {
	switch {
	case !r.ok:
		return "no response"
	case r.Status == Good:
		return "good"
	case r.Status == ReservationConflict:
		return "conflict"
	case r.Status == CheckCondition && r.Sense[0]&0x7f == 0x70:
		return fmt.Sprintf("%02x/%02x", r.Sense[12], r.Sense[13])
	case r.Status == CheckCondition:
		return fmt.Sprintf("%02x/%02x", r.Sense[2], r.Sense[3])
	}
	return fmt.Sprintf("status %02x", uint8(r.Status))
}

func (f *fixture) ready(n *Nexus) string { return do(n, "00 00 00 00 00 00").String() }

// want checks how a command ends.
func want(t *testing.T, r reply, how string) reply {
	t.Helper()
	if r.String() != how {
		t.Fatalf("the command ended with %v, want %s", r, how)
	}
	return r
}

// cdb10 is a 10-byte command with an LBA and a length.
func cdb10(op, flags byte, lba uint32, n uint16) string {
	b := binary.BigEndian.AppendUint32([]byte{op, flags}, lba)
	return hex.EncodeToString(append(binary.BigEndian.AppendUint16(append(b, 0), n), 0))
}

// cdb16 is a 16-byte command with an LBA and a length.
func cdb16(op, flags byte, lba uint64, n uint32) string {
	b := binary.BigEndian.AppendUint64([]byte{op, flags}, lba)
	return hex.EncodeToString(append(binary.BigEndian.AppendUint32(b, n), 0, 0))
}
