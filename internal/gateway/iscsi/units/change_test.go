package units

import (
	"context"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
)

// SPC-4 §6.17.
func TestAMediumStaysWhileAnInitiatorKeepsIt(t *testing.T) {
	docs := new(documenttest.Memory)
	store, err := admin.NewTargetStore(docs, []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	const name = "iqn.2026-01.x:a"
	change := func(edit func(*admin.Targets) error) error {
		return store.Change(t.Context(), whileFree(t.Context(), docs, edit))
	}
	load := func(source string) error {
		return change(func(all *admin.Targets) error { all.List[0].LUNs[0].Source = source; return nil })
	}
	keep := func(by ...scsi.NexusID) {
		t.Helper()
		_, d, err := State(t.Context(), docs, name+",1")
		if err == nil {
			d.Value = (&scsi.State{Prevented: by}).Append(nil)
			err = docs.PutDocuments(t.Context(), d)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	err = change(func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: name, LUNs: []admin.LUN{{Number: 1, Source: "default/a", Removable: true}}})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := load("default/b"); err != nil {
		t.Errorf("nobody ever kept it: %v", err)
	}
	// An initiator is faster than the change that was about to be made.
	docs.BeforePut = func() { keep(scsi.NexusID{Initiator: "a", Port: 1}) }
	if err := load("default/c"); !errors.Is(err, ashlar.Busy) || !errors.Is(err, tgtadm.ErrPrevented) {
		t.Errorf("kept: %v", err)
	}
	if err := change(func(all *admin.Targets) error { all.List[0].LUNs[0].Vendor = "ACME"; return nil }); err != nil {
		t.Errorf("a change that leaves it there: %v", err)
	}
	keep()
	if err := load(""); err != nil {
		t.Errorf("kept no more: %v", err)
	}
}

// A unit with a medium that is not there, or of other blocks, is served no more: the
// command has to refuse it.
func TestAUnitGetsAMediumThatItCanHave(t *testing.T) {
	store, err := admin.NewTargetStore(new(documenttest.Memory), []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	images := map[string]client.ImageInfo{
		"default/a": {Size: 1 << 20, BlockSize: 512}, "default/large": {Size: 1 << 20, BlockSize: 4096}, "default/odd": {Size: 1<<20 + 512, BlockSize: 512},
	}
	about := func(_ context.Context, source string) (*client.ImageInfo, error) {
		if i, ok := images[source]; ok {
			return &i, nil
		}
		return nil, ashlar.E("image", ashlar.NotExist, source, nil)
	}
	change := func(edit func(*admin.Targets) error) error {
		return store.Change(t.Context(), thatFits(t.Context(), about, edit))
	}
	err = change(func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: "iqn.2026-01.x:a", LUNs: []admin.LUN{{Number: 1, Source: "default/a", Removable: true}}})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		source string
		block  uint32
		want   error
	}{
		{"default/gone", 0, ashlar.NotExist}, {"default/large", 512, ashlar.Invalid}, {"default/odd", 4096, ashlar.Invalid},
		{"default/a", 4096, nil}, {"default/large", 0, nil}, {"", 0, nil},
	} {
		set := func(all *admin.Targets) error {
			l := all.List[0].LUN(1)
			l.Source, l.BlockSize = c.source, c.block
			return nil
		}
		if err := change(set); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	add := func(all *admin.Targets) error {
		return all.List[0].AddLUN(admin.LUN{Number: 2, Source: "default/large", BlockSize: 512})
	}
	if err := change(add); !errors.Is(err, ashlar.Invalid) {
		t.Errorf("a new one: %v", err)
	}
}
