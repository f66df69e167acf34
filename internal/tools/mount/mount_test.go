package mount

import (
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func TestMountHelperTakesWhatMountGivesIt(t *testing.T) {
	for _, c := range []struct{ in, want []string }{
		{[]string{"c:v", "/mnt"}, []string{"mount", "c:v", "/mnt"}},
		{[]string{"c:v", "/mnt", "-o", "rw,soft"}, []string{"mount", "c:v", "/mnt", "-o", "rw,soft"}},
		{[]string{"c:v", "/mnt", "-sfnv", "-oro", "-t", "ashlar"}, []string{"mount", "c:v", "/mnt", "--sloppy", "--fake", "-o", "ro"}},
		{[]string{"c:v", "/mnt", "-N", "/proc/1/ns/mnt"}, []string{"mount", "c:v", "/mnt"}},
		{[]string{"c:v", "/mnt", "-r"}, []string{"mount", "c:v", "/mnt", "-o", "ro"}},
	} {
		if got := HelperArgs(c.in); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.in, got, c.want)
		}
	}
}

func TestDevicesNameAClusterAndAVolume(t *testing.T) {
	for in, want := range map[string][2]string{
		"/etc/ashlar/client.toml:main":  {"/etc/ashlar/client.toml", "main"},
		"10.0.0.1:9500,10.0.0.2:9500:v": {"10.0.0.1:9500,10.0.0.2:9500", "v"},
		":main":                         {"", "main"},
		"main":                          {"", "main"},
	} {
		c, v, err := SplitDevice(in)
		if err != nil || c != want[0] || v != want[1] {
			t.Errorf("%q: %q %q %v", in, c, v, err)
		}
	}
	for _, in := range []string{"", "client.toml:", "/etc/client.toml"} {
		if _, _, err := SplitDevice(in); !cmderr.IsUsage(err) {
			t.Errorf("%q: %v", in, err)
		}
	}
}

// The cluster refuses a session name that is longer than a file name.
func TestAMountPointMayHaveALongPath(t *testing.T) {
	if got := sessionName("host", "/mnt/main"); got != "host:/mnt/main" {
		t.Error(got)
	}
	for _, dir := range []string{strings.Repeat("/a23456789", 30) + "/end", strings.Repeat("/ä", 200) + "/end"} {
		got := sessionName("host", dir)
		if len(got) > ashlar.NameMax || len(got) < ashlar.NameMax-utf8.UTFMax || !utf8.ValidString(got) ||
			!strings.HasPrefix(got, "host:...") || !strings.HasSuffix(got, "/end") {
			t.Errorf("%d bytes: %q", len(got), got)
		}
	}
}

func TestThisIsMountsHelperByNameOrByItsArguments(t *testing.T) {
	for line, want := range map[string]bool{
		"/sbin/mount.ashlar c:v /mnt -o rw":          true,
		"/sbin/mount.fuse.ashlar c:v /mnt -o rw":     true,
		"ashlar 10.0.0.1:9500:v /mnt -o rw,dev,suid": true, // mount.fuse(8)
		"ashlar mount c:v /mnt":                      false,
		"ashlar fs ls main:/doc":                     false,
		"ashlar --cluster=10.0.0.1:9500 status":      false,
	} {
		if got := IsHelper(strings.Fields(line)); got != want {
			t.Errorf("%s: %v", line, got)
		}
	}
}

// parsed returns the result of parsing one or more -o arguments.
func parsed(t *testing.T, list ...string) *Options {
	t.Helper()
	o := &Options{Device: "c:v", Dir: "/mnt", Timeout: DefaultTimeout, List: list}
	if err := o.parseList(); err != nil {
		t.Fatalf("%q: %v", list, err)
	}
	return o
}

