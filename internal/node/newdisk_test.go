package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

func TestANewDiskMustBeMountedWhereTheSandboxAllowsWrites(t *testing.T) {
	mounts := []drive.Mount{ // as the systemd unit shows them, innermost first
		{Dir: "/etc/late", Number: "8:48"}, {Dir: "/etc", Number: "8:1", Options: []string{"ro"}}, {Dir: "/var", Number: "8:2"},
		{Dir: "/mnt/volume", Number: "0:50", Type: "fuse.ashlar"},
		{Dir: "/srv/a", Number: "8:16"}, {Dir: "/srv/broken", Number: "8:32", Options: []string{"ro"}}, {Dir: "/", Number: "8:1"},
	}
	mountOf := func(dir string) (found drive.Mount, _ error) {
		for _, found = range mounts {
			if strings.HasPrefix(dir+"/", found.Dir+"/") {
				break
			}
		}
		return found, nil
	}
	for _, x := range []struct {
		dir    string
		system bool
		want   string
	}{
		{"/srv/a", false, "<nil>"}, {"/srv/a/ashlar", false, "<nil>"}, {"/srv/b", true, "<nil>"},
		{"/srv/b", false, "same file system as /;"}, {"/var/b", false, "same file system as /var/lib/ashlar"},
		{"/etc/late", true, "/etc is read-only"}, {"/srv/broken", true, "file system is read-only"},
		{"/mnt/volume/disk", true, "Ashlar volume that is mounted at /mnt/volume;"},
	} {
		if got := fmt.Sprint(checkMounts(mountOf, x.dir, "/var/lib/ashlar", x.system)); !strings.Contains(got, x.want) {
			t.Errorf("%+v: %s", x, got)
		}
	}
}
