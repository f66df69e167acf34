package sim

import (
	"slices"
	"testing"
)

// Within a few hundred seeds every fault meets every workload.
func TestEveryFaultMeetsEveryWorkload(t *testing.T) {
	met := map[[2]string]bool{}
	for seed := range uint64(400) {
		conf, err := Shape(seed+1, Force{})
		if err != nil {
			t.Fatal(err)
		}
		for _, fault := range conf.Swarm {
			for _, feature := range conf.Swarm {
				met[[2]string{fault, feature}] = true
			}
		}
	}
	for fault := range drawers {
		for _, l := range workloads {
			if l.feature != "" && !met[[2]string{fault, l.feature}] {
				t.Errorf("no seed has %s and %s", fault, l.feature)
			}
		}
	}
}

func TestForceOverridesTheDraw(t *testing.T) {
	for seed := range uint64(20) {
		only, err := drawSwarm(seed, Force{With: "zero,files", Without: "all"})
		if err != nil || !slices.Equal(only, []string{"files", zero}) {
			t.Fatalf("seed %d has %v, %v", seed, only, err)
		}
		most, err := drawSwarm(seed, Force{Without: kill})
		if err != nil || slices.Contains(most, kill) || len(most) == 0 {
			t.Fatalf("seed %d has %v, %v", seed, most, err)
		}
	}
	if _, err := drawSwarm(1, Force{With: "zeros"}); err == nil {
		t.Error("an unknown name was accepted")
	}
}

func TestDecayAlsoDrawsUnreadablePages(t *testing.T) {
	for _, name := range []string{unreadable, decay, decayInOutage} {
		var faults Schedule
		for seed := range uint64(20) {
			conf, err := Shape(seed, Force{With: name, Without: "all"})
			if err != nil {
				t.Fatal(err)
			}
			faults = append(faults, draw(conf)...)
		}
		if !slices.ContainsFunc(faults, func(f Fault) bool { return f.Kind == unreadable && f.destroys() && !f.isolated() }) {
			t.Errorf("%s draws no unreadable page that overlaps with other faults", name)
		}
	}
}
