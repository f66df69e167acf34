package survival

import "testing"

func TestAFailureDuringAnOverwriteOfTheLastCopyDestroysABlock(t *testing.T) {
	for name, c := range map[string]struct {
		third, written string // the first two disks have "a", and the second one is overwritten
		thirdStays     bool
		destroyed      bool
	}{
		"the write leaves":           {third: "o", written: "n", destroyed: true},
		"nothing is written":         {third: "o", written: "a"},
		"an old version is copied":   {third: "o", written: "o"},
		"another copy remains":       {third: "a", written: "n"},
		"a valid block stays usable": {third: "o", written: "n", thirdStays: true},
	} {
		t.Run(name, func(t *testing.T) {
			second := newDisk(t, "a", 2)
			disks := []Disk{newDisk(t, "a", 2), &second, newDisk(t, c.third, 2)}
			tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
			must(t, tracker.SetInSync(7, 1, disks), rot(0, firstBlock)(tracker, disks))
			second = newDisk(t, c.written, 2)
			staying := []Disk{disks[0]}
			if c.thirdStays {
				staying = append(staying, disks[2])
			}
			must(t, tracker.SetInSync(7, 2, staying))
			if got := tracker.AnyDestroyed(); got != c.destroyed {
				t.Errorf("destroyed is %v, want %v", got, c.destroyed)
			}
		})
	}
}
