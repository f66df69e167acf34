//go:build integration && linux

package kubernetes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
)

// awaitBound waits until a number of claims with a prefix are bound.
func (s *site) awaitBound(prefix string, count int) {
	s.T.Helper()
	bound := map[string]bool{}
	s.await(claims, "", func(o object) bool {
		if o.Status.Phase == "Bound" && strings.HasPrefix(o.Metadata.Name, prefix) {
			bound[o.Metadata.Name] = true
		}
		return len(bound) == count
	})
}

func testFailures(s *site) {
	const count, limit = 100, 30 * time.Second
	leader := s.Leader()
	pid, err := s.PID(leader)
	s.Check(err)
	began := time.Now()
	create := func(from, to int) {
		for i := from; i < to; i++ {
			s.claim(fmt.Sprint("burst-", i), "ashlar-"+kinds[i%2], "")
		}
	}
	// Each process is killed right after new claims, while calls are in flight.
	create(0, 10)
	s.awaitBound("burst-", 1)
	create(10, 40)
	s.Check(syscall.Kill(pid, syscall.SIGKILL))
	create(40, 60)
	s.awaitBound("burst-", 41)
	create(60, 90)
	s.Check(s.controller.driver.Load().Kill())
	create(90, count)
	s.awaitBound("burst-", count)
	took := time.Since(began)
	s.T.Logf("%d claims were bound in %v", count, took)
	if took > limit {
		s.T.Errorf("the limit is %v", limit)
	}

	all := s.get(volumes).Items
	var names []string
	for _, v := range all {
		names = append(names, v.Metadata.Name)
	}
	listed := s.sh("ashlar image list kubernetes; ashlar fs ls kubernetes:/csi", names...)
	if len(all) != count || strings.Count(listed, "pvc-") != count {
		s.T.Errorf("%d claims have %d volumes, with these images and directories:\n%s", count, len(all), listed)
	}
	s.Dev("start", leader)
	s.deleteAll()
	s.sh("ashlar trash list --images; ashlar trash list kubernetes", names...)
	s.AwaitRedundancy()
}

// samples is the number of measurements of each step for each kind. Their median is the cost.
const samples = 11

// testCost binds 1,000 claims, half of each kind. Direct calls, which are cheaper, then raise each kind to 1,000 volumes.
func testCost(s *site) {
	const total = 1000
	early := s.measure("early")
	more := total - len(kinds)*samples
	for i := range more {
		s.claim(fmt.Sprint("more-", i), "ashlar-"+kinds[i%2], "")
	}
	s.awaitBound("more-", more)
	for i := range total {
		s.createVolume(fmt.Sprint("direct-", i), kinds[i%2])
	}
	late := s.measure("late")
	for _, step := range slices.Sorted(maps.Keys(early)) {
		s.T.Logf("%s takes %v at the 10th claim, and %v at the 1,000th", step, early[step], late[step])
		if late[step] > 2*early[step] {
			s.T.Errorf("%s takes more than twice as long", step)
		}
	}
}

func (s *site) createVolume(name, kind string) (id string) {
	place := map[string]string{"block": "pool", "shared": "volume"}[kind]
	created, err := s.driver.CreateVolume(s.Ctx, &spec.CreateVolumeRequest{
		Name: name, Parameters: map[string]string{"kind": kind, place: "kubernetes"}, VolumeCapabilities: []*spec.VolumeCapability{capability},
	})
	s.Check(err)
	return created.Volume.VolumeId
}

// measure binds claims one after another. It also times the driver's calls, whose growth the cost of Kubernetes could hide.
func (s *site) measure(prefix string) (medians map[string]time.Duration) {
	times := map[string][]time.Duration{}
	timed := func(step string, run func()) {
		began := time.Now()
		run()
		times[step] = append(times[step], time.Since(began))
	}
	for i := range len(kinds) * samples {
		kind := kinds[i%len(kinds)]
		name := fmt.Sprint(prefix, i)
		timed(kind+": binding", func() {
			s.claim(name, "ashlar-"+kind, "")
			s.bound(name)
		})
		var id string
		timed(kind+": CreateVolume", func() { id = s.createVolume(name, kind) })
		timed(kind+": DeleteVolume", func() {
			_, err := s.driver.DeleteVolume(s.Ctx, &spec.DeleteVolumeRequest{VolumeId: id})
			s.Check(err)
		})
	}
	medians = map[string]time.Duration{}
	for step, all := range times {
		slices.Sort(all)
		medians[step] = all[samples/2]
	}
	return medians
}
