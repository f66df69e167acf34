package scsi

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

const (
	eject   = "1b 00 00 00 02 00"
	load    = "1b 00 00 00 03 00"
	prevent = "1e 00 00 00 01 00"
	allow   = "1e 00 00 00 00 00"
)

// SBC-3 §5.27, SPC-4 §6.17.
func TestTheMediumStaysWhileAnybodyWantsIt(t *testing.T) {
	f := setup(t, Config{Removable: true}, 512)
	a, b := f.nexus("a", 1), f.nexus("b", 1)
	want(t, do(a, prevent), "good")
	want(t, do(b, prevent), "good")
	want(t, do(a, eject), "53/02")
	want(t, do(a, allow), "good")
	want(t, do(a, eject), "53/02")
	b.Close() // SAM-5 §6.3.4
	want(t, do(a, eject), "good")
	want(t, do(a, "00 00 00 00 00 00"), "3a/00")
	want(t, do(a, cdb10(0x28, 0, 0, 1)), "3a/00")
	want(t, do(a, "12 00 00 00 ff 00"), "good")
	b = f.nexus2("b")
	want(t, do(a, load), "good")
	want(t, do(a, "00 00 00 00 00 00"), "good")
	want(t, do(b, "00 00 00 00 00 00"), "28/00")
}

func TestANexusThatWentWhileTheStateStoreFailedKeepsNoMedium(t *testing.T) {
	k := new(lossyStateStore)
	f := setup(t, Config{Removable: true, StateStore: k}, 512)
	a, b := f.nexus("a", 1), f.nexus("b", 1)
	want(t, do(a, prevent), "good")
	k.err = ashlar.E("keep", ashlar.Unreachable, "", nil)
	a.Close()
	k.err = nil
	want(t, do(b, eject), "good")
}

// nexus2 opens a nexus where there may be no medium.
func (f *fixture) nexus2(name string) *Nexus {
	f.t.Helper()
	n, err := f.target.Open(f.t.Context(), initiator(name, 1))
	if err != nil {
		f.t.Fatal(err)
	}
	f.ready(n)
	return n
}

func TestAnotherMedium(t *testing.T) {
	f := setup(t, Config{Removable: true}, 512)
	n := f.nexus("a", 1)
	g := hold(f, "read")
	old := start(n, read1(1, Simple))
	<-g.begun
	if err := f.unit.SetMedium(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	want(t, old.wait(), "status 40") // the old device is used no more
	want(t, do(n, "00 00 00 00 00 00"), "3a/00")
	want(t, do(n, "1a 00 3f 00 ff 00"), "good")
	want(t, do(n, load), "3a/00")
	if err := f.unit.SetMedium(t.Context(), scsitest.New(4096*10, 4096)); err != nil {
		t.Fatal(err)
	}
	want(t, do(n, "00 00 00 00 00 00"), "28/00")
	if r := do(n, "25 00 00 00 00 00 00 00 00 00"); r.In[3] != 9 || r.In[6] != 0x10 {
		t.Errorf("READ CAPACITY(10) returned %x", r.In)
	}
}

func TestFixedUnitsKeepTheirMedium(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	want(t, do(n, eject), "24/00")
	want(t, do(n, prevent), "20/00")
	before := f.dev.Syncs.Load()
	want(t, do(n, "1b 00 00 00 00 00"), "good")
	if f.dev.Syncs.Load() == before {
		t.Error("stopping left the cache as it was (SBC-3 §5.27)")
	}
	want(t, do(n, "00 00 00 00 00 00"), "good")
	if err := f.unit.SetMedium(t.Context(), nil); ashlar.KindOf(err) != ashlar.Invalid {
		t.Errorf("its medium was taken: %v", err)
	}
	if _, err := NewUnit(t.Context(), Config{}, nil); ashlar.KindOf(err) != ashlar.Invalid {
		t.Errorf("one without a medium: %v", err)
	}
	if _, err := NewUnit(t.Context(), Config{}, scsitest.New(1<<20, 1024)); ashlar.KindOf(err) != ashlar.Invalid {
		t.Errorf("one with blocks of 1024: %v", err)
	}
	if err := f.unit.SetConfig(Config{Offline: true}, true); err != nil {
		t.Fatal(err)
	}
	want(t, do(n, "00 00 00 00 00 00"), "3f/03")
	want(t, do(n, "00 00 00 00 00 00"), "04/12")
	want(t, do(n, cdb10(0x2a, 0, 0, 1), make([]byte, 512)...), "04/12")
}
