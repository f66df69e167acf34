package survival

import "testing"

func TestOnlyAFaultOnEveryInSyncReplicaExplainsAReadError(t *testing.T) {
	tear := func(t *Tracker, disks []Disk) error {
		return t.LosePower(disks[0], func() error { return disks[0].(memDisk).Overwrite(chunkName, []byte("torn"), firstBlock) })
	}
	secondLosesPower := func(t *Tracker, disks []Disk) error { return t.LosePower(disks[1], func() error { return nil }) }
	failReads := func(t *Tracker, disks []Disk) error { t.FailReads(disks[0]); return nil }
	resynchronize := func(t *Tracker, _ []Disk) error { t.Resynchronized(); return nil }
	for name, c := range map[string]struct {
		steps        []step
		torn, failed bool
	}{
		"one power loss":         {steps: []step{tear}},
		"two power losses":       {steps: []step{tear, secondLosesPower}, torn: true},
		"last replica torn":      {steps: []step{secondLeaves, tear}, torn: true},
		"resynchronized":         {steps: []step{secondLeaves, tear, resynchronize}},
		"one failing disk":       {steps: []step{failReads}},
		"last replica fails":     {steps: []step{secondLeaves, failReads}, failed: true},
		"failing replica is all": {steps: []step{failReads, secondLeaves}, failed: true},
	} {
		disks := []Disk{newDisk(t, "ab", 1), newDisk(t, "ab", 1)}
		tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
		must(t, tracker.SetInSync(7, 0, disks))
		for _, s := range c.steps {
			must(t, s(tracker, disks))
		}
		b, next := Block{place{7, 2}, firstBlock}, Block{place{7, 2}, firstBlock + blockSize}
		if tracker.Torn(b) != c.torn || tracker.ReadsFailed(b) != c.failed || tracker.Torn(next) {
			t.Errorf("%s: torn %v, reads failed %v, next block torn %v", name, tracker.Torn(b), tracker.ReadsFailed(b), tracker.Torn(next))
		}
	}
}
