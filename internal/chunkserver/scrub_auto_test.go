package chunkserver

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheAutomaticScrubBeginsAtItsCursorAndKeepsToItsBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		const chunks, verified, perSecond = 12, 4, 8
		for i := range uint32(chunks) {
			c.mustWrite(1, 5, i, 0, pattern(4096, 1))
		}
		c.nodes[1].spoil(0)
		f := c.leader
		f.mu.Lock()
		f.scrubTask = wire.ScrubTask{Group: 1, Pass: 3, From: wire.ChunkKey{Layer: 5, Index: verified}, Bandwidth: perSecond * scrub.ChunkCost}
		f.mu.Unlock()
		member := c.nodes[1].cs.disks[0]
		notYet := time.Now() // the last time at which the scrub had surely not begun
		c.eventually("the scrub begins", func() bool {
			now := time.Now()
			if member.info().Damaged > 0 {
				return true
			}
			notYet = now
			return false
		})
		var last wire.ReportScrub
		c.eventually("the scrub ends", func() bool {
			f.mu.Lock()
			defer f.mu.Unlock()
			if n := len(f.scrubReports); n > 0 {
				last = f.scrubReports[n-1]
			}
			return last.Done
		})
		if took, least := time.Since(notYet), (chunks-verified-1)*time.Second/perSecond; took < least {
			t.Errorf("the scrub took %v, but its bandwidth allows %v", took, least)
		}
		if i := member.info(); i.Damaged != chunks-verified || i.Repaired != i.Damaged {
			t.Errorf("%d blocks were found and %d repaired, want %d", i.Damaged, i.Repaired, chunks-verified)
		}
		if slices.Sort(last.Verified); last.Pass != 3 || !slices.Equal(last.Verified, []ashlar.DiskID{1, 2}) {
			t.Errorf("the last report is %+v", last)
		}
	})
}

func TestTheAutomaticScrubFollowsChunksThatAMergeRenames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		const chunks = 12
		for i := range uint32(chunks) {
			c.mustWrite(1, 5, i, 0, pattern(4096, 1))
		}
		c.nodes[1].spoil(0)
		member := c.nodes[1].cs.disks[0]
		c.leader.locked(func() { c.leader.scrubTask = wire.ScrubTask{Group: 1, Pass: 1, Bandwidth: scrub.ChunkCost} })
		c.eventually("the scrub begins", func() bool { return member.info().Repaired > 1 })
		c.freeze(5, 6, 7)
		c.remove(7)
		c.merge(5, 6)
		c.eventually("the scrub ends", func() (done bool) {
			c.leader.locked(func() { done = c.leader.scrubTask.Group == 0 })
			return done
		})
		if got := member.info().Repaired; got != chunks {
			t.Errorf("%d blocks were repaired, want %d", got, chunks)
		}
	})
}
