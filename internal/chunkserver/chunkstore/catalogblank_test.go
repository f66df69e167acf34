package chunkstore

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-15, I-16
func TestACrashKeepsTheProofOfHolesUnlessTheyMayHaveBeenWritten(t *testing.T) {
	const region = firstPage // the first one of page 1
	write := func(x *cataloged) { x.write(region*ashlar.RegionSize, block, 4) }
	writeWithoutDigest := func(x *cataloged) { x.d.catalog.digesting.Store(false); x.writeUnsynced(region) }
	newEpoch := func(x *cataloged) { must(x.t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 4}})) }
	sync := func(x *cataloged) { must(x.t, x.d.SyncGroup(1)) }
	kill := func(x *cataloged) { must(x.t, x.d.Abandon()); x.open() }
	powerLoss := func(x *cataloged) { must(x.t, x.d.Abandon()); x.fs = x.fs.CrashClone(nil); x.open() }
	killOlderBuild := func(x *cataloged) {
		must(x.t, x.d.Abandon())
		x.d.id.surveyedBelow = 0
		must(x.t, x.d.id.write(x.fs, x.d.dir))
		fsys := &noFreeSpace{FS: x.fs}
		fsys.full.Store(true) // delays the resurvey, which would prove the holes from the file
		x.d = openIn(x.t, fsys, x.d.dir)
		synctest.Wait()
		fsys.full.Store(false)
	}
	type steps []func(*cataloged)
	for name, tc := range map[string]struct {
		steps  steps
		proven bool
	}{
		"kill":                            {steps{kill}, true},
		"power loss in a later epoch":     {steps{newEpoch, powerLoss}, true},
		"two power losses":                {steps{newEpoch, powerLoss, powerLoss}, true},
		"kill of an older build":          {steps{killOlderBuild}, false},
		"written before a kill":           {steps{writeWithoutDigest, kill}, false},
		"written in the epoch":            {steps{writeWithoutDigest, sync, powerLoss}, false},
		"written in a later epoch":        {steps{newEpoch, write, powerLoss}, false},
		"synced in a later epoch":         {steps{writeWithoutDigest, newEpoch, sync, powerLoss}, false},
		"written before two power losses": {steps{writeWithoutDigest, sync, powerLoss, newEpoch, powerLoss}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, isNew := range []bool{true, false} {
				synctest.Test(t, func(t *testing.T) {
					x := newCataloged(t)
					x.d.EnableDigests()
					x.key.Index = 1
					if x.write(0, block, 3); !isNew {
						must(t, x.d.marks.expireAll())
						x.write(0, block, 3)
					}
					must(t, x.d.catalog.sync())
					for _, step := range tc.steps {
						step(x)
					}
					must(t, errors.Join(x.fs.Remove(x.name()), x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 4)))
					proven := x.readRegion(region) == nil ||
						slices.ContainsFunc(x.d.ContentDigests(x.key), func(d ContentDigest) bool { return d.Region == pageData(1) && d.Matches(nil) })
					if proven != tc.proven {
						t.Errorf("new chunk: %v; the holes are proven: %v, want %v", isNew, proven, tc.proven)
					}
				})
			}
		})
	}
}

func TestASurveyRemovesTheDigestsOfBlankPages(t *testing.T) {
	x := newCataloged(t)
	x.d.EnableDigests()
	x.key.Index = 1
	x.write(0, block, 3)
	want := StoredDigests(x.d, x.key)
	must(t, x.d.Abandon())
	x.open()
	must(t, x.readRegion(0))
	if got := StoredDigests(x.d, x.key); !slices.Equal(got, want) {
		t.Errorf("got the digests %x, want %x", got, want)
	}
}
