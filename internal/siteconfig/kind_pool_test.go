package siteconfig

import (
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/report"
)

// reviewPool reviews the settings of a pool in a cluster of three nodes that has a volume.
func reviewPool(t *testing.T, settings string, have *pool, o Options) (*pool, error) {
	f, err := Parse("site.toml", []byte("pool = [{ name = 'p', "+settings+" }]"))
	if err != nil {
		t.Fatal(err)
	}
	st := threeByTwo()
	st.Volumes = []report.VolumeStatus{{Name: "v"}}
	r := &review{raw: f.items[poolKind.name][0], planner: &planner{options: o, imagePools: map[string]bool{}, live: &cluster{status: st}, disks: st.Disks}}
	want, err := poolKind.decode(r.raw, have)
	if err == nil {
		err = cleanPool(t.Context(), r, want, have)
	}
	if err != nil {
		t.Fatal(err)
	}
	return want, checkPool(t.Context(), r, want, have)
}

func TestLessRedundancyNeedsForce(t *testing.T) {
	have := &pool{Pool: schema.Pool{Name: "p", Domain: "node", Replicas: 3, WriteMin: 2}}
	for settings, less := range map[string]bool{
		"replicas = 2": true, "write_min = 1": true, "domain = 'disk'": true, "write_min = 3": false, "domain = 'rack'": false,
	} {
		for _, force := range []bool{false, true} {
			if _, err := reviewPool(t, settings, have, Options{Force: force}); (err != nil) != (less && !force) {
				t.Errorf("%s, force %t: %v", settings, force, err)
			}
		}
	}
}

func TestAPoolOfAFileGetsNoMoreReplicasThanFailureDomains(t *testing.T) {
	for _, x := range []struct {
		settings string
		have     *pool
		refused  bool
	}{
		{"replicas = 4", nil, true},
		{"replicas = 4", &pool{Pool: schema.Pool{Name: "p", Domain: "node", Replicas: 3, WriteMin: 2}}, true},
		{"domain = 'node'", &pool{Pool: schema.Pool{Name: "p", Domain: "disk", Replicas: 4, WriteMin: 2}}, true},
		{"replicas = 4", &pool{Pool: schema.Pool{Name: "p", Domain: "node", Replicas: 4, WriteMin: 2}}, false},
		{"replicas = 4, domain = 'disk'", nil, false},
		{"replicas = 4, labels = ['later']", nil, false},
	} {
		if _, err := reviewPool(t, x.settings, x.have, Options{Force: true}); (err != nil) != x.refused {
			t.Errorf("%s in %+v: %v", x.settings, x.have, err)
		}
	}
}

func TestOmittedRedundancyIsLeftToTheMasters(t *testing.T) {
	two := &pool{Pool: schema.Pool{Name: "p", Domain: "node", Replicas: 2, WriteMin: 1}}
	for _, x := range []struct {
		settings           string
		have               *pool
		replicas, writeMin uint8
		sent               admin.PoolOptions
	}{
		{"labels = []", nil, 3, 2, admin.PoolOptions{}},
		{"replicas = 2", nil, 2, 1, admin.PoolOptions{Replicas: 2}},
		{"replicas = 3", two, 3, 2, admin.PoolOptions{Replicas: 3}},
		{"replicas = 3, write_min = 1", two, 3, 1, admin.PoolOptions{Replicas: 3, WriteMin: 1}},
		{"repair_after = '1h'", two, 2, 1, admin.PoolOptions{}},
	} {
		p, err := reviewPool(t, x.settings, x.have, Options{})
		if err != nil || p.Replicas != x.replicas || p.WriteMin != x.writeMin || p.options.Replicas != x.sent.Replicas || p.options.WriteMin != x.sent.WriteMin {
			t.Errorf("%s gives %+v: %v", x.settings, p, err)
		}
	}
}