func TestMountOptionsOfFstabAreUnderstood(t *testing.T) {
	f := parsed(t, "ro,soft,timeout=10,_netdev,x-systemd.automount", "noexec", "attr_timeout=0.5,fsname=shown,noallow_other").fuse
	if !f.ReadOnly || f.Timeout != 10*time.Second || f.AttrTimeout != 500*time.Millisecond ||
		f.Source != "shown" || !f.OwnerOnly || !reflect.DeepEqual(f.Extra, []string{"noexec"}) {
		t.Fatalf("%+v", f)
	}
	for _, bad := range []string{"sotf", "timeout=x", "soft,timeout=0", "uid=5"} {
		o := Options{Timeout: DefaultTimeout, List: []string{bad}}
		if err := o.parseList(); !cmderr.IsUsage(err) {
			t.Errorf("%s: %v", bad, err)
		}
		if o.Sloppy = true; bad == "sotf" && o.parseList() != nil {
			t.Error("a sloppy mount refused an unknown option")
		}
	}
}

// Lines as they are in fstab for ext4, and as mount(8) hands them to a helper.
func TestOptionsThatExt4TakesAreTaken(t *testing.T) {
	for _, line := range []string{
		"defaults,errors=remount-ro,discard,commit=60,data=ordered,barrier=1,stripe=128",
		"defaults,acl,user_xattr,usrjquota=aquota.user,grpjquota=aquota.group,jqfmt=vfsv1,nobarrier,delalloc",
		"rw,lazytime,nosymfollow,relatime,noexec,nosuid,nodev,commit=5,users,_netdev,nofail",
		"rw,nodev,iversion,silent,nodiratime,mand,noexec,user=me,suid,X-mount.mkdir=0755,comment=data",
		"rw,nosuid,nodev,relatime,user_id=0,group_id=0,default_permissions,allow_other,max_read=1048576", // /proc/mounts
		"", "rw,",
	} {
		parsed(t, line)
	}
	if got := parsed(t, `ro,context="system_u:object_r:tmp_t:s0:c1,c2"`).fuse.Extra; len(got) != 1 || !strings.HasSuffix(got[0], `c2"`) {
		t.Errorf("a label: %q", got)
	}
}

func TestOfMountOptionsThatExcludeEachOtherTheLaterOneHolds(t *testing.T) {
	for line, want := range map[string]fusefs.Options{
		"ro,rw":                   {},
		"rw,ro":                   {ReadOnly: true},
		"noatime,strictatime":     {AccessTimes: fusefs.Strictatime},
		"noatime,relatime":        {AccessTimes: fusefs.Noatime, Extra: []string{"relatime"}}, // as the kernel has it
		"noatime,atime":           {Extra: []string{"relatime"}},
		"strictatime,norelatime":  {AccessTimes: fusefs.Strictatime},
		"user,noexec,nosuid,exec": {Extra: []string{"noexec", "nosuid", "exec"}},
	} {
		f := parsed(t, line).fuse
		if f.ReadOnly != want.ReadOnly || f.AccessTimes != want.AccessTimes || !reflect.DeepEqual(f.Extra, want.Extra) {
			t.Errorf("%s: %+v", line, f)
		}
	}
	for line, want := range map[string]bool{"sync": true, "dirsync,async": true, "sync,async": false, "async": false} {
		if parsed(t, line).syncNames != want {
			t.Errorf("%s: it is not %v that names are durable at once", line, want)
		}
	}
}

func TestTheLaterOfTwoOpposingOptionsWins(t *testing.T) {
	for list, want := range map[string]bool{"soft,noallow_other,hard,allow_other": false, "hard,allow_other,soft,noallow_other": true} {
		o := Options{List: []string{list}, Timeout: DefaultTimeout}
		if err := o.parseList(); err != nil || (o.fuse.Timeout != 0) != want || o.fuse.OwnerOnly != want {
			t.Errorf("%s: timeout %v, owner only %v, error %v", list, o.fuse.Timeout, o.fuse.OwnerOnly, err)
		}
	}
}
