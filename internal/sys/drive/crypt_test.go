package drive

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// stacks has LUKS on partitions (dm-0, dm-1), and what else can be built from them and from sdc.
var stacks = []string{
	"d/sda/sda1/partition=1", "d/sdb/sdb1/partition=1", "d/sdc/size=1", "d/loop0/loop/backing_file=/f",
	"d/dm-0/dm/uuid=CRYPT-LUKS2-0123-a\n", "d/dm-0/dm/name=a\n", "d/dm-0/slaves/sda1>d/sda/sda1",
	"d/dm-1/dm/uuid=CRYPT-LUKS1-4567-b\n", "d/dm-1/dm/name=b\n", "d/dm-1/slaves/sdb1>d/sdb/sdb1",
	"d/md0/slaves/dm-0>d/dm-0", "d/md0/slaves/dm-1>d/dm-1", "d/md0/md0p1/partition=1",
	"d/dm-2/dm/uuid=LVM-x\n", "d/dm-2/dm/name=vg-lv\n", "d/dm-2/slaves/md0p1>d/md0/md0p1",
	"d/md1/slaves/dm-0>d/dm-0", "d/md1/slaves/sdc>d/sdc",
	"d/dm-3/dm/uuid=CRYPT-INTEGRITY-i\n", "d/dm-3/slaves/sdc>d/sdc",
	"d/dm-4/dm/uuid=CRYPT-PLAIN-swap\n", "d/dm-4/dm/name=swap\n", "d/dm-4/slaves/md1>d/md1",
	"d/dm-5/dm/uuid=\n", "d/dm-5/slaves/dm-5>d/dm-5", "d/dm-5/slaves/dm-0>d/dm-0",
	"d/zram0/backing_dev=none\n", "d/zram1/backing_dev=/dev/sdc\n",
	"sys/dev/block/8:1>d/sda/sda1", "sys/dev/block/7:0>d/loop0", "sys/dev/block/9:1>d/md1",
	"sys/dev/block/253:0>d/dm-0", "sys/dev/block/253:2>d/dm-2", "sys/dev/block/253:3>d/dm-3", "sys/dev/block/253:4>d/dm-4", "sys/dev/block/253:5>d/dm-5",
	"sys/class/block/dm-0>d/dm-0", "sys/class/block/dm-1>d/dm-1", "sys/class/block/dm-4>d/dm-4", "sys/class/block/sdc>d/sdc",
	"sys/class/block/zram0>d/zram0", "sys/class/block/zram1>d/zram1",
	"sys/fs/btrfs/u1/devices/dm-0>d/dm-0", "sys/fs/btrfs/u1/devices/dm-2>d/dm-2", "sys/fs/btrfs/u2/devices/dm-1>d/dm-1", "sys/fs/btrfs/u2/devices/sdc>d/sdc",
}

const rootMount = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"

func fakeMachine(t *testing.T, mounts string, files ...string) string {
	return string(fakeSysfs(t, slices.Concat(stacks, files, []string{"proc/self/mountinfo=" + rootMount + mounts})...))
}

func TestAPathIsEncryptedOnlyWithDmCryptOnEveryWayToADrive(t *testing.T) {
	for name, c := range map[string]struct{ number, fileSystem, want string }{
		"a partition":             {"8:1", "ext4 /dev/sda1 rw", "plain: no dm-crypt above /dev/sda1"},
		"LUKS":                    {"253:0", "ext4 /dev/mapper/a rw", "encrypted: on /dev/mapper/a"},
		"LVM on md on LUKS":       {"253:2", "xfs /dev/mapper/vg-lv rw", "encrypted: on /dev/mapper/a, /dev/mapper/b"},
		"md with a plain member":  {"9:1", "xfs /dev/md1 rw", "plain: no dm-crypt above /dev/sdc"},
		"dm-crypt on that md":     {"253:4", "xfs /dev/mapper/swap rw", "encrypted: on /dev/mapper/swap"},
		"dm-integrity":            {"253:3", "xfs /dev/mapper/i rw", "plain: no dm-crypt above /dev/sdc"},
		"XFS with a plain log":    {"253:0", "xfs /dev/mapper/a rw,logdev=/dev/sdc", "plain: no dm-crypt above /dev/sdc"},
		"btrfs":                   {"0:40", "btrfs /dev/mapper/a rw", "encrypted: on /dev/mapper/a, /dev/mapper/b"},
		"btrfs with a plain disk": {"0:41", "btrfs /dev/mapper/b rw", "plain: no dm-crypt above /dev/sdc"},
		"a loop device":           {"7:0", "ext4 /dev/loop0 rw", "unknown"},
		"a cycle":                 {"253:5", "ext4 /dev/dm-5 rw", "unknown"},
		"ZFS":                     {"0:42", "zfs tank rw", "unknown"},
	} {
		root := fakeMachine(t, "2 1 "+c.number+" / /srv/a rw - "+c.fileSystem+"\n")
		if e := NewSurvey(root, nil).Path("/srv/a/missing"); !strings.HasPrefix(e.State+": "+e.Detail, c.want) {
			t.Errorf("%s: got %+v, want %s", name, e, c.want)
		}
	}
}

