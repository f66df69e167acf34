package scsi

import (
	"context"
	"encoding/hex"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

func benchNexus(b *testing.B) *Nexus {
	u, err := NewUnit(context.Background(), Config{ID: 1}, scsitest.New(testSize, 512))
	if err != nil {
		b.Fatal(err)
	}
	target := NewTarget("iqn.2026-01.org.example:t")
	if err := target.AddUnit(1, u); err != nil {
		b.Fatal(err)
	}
	n, err := target.Open(context.Background(), initiator("a", 1))
	if err != nil {
		b.Fatal(err)
	}
	do(n, "00 00 00 00 00 00")
	return n
}

func benchCommand(b *testing.B, c *Command) {
	n := benchNexus(b)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	b.ReportAllocs()
	for b.Loop() {
		t := n.Begin(c)
		if r, _ := t.Run(ctx); r.Status != Good {
			b.Fatal(r)
		}
		t.Release()
	}
}

func BenchmarkRead4K(b *testing.B) {
	cdb, _ := hex.DecodeString(cdb10(0x28, 0, 8, 8))
	benchCommand(b, &Command{LUN: lun1, CDB: cdb, InMax: 4096})
}

func BenchmarkWrite4K(b *testing.B) {
	cdb, _ := hex.DecodeString(cdb10(0x2a, 0, 8, 8))
	benchCommand(b, &Command{LUN: lun1, CDB: cdb, Out: make([]byte, 4096)})
}
