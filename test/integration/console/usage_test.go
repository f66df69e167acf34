//go:build integration

package console

import (
	"bytes"
	"path"
	"testing"

	"github.com/ashlarfs/ashlar/client"
)

func TestTheChartOfTheUsedSpaceLeadsIntoDirectories(t *testing.T) {
	c := start(t)
	s, err := client.Dial(t.Context(), c.ClientFile())
	check(t, err)
	defer s.Close(t.Context())
	v, err := s.Volume(t.Context(), "main")
	check(t, err)
	check(t, v.Mkdir("projects", 0o755))
	for name, mib := range map[string]int{"video": 12, "build": 5, markup: 2, "notes": 1} {
		check(t, v.Mkdir(path.Join("projects", name), 0o755))
		check(t, v.WriteFile(path.Join("projects", name, "file"), bytes.Repeat([]byte{1}, mib<<20), 0o644))
	}
	check(t, v.Sync())
	c.Ashlar("snapshot", "create", "main@monday")
	check(t, v.WriteFile("projects/build/file", bytes.Repeat([]byte{2}, 4<<20), 0o644))
	check(t, v.Sync())
	c.Ashlar("pool", "create", "unused")
	c.Ashlar("usage", "--refresh")

	b := c.browse("n1")
	b.Open(c.url("n1") + "/usage")
	b.Sees("#usage", "snapshots of main")
	inspect(t, b, "usage/cluster", screens[0])
	b.Follow("#usage tbody a")
	b.Sees("#usage tbody", "projects/")
	b.Follow("#usage tbody a")
	b.Sees("#usage tbody", markup)
	b.Sees("#usage tbody tr", "12 MiB")
	inspect(t, b, "usage/directory", screens[1])
	b.Follow(`#usage a[href*="by=snapshot"]`)
	b.Sees("#usage tbody tr", "main@monday")
	b.Sees("#usage tbody tr", "5 MiB")
	b.Follow(`#usage a[href*="pool=unused"]`)
	b.Sees("#usage", "Nothing here")
}