func TestAPathIsLockedWhileItsEncryptedFileSystemIsNotMounted(t *testing.T) {
	const crypttab, mounted = "etc/crypttab=c UUID=1 none\n", "2 1 253:0 / /srv/a rw - xfs /dev/mapper/a rw\n"
	fstab := func(source string) string {
		return "etc/fstab=\ufeff# comment\r\n" + source + "\t/srv/a/  xfs nofail\r\n"
	}
	for name, c := range map[string]struct {
		mounts, noted, want string
		files               []string
	}{
		"a closed device":           {want: "locked", files: []string{crypttab, fstab("/dev/mapper/c")}},
		"a hidden file system":      {want: "locked", files: []string{crypttab, fstab(`UUID="2"`)}},
		"a device opened by hand":   {want: "locked", files: []string{"run/udev/data/b8:17=E:ID_FS_TYPE=crypto_LUKS\n", fstab("/dev/vg/lv")}},
		"an open device":            {want: "locked", files: []string{fstab("/dev/mapper/a")}},
		"a bind mount":              {want: "locked", files: []string{crypttab, fstab("/crypt/a")}},
		"an old copy":               {want: "locked", files: []string{crypttab, fstab("/dev/mapper/c"), "srv/a/data/trust=x"}},
		"a mount unit":              {want: "locked", files: []string{crypttab, "etc/systemd/system/srv-a.mount=[Mount]\nWhat=/dev/mapper/c\nWhere = /srv/a\n"}},
		"an automount":              {want: "locked", mounts: "2 1 0:9 / /srv/a rw - autofs systemd-1 rw\n", files: []string{crypttab, fstab("/dev/mapper/c")}},
		"a noted mount point":       {want: "locked", noted: "/srv/a"},
		"a mounted device":          {want: "encrypted", mounts: mounted, noted: "/srv/a", files: []string{crypttab, fstab("/dev/mapper/a")}},
		"another mount point":       {want: "plain", noted: "/srv/a/dat"},
		"a plain device":            {want: "plain", files: []string{crypttab, fstab("/dev/sdc")}},
		"a network file system":     {want: "plain", files: []string{crypttab, fstab("nas:/a")}},
		"a machine without LUKS":    {want: "plain", files: []string{"etc/crypttab=# <name> <device>\n", fstab("/dev/mapper/vg-gone")}},
		"an entry that is disabled": {want: "plain", files: []string{crypttab, fstab("#/dev/mapper/c")}},
	} {
		root := fakeMachine(t, c.mounts, c.files...)
		if err := os.Symlink("/srv/a/data/../secret", filepath.Join(root, "link")); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"/srv/a/data", "/link"} {
			if e := NewSurvey(root, strings.Fields(c.noted)).Path(path); e.State != c.want {
				t.Errorf("%s: got %+v, want %s", name, e, c.want)
			}
		}
	}
}

func TestTheMountPointsOfASandboxAreNotThoseOfTheFileSystem(t *testing.T) {
	root := fakeMachine(t, "2 1 253:0 / /srv rw - xfs /dev/mapper/a rw\n3 2 253:0 /etc /srv/etc ro - xfs /dev/mapper/a rw\n")
	if e := NewSurvey(root, nil).Path("/srv/etc/secret"); e.MountPoint != "/srv" {
		t.Errorf("got %+v", e)
	}
}

func TestSwapInMemoryIsOmitted(t *testing.T) {
	root := fakeMachine(t, "", "proc/swaps=Filename\tType\tSize\tUsed\tPriority\n/dev/dm-4 partition\t1\t0\t-2\n/dev/zram0 partition 1 0 9\n/dev/zram1 partition 1 0 9\n/my\\040swap file\t\t1 0 -3\n")
	var got []string
	for _, e := range NewSurvey(root, nil).Swap() {
		got = append(got, e.Path+" "+e.State)
	}
	if want := "[/dev/dm-4 encrypted /dev/zram1 plain /my swap plain]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestTheDrivesOfBtrfsOnLUKSAreFoundWithoutUdev(t *testing.T) {
	s := sysfs(filepath.Join(fakeMachine(t, ""), "sys"))
	if got := fmt.Sprint(s.drives(Mount{Type: "btrfs", Source: "/dev/mapper/b"})); got != "[/dev/sdb /dev/sdc]" {
		t.Errorf("got %s", got)
	}
}

func FuzzAnyTablesGiveAState(f *testing.F) {
	f.Add("UUID=1 / xfs\n/dev/mapper/a /srv/\\040 xfs\n")
	f.Add(mountTable)
	f.Add("/dev/zram0 partition\nx file\n")
	f.Fuzz(func(t *testing.T, text string) {
		root := fakeSysfs(t, "etc/fstab="+text, "etc/crypttab="+text, "proc/swaps="+text, "proc/self/mountinfo="+text, "etc/systemd/system/a.mount="+text)
		s := NewSurvey(string(root), nil)
		for _, e := range append(s.Swap(), s.Path("/srv/a")) {
			if e.State == "" || e.State == "encrypted" {
				t.Errorf("got %+v on a machine without devices", e)
			}
		}
	})
}
