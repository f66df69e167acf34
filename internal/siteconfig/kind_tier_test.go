package siteconfig

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// threeByTwo has three nodes, each with a hard disk and another disk, and the pool p with three replicas.
func threeByTwo(tiers ...report.TierStatus) *report.Status {
	st := &report.Status{Pools: []report.PoolStatus{{Name: "p", Replicas: 3, Domain: "node"}}, Tiers: tiers}
	for _, node := range []string{"a", "b", "c"} {
		id := uint32(len(st.Disks) + 1)
		st.Disks = append(st.Disks, report.DiskStatus{ID: id, Node: node, State: "ok", Labels: []string{"hdd"}}, report.DiskStatus{ID: id + 1, Node: node, State: "ok"})
	}
	return st
}

func TestATierIsValidatedAgainstItsPoolAndTheDisks(t *testing.T) {
	present := func(state string) []report.TierStatus {
		return []report.TierStatus{{Pool: "p", State: state, Code: "4+2", AfterSeconds: 60}}
	}
	for _, c := range []struct {
		file  string
		tiers []report.TierStatus
		want  string
	}{
		{`tier = [{ pool = "p", code = "4+2" }]`, nil, "create"},
		{`tier = [{ pool = "p", code = " 4 + 2" }]`, present(admin.TierOn), ""},
		{`tier = [{ pool = "p", code = "4+2", compress = true }]`, present(admin.TierFlushing), "update"},
		{`tier = [{ pool = "p", code = "4+2" }]`, present(admin.TierUnconfigured), "create"},
		{`tier = [{ pool = "p", code = "4+2" }]`, present(admin.TierRemoving), "cancels its removal"},
		{`tier = [{ pool = "p", code = "2+1" }]`, present(admin.TierOn), "survives fewer failures"},
		{`tier = [{ pool = "p", code = "4,2" }]`, nil, "plus sign"},
		{`tier = [{ pool = "p", code = "3+2" }]`, nil, "not supported"},
		{`tier = [{ pool = "q", code = "4+2" }]`, nil, `pool "q" does not exist`},
		{`tier = [{ pool = "p", code = "8+2" }]`, nil, "needs 10 disks with at most 2 in each node, but only 6"},
		{`tier = [{ pool = "p", code = "4+2", labels = ["hdd"] }]`, nil, "but only 3"},
		{`tier = [{ pool = "q", code = "2+1" }]` + "\n" + `pool = [{ name = "q" }]`, nil, "create"},
		{`tier = [{ pool = "q", code = "4+2" }]` + "\n" + `pool = [{ name = "q", replicas = 2 }]`, nil, "at least 3 replicas"},
		{`pool = [{ name = "p", replicas = 2, write_min = 1 }]`, present(admin.TierOn), "change or remove the tier first"},
	} {
		f, err := Parse("site.toml", []byte(c.file))
		if err != nil {
			t.Fatal(err)
		}
		st := threeByTwo(c.tiers...)
		p := &planner{live: &cluster{status: st}, disks: st.Disks, created: map[[2]string]bool{}, imagePools: map[string]bool{}, pools: map[string]*pool{}}
		for _, k := range []section{poolKind, tierKind} {
			if err := k.plan(t.Context(), p, f.items[k.info().name]); err != nil {
				t.Fatal(err)
			}
		}
		got := ""
		for _, change := range p.changes {
			if got = change.Error; got == "" {
				got = fmt.Sprint(change.Action)
			}
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", c.file, got, c.want)
		}
	}
}

func TestTiersAreFittedToOtherDisks(t *testing.T) {
	f, err := Parse("site.toml", []byte(`
pool = [{ name = "fits", replicas = 2 }, { name = "moves", replicas = 3 }, { name = "wide", replicas = 3 }]
tier = [{ pool = "fits", code = "2+1", labels = ["hdd"] }, { pool = "moves", code = "4+2", labels = ["hdd"] }, { pool = "wide", code = "8+2" }]
`))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		`the cold tier of pool moves uses the pool's disks, because too few have the labels ["hdd"]`,
		"pool wide gets no cold tier, because the code 8+2 needs 10 disks with at most 2 in each node, but only 6 qualify",
	}
	if got := slices.Concat(f.FitPools(threeByTwo()), f.FitPools(threeByTwo())); !slices.Equal(got, want) || len(f.items[tierKind.name]) != 2 {
		t.Errorf("got %q and the tiers %v", got, f.items[tierKind.name])
	}
}
