package store

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// checkMounted refuses a directory on a file system that /etc/fstab lists and that is not mounted.
// It checks nothing on a machine without these tables.
func checkMounted(dir string) error {
	configured, _ := os.ReadFile("/etc/fstab")
	_, _ = os.Stat(dir + "/.") // triggers an automount
	mounted, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil
	}
	if point := missingMount(dir, string(configured), string(mounted)); point != "" {
		return fmt.Errorf("%s is in /etc/fstab but is not mounted: mount it first", point)
	}
	return nil
}

// missingMount returns a mount point above dir that is only in the first of two tables in fstab format.
func missingMount(dir, configured, mounted string) string {
	wanted, present := mountPoints(configured), mountPoints(mounted)
	for dir = resolved(dir); dir != filepath.Dir(dir) && !present[dir]; dir = filepath.Dir(dir) {
		if wanted[dir] {
			return dir
		}
	}
	return ""
}

// resolved follows the symbolic links in the existing part of a path.
func resolved(name string) string {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		return target
	}
	if parent := filepath.Dir(name); parent != name {
		return filepath.Join(resolved(parent), filepath.Base(name))
	}
	return name
}

func mountPoints(table string) map[string]bool {
	points := map[string]bool{}
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) >= 2 && f[0][0] != '#' {
			points[filepath.Clean(strings.ReplaceAll(f[1], `\040`, " "))] = true
		}
	}
	return points
}
