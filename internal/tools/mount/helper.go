package mount

import (
	"path/filepath"
	"strings"
)

// IsHelper reports whether args are a call by mount(8). It calls mount.ashlar for the type in fstab, and
// mount.fuse.ashlar for the type in the kernel's mount table. Without these links, mount.fuse(8) runs
// "ashlar CLUSTER:VOLUME DIR -o OPTIONS".
func IsHelper(args []string) bool {
	switch filepath.Base(args[0]) {
	case "mount.ashlar", "mount.fuse.ashlar":
		return true
	}
	return len(args) > 2 && strings.Contains(args[1], ":") && args[1][0] != '-' && filepath.IsAbs(args[2])
}

// HelperArgs converts the arguments of a mount helper, "DEVICE DIR [-sfnv] [-N NAMESPACE] [-o OPTIONS] [-t
// TYPE]", to those of `ashlar mount`.
func HelperArgs(in []string) []string {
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
