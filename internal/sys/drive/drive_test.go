package drive

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/report"
)

const mountTable = `32 2 254:0 / / rw,relatime - ext4 /dev/vda rw
40 32 8:17 / /srv/a rw shared:1 - xfs /dev/sdb1 rw,noquota
41 32 8:33 / /srv/my\040disk rw - ext4 /dev/sdc1 rw
42 40 0:50 / /srv/a ro - tmpfs  rw
`

func TestTheInnermostVisibleMountHoldsAPath(t *testing.T) {
	for path, want := range map[string]string{"/": "254:0", "/srv/ab": "254:0", "/srv/a": "0:50", "/srv/a/b": "0:50", "/srv/my disk/x": "8:33"} {
		if m, ok := findMount(mountTable, path); !ok || m.Number != want {
			t.Errorf("%s is on %+v, want %s", path, m, want)
		}
	}
}

// fakeSysfs builds a tree from lines of the forms "FILE=CONTENT" and "LINK>TARGET".
func fakeSysfs(t *testing.T, lines ...string) sysfs {
	root := t.TempDir()
	for _, line := range lines {
		name, content, isFile := strings.Cut(line, "=")
		if !isFile {
			name, content, _ = strings.Cut(line, ">")
		}
		path := filepath.Join(root, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if err == nil && isFile {
			err = os.WriteFile(path, []byte(content), 0o644)
		} else if err == nil {
			err = os.Symlink(filepath.Join(root, content), path)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return sysfs(root)
}

func TestDrivesAreFoundThroughEveryKindOfStackedDevice(t *testing.T) {
	s := fakeSysfs(t,
		"d/sda/device/vendor=ATA     \n", "d/sda/device/model=WDC WD40EFRX-68N\n", "d/sda/device/vpd_pg80=\x00\x80\x00\x08    WD-1junk", "d/sda/sda1/partition=1", "d/sda/sda2/partition=2",
		"d/sdb/device/vendor=SEAGATE \n", "d/sdb/device/model=ST4000\n", "d/sdb/device/vpd_pg80=\x00\x80\x00\x04Z1\x00\x00",
		"d/sdc/device/vendor=SEAGATE \n", "d/sdc/device/model=ST4000\n", "d/sdc/device/vpd_pg80=\x00\x80\x00\x02Z1",
		"d/nvme0n1/device/model=Fast  SSD   \n", "d/nvme0n1/device/serial=S1\x1b\n", "d/nvme0n1/nvme0n1p1/partition=1",
		"d/vda/serial=cloud-7", "d/vda/device/vendor=0x1af4\n",
		"d/md0/slaves/sda1>d/sda/sda1", "d/md0/slaves/nvme0n1p1>d/nvme0n1/nvme0n1p1", "d/md0/md0p1/partition=1",
		"d/dm-0/slaves/md0p1>d/md0/md0p1", "d/dm-1/slaves/dm-0>d/dm-0", "d/dm-1/slaves/sda2>d/sda/sda2",
		"d/dm-2/slaves/sdb>d/sdb", "d/dm-2/slaves/sdc>d/sdc", "d/dm-3/slaves/dm-3>d/dm-3",
		"dev/block/8:1>d/sda/sda1", "dev/block/254:0>d/vda", "dev/block/253:1>d/dm-1", "dev/block/253:2>d/dm-2", "dev/block/253:3>d/dm-3",
		"fs/btrfs/features/raid1=0", "fs/btrfs/uuid/devices/sda2>d/sda/sda2", "fs/btrfs/uuid/devices/sdb>d/sdb",
	)
	const sata, sas = "/dev/sda (WDC WD40EFRX-68N, serial number WD-1)", "/dev/sdb (SEAGATE ST4000, serial number Z1)"
	for name, c := range map[string]struct {
		mount Mount
		want  string
	}{
		"partition":             {Mount{Number: "8:1"}, sata},
		"virtio":                {Mount{Number: "254:0"}, "/dev/vda (serial number cloud-7)"},
		"LVM on dm-crypt on md": {Mount{Number: "253:1"}, "/dev/nvme0n1 (Fast SSD, serial number S1) " + sata},
		"multipath":             {Mount{Number: "253:2"}, sas},
		"btrfs":                 {Mount{Number: "0:40", Type: "btrfs", Source: "/missing/sdb"}, sata + " " + sas},
		"tmpfs":                 {Mount{Number: "0:41", Type: "tmpfs"}, ""},
		"a cycle":               {Mount{Number: "253:3"}, ""},
	} {
		if got := fmt.Sprint(s.drives(c.mount)); got != "["+c.want+"]" {
			t.Errorf("%s: got %s, want [%s]", name, got, c.want)
		}
	}
}

// fakeSmartctl makes a shell script the only smartctl.
func fakeSmartctl(t *testing.T, script string) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if script == "" {
		return
	}
	if err := os.WriteFile(filepath.Join(dir, "smartctl"), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
		t.Fatal(err)
	}
}

var reports = []struct{ report, want string }{
	{`{"smart_status":{"passed":true},"ata_smart_attributes":{"table":[{"name":"Power_On_Hours","when_failed":"past","raw":{"value":9}}]}}`, "ok"},
	{`{"smart_status":{"passed":true},"ata_smart_attributes":{"table":[{"name":"Current_Pending_Sector","raw":{"value":8}}]}}`, "warning: pending sectors: 8"},
	{`{"smart_status":{"passed":false},"ata_smart_attributes":{"table":[{"name":"Spin_Up_Time","when_failed":"now"}]}}`, "failing: Spin_Up_Time has reached its threshold"},
	{`{"smart_status":{"passed":false},"nvme_smart_health_information_log":{"critical_warning":4,"media_errors":3}}`, "failing: reliability is degraded, media errors: 3"},
	{`{"smart_status":{"passed":true},"nvme_smart_health_information_log":{"percentage_used":104}}`, "warning: the rated endurance is used up"},
	{`{"smart_status":{"passed":false,"scsi":{"ie_string":"DATA CHANNEL IMPENDING FAILURE"}}}`, "failing: DATA CHANNEL IMPENDING FAILURE"},
	{`{"smart_status":{"passed":false}}`, "failing: the drive fails its self-assessment"},
	{`{"smartctl":{"messages":[{"string":"Device is in STANDBY mode, exit(2)"}]}}`, "unknown: Device is in STANDBY mode, exit(2)"},
	{`{"smartctl":{"messages":[{"string":"Unable to detect device type"}]}}`, "unknown: Unable to detect device type"},
	{`=======> UNRECOGNIZED OPTION: json`, "unknown: smartctl printed no JSON report (smartmontools 7.0 or later is required)"},
}

func TestTheSMARTStateComesFromTheReportWhateverTheExitStatus(t *testing.T) {
	fakeSmartctl(t, `[ "$2" = --nocheck=standby ] && echo "$REPORT"; exit 8`)
	for _, c := range reports {
		t.Setenv("REPORT", c.report)
		d, asleep := ReadSMART(t.Context(), report.Drive{Device: "/dev/none"})
		if d.SMARTText() != c.want || asleep != strings.Contains(c.report, "STANDBY") {
			t.Errorf("%s: got %q, asleep %v, want %q", c.report, d.SMARTText(), asleep, c.want)
		}
	}
}

func TestAMissingOrHangingSmartctlLeavesTheStateUnknown(t *testing.T) {
	for script, want := range map[string]string{"": NoSmartctl, "exec /bin/sleep 600": "smartctl timed out"} {
		fakeSmartctl(t, script)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		d, _ := ReadSMART(ctx, report.Drive{Device: "/dev/none", Serial: "S1"})
		cancel()
		if d.SMART != "" || d.SMARTDetail != want || d.Serial != "S1" {
			t.Errorf("got %+v, want %q", d, want)
		}
	}
}

// smartctl opens the device and needs CAP_SYS_RAWIO, or CAP_SYS_ADMIN for NVMe. ProtectClock
// implies a list of allowed devices.
func TestTheSystemdUnitLetsANodeRunSmartctl(t *testing.T) {
	unit, err := os.ReadFile("../../../packaging/ashlar.service")
	if err != nil {
		t.Fatal(err)
	}
	forbidden := regexp.MustCompile(`(?m)^(User|DynamicUser|PrivateUsers|PrivateDevices|DevicePolicy|DeviceAllow|ProtectClock|CapabilityBoundingSet)=.*`)
	if line := forbidden.Find(unit); line != nil {
		t.Errorf("%s keeps smartctl from reading the drives", line)
	}
}

func FuzzOutsideTextBecomesOnePrintableLine(f *testing.F) {
	f.Add(mountTable)
	f.Add("\x00\x80\xff\xffZ1")
	for _, c := range reports {
		f.Add(c.report)
	}
	f.Fuzz(func(t *testing.T, text string) {
		findMount(text, "/srv/a")
		var r smartReport
		_ = json.Unmarshal([]byte(text), &r) // a partly decoded report must be harmless too
		d := r.apply(report.Drive{})
		for _, s := range []string{serialPage(text), d.Model, d.Serial, d.SMARTDetail} {
			if len(s) > textMax || strings.TrimSpace(s) != clean(s) {
				t.Errorf("got %q", s)
			}
		}
	})
}

func TestTheEnclosingDirectoriesFollowBindMountsAndEndAtTheFileSystem(t *testing.T) {
	const table = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:17 / /srv/disk rw - xfs /dev/sdb1 rw
3 1 8:17 /x /mnt/bound rw - xfs /dev/sdb1 rw
4 2 8:33 / /srv/disk/usb rw - xfs /dev/sdc1 rw
`
	for dir, want := range map[string]string{
		"/mnt/bound/y":    "/srv/disk/x/y /srv/disk/x /srv/disk /mnt/bound/y /mnt/bound",
		"/srv/disk/usb/y": "/srv/disk/usb/y /srv/disk/usb",
		"/srv":            "/srv /",
	} {
		if got := strings.Join(enclosing(table, dir), " "); got != want {
			t.Errorf("%s lies in %s", dir, got)
		}
	}
}
