//go:build integration

package posix

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// notOverNFS is what Linux can not do over NFS, whatever the server. Each is a pattern for "family/case: line".
// Such a line is left out in both trees, and the rest of its case is compared.
var notOverNFS = []struct {
	types   string // of mounts: nfs is version 3
	pattern string
	why     string
}{
	{"nfs4", `^acl/`, "version 4 has access control lists of its own kind"},
	{"nfs nfs4", `^atime/(the first read|a time that is set|what is copied)`, "the server does not see a read out of the client's cache"},
	{"nfs nfs4", `^atime/a directory`, "nor a listing; and it is not told of O_NOATIME, with which trees are compared"},
	{"nfs nfs4", `: btime `, "Linux 6.1 does not ask for the time of birth"},
	{"nfs nfs4", `chown f -1 -1`, unsent},
	{"nfs nfs4", `^truncate/setuid.*chmod f 02767`, "the client expects that setgid to stay, and shows the mode that it has cached"},
	{"nfs nfs4", `u2 ftruncate x`, "the server is told who opened a file, not who uses the descriptor"},
	{"nfs nfs4", `^truncate/setuid.*mapwrite`, "the server can not tell a mapped write from another"},
	{"nfs nfs4", `u1 utimens f now omit`, "the server can not tell it from what a writer may do"},
	{"nfs nfs4", `fallocate \w+ (keep|zero)`, "no operation makes room beyond the end, or zeros that take room"},
	{"nfs nfs4", `^open/a file without a name|: tmpfile `, "no operation makes a file without a name"},
	{"nfs nfs4", `rename .*(noreplace|exchange|whiteout)`, "RENAME has no flags"},
	{"nfs nfs4", `lives while it is open: (unlink|rename) `, "the client renames an open file to .nfsXXXX instead of removing it"},
	{"nfs nfs4", `^unlink/.* gone but `, "the server does not know that a directory is open"},
	{"nfs4", `xattr \w+ (trusted|security)\.`, "RFC 8276 has only the attributes of users"},
	{"nfs4", `u1 listxattr`, "RFC 8276 has a permission to list them, which goes with that to read"},
	{"nfs4", `punch,keep 1000000`, "not NFS: ext4 of the guests' Linux 6.1 moves no time for a hole beyond the end, later ones do"},
	{"nfs", `xattr |fallocate |seek `, "version 3 has neither extended attributes nor holes"},
	{"nfs", `^utimens/before 1970`, "its times are those from 1970 to 2106"},
}

const unsent = "the client does not send what changes neither owner nor size"

// mountType is the type of the file system that is tested, if that is given by its mount point.
var mountType = sync.OnceValue(func() (kind string) {
	table, _ := os.ReadFile("/proc/self/mounts") // without it nothing is left out
	for l := range strings.Lines(string(table)) {
		if f := strings.Fields(l); f[1] == mounted {
			kind = f[2]
		}
	}
	return kind
})

// impossible has those of notOverNFS that hold for the mount: why, by pattern.
var impossible = sync.OnceValue(func() map[*regexp.Regexp]string {
	m := map[*regexp.Regexp]string{}
	for _, n := range notOverNFS {
		if strings.Contains(" "+n.types+" ", " "+mountType()+" ") {
			m[regexp.MustCompile(n.pattern)] = n.why
		}
	}
	return m
})

// whyNot tells why a line is left out, nothing if it is not.
func whyNot(family string, s *scriptCase, l *line, tree seen) string {
	if len(impossible()) > 0 && keepsSize(l, tree) {
		return unsent
	}
	for pattern, why := range impossible() {
		if pattern.MatchString(family + "/" + s.name + ": " + l.text) {
			return why
		}
	}
	return ""
}

// keepsSize tells whether all that a line does is to give a file, by its name, the size that it has.
func keepsSize(l *line, tree seen) bool {
	if len(l.args) != 2 || l.want != "" {
		return false
	}
	size := tree[l.args[0]].Size
	return l.op == "truncate" && l.args[1] == fmt.Sprint(size) || l.op == "open" && strings.HasSuffix(l.args[1], ",trunc") && size == 0
}

// removeTree removes a tree whose files were just closed. An NFS client may still have .nfsXXXX
// files in the tree for a moment.
func removeTree(dir string) error {
	if len(impossible()) == 0 {
		return os.RemoveAll(dir)
	}
	return harness.Poll(context.Background(), 10*time.Second, func() error { return os.RemoveAll(dir) })
}
