package siteconfig

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/report"
)

func TestAFileIsFittedToOtherNodesAndDisks(t *testing.T) {
	const job = "[[backup_job]]\npublic_keys = []\nevery = '1d'\nkeep = '1d'\nsite = true\n"
	f, err := Parse("site.toml", []byte(`
disk = [{ node = "a", path = "/d", labels = ["hdd"] }, { node = "old", path = "/d", labels = ["ssd"] }]
pool = [
	{ name = "fast", replicas = 3, write_min = 3, labels = ["ssd"] },
	{ name = "slow", replicas = 1, labels = ["hdd"] },
	{ name = "wide", replicas = 2, domain = "rack" },
]
`+job+"name = 'some'\nlocation = '/b'\nnodes = ['a', 'old']\n"+
		job+"name = 'none'\nlocation = '/b'\nnodes = ['old']\n"+
		job+"name = 's3'\nlocation = 's3://b'\nnodes = ['old']\n"))
	if err != nil {
		t.Fatal(err)
	}
	st := &report.Status{Disks: []report.DiskStatus{{Node: "a", Path: "/d", State: "ok"}, {Node: "b", Path: "/d", State: "ok"}}}
	st.Nodes = []report.NodeStatus{{Name: "a"}, {Name: "b"}}
	known := []string{"a", "b"}
	want := []string{
		`pool fast uses all disks, because none has the labels ["ssd"]`,
		"pool fast gets 2 of 3 replicas, because there are too few nodes",
		"pool wide spreads its replicas over nodes, because there are too few racks",
		"backup job some runs on a instead of a, old",
		"backup job none needs --node: name the node that now has /b",
		"backup job s3 runs on any node instead of old",
		"backup job none runs on b instead of old",
	}
	if got := slices.Concat(f.FitPools(st), f.FitJobs(known, nil), f.FitPools(st), f.FitJobs(known, []string{"b"})); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
