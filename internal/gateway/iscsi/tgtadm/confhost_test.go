package tgtadm

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// ofHost is a targets.conf with what hosts have in theirs.
var ofHost = texts{
	"targets.conf": `
include conf.d/*.conf
<target iqn.2018-08.com.example.nas:backup>
	direct-store /dev/sdc
	backing-store /dev/vg0/b
	backing-store /srv/a.img
	backing-store default/sp
	incominguser nfs-user secretsecret0
	write-cache off
</target>
`,
	"conf.d/shared.conf": `<target iqn.2018-08.com.example.nas:again>
	controller_tid 7
	<backing-store /dev/vg0/b>
		lun 3
		block-size 4096
		params thin_provisioning=1 rotation_rate=0 sense_format=1
		allow-in-use yes
	</backing-store>
</target>
`,
	"conf.d/volume.conf": `<target iqn.2010-10.org.openstack:volume-6f1d2c3b-4a59-4e68-9b7a-8c9dae0bf1c2>
	backing-store /dev/cinder-volumes/volume-6f1d
</target>
`,
}

func readHostFiles(t *testing.T) *Config {
	t.Helper()
	c, err := readHost(ofHost, "targets.conf", "fast")
	if err != nil {
		t.Fatal(err)
	}
	c.AsTgt = true
	return c
}

// Each disk becomes one image, however many targets have it; what is an image is served as it is.
func TestDisksOfAHostBecomeImages(t *testing.T) {
	c := readHostFiles(t)
	got := map[string]string{}
	for _, d := range c.Disks() {
		got[d.Path] = d.Image
		if d.BlockSize != 512 { // of two targets one has no larger ones
			t.Errorf("%s gets blocks of %d", d.Path, d.BlockSize)
		}
	}
	b := got["/dev/vg0/b"]
	if len(got) != 4 || !strings.HasPrefix(b, "fast/com.example.nas-") ||
		got["/dev/sdc"] != "fast/com.example.nas-backup-4" || got["/srv/a.img"] != "fast/com.example.nas-backup-2" ||
		got["/dev/cinder-volumes/volume-6f1d"] != "fast/volume-6f1d2c3b-4a59-4e68-9b7a-8c9dae0bf1c2-1" {
		t.Errorf("%v", got)
	}
	f := newFake(t)
	parts, err := c.Missing(t.Context(), f)
	if err != nil || len(parts) != 3 {
		t.Fatalf("%d, %v", len(parts), err)
	}
	for _, one := range parts {
		if _, err := one.Apply(t.Context(), f, false); err == nil {
			t.Error("a target is made before its disks are copied")
		}
		for _, d := range one.Disks() {
			media(f, d.Image)
		}
		if _, err := one.Apply(t.Context(), f, false); err != nil {
			t.Error(err)
		}
	}
	all, err := f.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	x, err := all.Find("iqn.2018-08.com.example.nas:backup")
	if err != nil {
		t.Fatal(err)
	}
	// tgt has them in this order, and the target is the second of three by name, after number 7.
	for i, want := range []string{b, got["/srv/a.img"], "default/sp", got["/dev/sdc"]} {
		l := &x.LUNs[i]
		if l.Source != want || l.Number != uint8(i+1) || admin.UnitWWID(l, 1) != "360000000000000000e0000000008000"+string(rune('1'+i)) {
			t.Errorf("LUN %d is %s, %s; want %s", l.Number, l.Source, admin.UnitWWID(l, 1), want)
		}
	}
	if parts, err = readHostFiles(t).Missing(t.Context(), f); err != nil || len(parts) != 0 {
		t.Errorf("when all of them are there %d are missing, %v", len(parts), err)
	}
}

// Nothing is copied in vain.
func TestWhatWouldBeRefusedIsSaidBeforeDisksAreCopied(t *testing.T) {
	f := newFake(t)
	media(f, "fast/com.example.nas-backup-2")
	if err := f.Change(t.Context(), func(all *admin.Targets) error {
		x, err := all.Add(admin.Target{Name: "iqn.2026-01.x:a", ID: 7})
		return errors.Join(err, all.AddAccount("nfs-user", []byte("anothersecret"), false), all.Bind(x, "nfs-user", false))
	}); err != nil {
		t.Fatal(err)
	}
	_, err := readHostFiles(t).Missing(t.Context(), f)
	for _, want := range []string{
		"targets.conf:6: image fast/com.example.nas-backup-2 already exists, but no target uses it",
		"account nfs-user already has a different secret", "conf.d/shared.conf:1: ",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v\n\twant %s", err, want)
		}
	}
}

// Of two disks with one scsi_id the second has no name of its own, in tgt neither.
func TestDisksWithOneNameAreRefusedBeforeTheyAreCopied(t *testing.T) {
	c, err := readHost(texts{"c": "<target iqn.2026-01.x:a>\nbacking-store /dev/a\nbacking-store /dev/b\nscsi_id 0001\n</target>"}, "c", "p")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Missing(t.Context(), newFake(t)); !errors.Is(err, ashlar.Exist) {
		t.Errorf("%v", err)
	}
}

func TestADirectStorePassesForItsDisk(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("device/vendor", "ATA     \n")
	write("device/model", "WDC WD5000LPVX-5\n")
	write("device/rev", "1A01\n")
	write("device/vpd_pg80", "\x00\x80\x00\x14     WD-WX81A33E1930")
	write("queue/logical_block_size", "4096\n")
	l := admin.LUN{Vendor: "ACME"}
	describe(&l, dir)
	if l.Product != "" || l.BlockSize != 0 {
		t.Errorf("a disk that is not SCSI is %q", l.Product)
	}
	write("device/scsi_level", "6\n")
	describe(&l, dir)
	if got, want := []string{l.Vendor, l.Product, l.Revision, l.Serial}, []string{"ACME", "WDC WD5000LPVX-5", "1A01", "WD-WX81A33E1930"}; !slices.Equal(got, want) || l.BlockSize != 4096 {
		t.Errorf("%q, blocks of %d; want %q", got, l.BlockSize, want)
	}
}
