package node

import (
	"testing"
	"testing/fstest"

	"github.com/ashlarfs/ashlar/internal/master/kv"
)

func TestTheDefaultMetadataCacheFollowsTheUsableMemory(t *testing.T) {
	const machine = "MemTotal:       67108864 kB\nMemFree: 1 kB\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"unknown":       {nil, 64 << 20},
		"small machine": {map[string]string{"proc/meminfo": "MemTotal: 1048576 kB\n"}, 64 << 20},
		"large machine": {map[string]string{"proc/meminfo": "MemTotal: 1073741824 kB\n"}, 4 << 30},
		"no limit":      {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "max\n"}, 2 << 30},
		"limit of a parent": {map[string]string{
			"proc/meminfo": machine, "proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/memory.max": "8589934592\n",
		}, 256 << 20},
		"container with cgroup v1": {map[string]string{
			"proc/meminfo": machine, "proc/self/cgroup": "3:cpu:/\n2:memory:/docker/1\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "4294967296\n",
		}, 128 << 20},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := kv.CacheFor(usableMemory(root)); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
