package cli

import (
	"os"
	"path/filepath"
	"strings"
)

// isMountHelper tells whether mount(8) runs this program: by the type of file system in
// fstab, by the type in the kernel's list of mounts, or by way of mount.fuse(8), which
// runs "ashlar CLUSTER:VOLUME DIR -o OPTIONS" if there is no link for that.
func isMountHelper(args []string) bool {
	switch filepath.Base(args[0]) {
	case "mount.ashlar", "mount.fuse.ashlar":
		return true
	}
	return len(args) > 2 && strings.Contains(args[1], ":") && args[1][0] != '-' && filepath.IsAbs(args[2])
}

// mountHelperArgs turns what mount(8) gives a helper, "DEVICE DIR [-sfnv]
// [-N NAMESPACE] [-o OPTIONS] [-t TYPE]", into arguments of ashlar mount.
func mountHelperArgs(in []string) []string {
	out := []string{"mount"}
	for k := 0; k < len(in); k++ {
		a := in[k]
		if len(a) < 2 || a[0] != '-' || strings.HasPrefix(a, "--") {
			out = append(out, a)
			continue
		}
		for j := 1; j < len(a); j++ {
			switch a[j] {
			case 's':
				out = append(out, "--sloppy")
			case 'f':
				out = append(out, "--fake")
			case 'r':
				out = append(out, "-o", "ro")
			case 'w':
				out = append(out, "-o", "rw")
			case 'o', 'N', 't': // the value is the rest, or the next argument
				v := a[j+1:]
				if v == "" && k+1 < len(in) {
					k++
					v = in[k]
				}
				if a[j] == 'o' {
					out = append(out, "-o", v)
				}
				j = len(a)
			}
		}
	}
	return out
}

// Exit statuses of mount(8), which are those of its helper.
const (
	mountUsage  = 1
	mountFailed = 32
)

// mountHelperStatus runs ashlar mount and returns the exit status for mount(8). The
// process in the background tells its own to the one that waits for it.
func mountHelperStatus(run func() int) int {
	inside := os.Getenv(readyEnv) != ""
	switch code := run(); {
	case inside || code == exitOK:
		return code
	case code == exitUsage:
		return mountUsage
	default:
		return mountFailed
	}
}
