package node

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// usableMemory returns the memory that this process may use, in bytes: that of the machine, or the
// lowest limit of its control groups. root is the root directory. It returns 0 if neither is known.
func usableMemory(root fs.FS) (usable uint64) {
	read := func(name string) string {
		b, _ := fs.ReadFile(root, name) // a missing file sets no limit
		return string(b)
	}
	limit := func(number string, unit uint64) {
		if n, err := strconv.ParseUint(strings.TrimSpace(number), 10, 64); err == nil && (usable == 0 || n*unit < usable) {
			usable = n * unit
		}
	}
	if f := strings.Fields(read("proc/meminfo")); len(f) > 1 && f[0] == "MemTotal:" {
		limit(f[1], 1<<10)
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy, controllers, path
		if len(f) != 3 || f[1] != "" && f[1] != "memory" {
			continue
		}
		file := "memory.max"
		if f[1] != "" { // cgroup v1
			file = "memory.limit_in_bytes"
		}
		for dir := path.Clean("/" + f[2]); ; dir = path.Dir(dir) {
			limit(read(path.Join("sys/fs/cgroup", f[1], dir, file)), 1)
			if dir == "/" {
				break
			}
		}
	}
	return usable
}
