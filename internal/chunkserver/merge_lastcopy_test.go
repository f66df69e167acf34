package chunkserver

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The upper chunk has no digest when the merge begins. Both replicas lose it after the copy. I-16
func TestADownwardMergeOfUpgradedDataIdentifiesItsCopy(t *testing.T) {
	for _, scenario := range []string{
		"copy-upgraded 11 both:0:10 both:1:10",
		"copy-upgraded 10 both:0:10 both:1:10",
		"copy-upgraded 11 file:0:10 file:1:10",
		"copy-upgraded 11 both:0:10 both:1:10 restart:0",
	} {
		runInBubble(t, scenario, func(t *testing.T) {
			s, finish := interruptOperation(t, scenario)
			finish()
			s.mustRead(1, s.top, 0, 0, s.want)
		})
	}
}

// wantBlockAfter finishes each scenario's merge, and reads one block from each replica.
func wantBlockAfter(t *testing.T, block uint32, scenarios ...string) {
	for _, scenario := range scenarios {
		runInBubble(t, scenario, func(t *testing.T) {
			s, _ := interruptOperation(t, scenario)
			if s.finish != nil {
				s.finish()
			}
			for n := range s.replicas {
				s.lead(n)
				s.mustRead(1, s.top, 0, block*4096, s.want[block*4096:][:4096])
			}
		})
	}
}

// No read has found the damage when the merge resumes. I-16
func TestAResumedMergeVerifiesItsEarlierCopies(t *testing.T) {
	wantBlockAfter(t, 0,
		"fill 11 blocks:0:10 blocks:1:10",
		"fill-upgraded 11 lead:1 blocks:0:10 blocks:1:10",
		"fill 01 blocks:0:5 blocks:1:10",
		"fill 11 take:0 lead:0 blocks:0:10 blocks:1:10")
}

// The copy has a hash, but its original has none. I-16
func TestARepeatedDownwardCopyKeepsTheFirstCopyOfABlockWithoutAHash(t *testing.T) {
	wantBlockAfter(t, 1, "copy-upgraded 11 blocks:0:10 blocks:1:10", "copy-old 11 blocks:0:10 blocks:1:10 salvage")
}

// The primary copies the damaged blocks of node 0 into its holes. Only node 2 is intact. I-16
func TestALateReplicaKeepsTheBlocksUnderCopiedDamage(t *testing.T) {
	runSkewScenarios(t,
		"rename-upgraded 100 blank:0:10 file:1:5 late:1:2:read salvage",
		"rename-upgraded 100 both:0:10 both:1:5 late:1:2:read salvage",
		"rename 100 both:0:10 file:1:5 late:1:2:read salvage")
}

// I-16
func TestAnUnprovenLowerBlockIsKeptForASalvage(t *testing.T) {
	wantBlockAfter(t, 0,
		"rename-upgraded 01 both:1:10 blackout:0 salvage",
		"rename-upgraded 01 both:1:10 blackout:0 lead:1 salvage",
		"rename-upgraded 01 both:1:10 power:0 lead:0 salvage",
		"take 01 file:1:10 file:0:10 blackout:1 salvage")
}

// Both layers have the same block without a hash. A CRC-32C does not prove that. I-15, I-16
func TestAMergeKeepsALowerBlockWithTheCRCOfADamagedOne(t *testing.T) {
	for _, damage := range []string{"blocks", "blank"} {
		runInBubble(t, damage, func(t *testing.T) {
			s, finish := interruptOperation(t, "fill-old 11")
			s.ageData() // its resynchronization adds hashes again
			s.age = "upgraded"
			s.ageData()
			s.damage(0, 10, damage)
			s.damage(1, 10, damage)
			s.wantUnreadable(10, 0)
			s.takeOn(1)
			s.wantUnreadable(10, 0)
			finish()
			s.wantUnreadable(10, 0)
			s.salvage(10)
			s.mustRead(1, 10, 0, 0, s.want[:4096])
		})
	}
}

// repairEvidence returns the blocks, flags and digests that a repair gets from each chunk.
func (s *skewedGroup) repairEvidence() (out []any) {
	for _, n := range s.nodes {
		for _, l := range []ashlar.LayerID{5, 10} {
			store := n.cs.disks[0].store
			blocks, err := chunkstore.InspectAsSource(store, &wire.ReadBlocks{Group: 1, Chunk: wire.ChunkKey{Layer: l}, Len: ashlar.RegionSize})
			if err != nil {
				s.t.Fatal(err)
			}
			out = append(out, blocks, store.ContentDigests(chunkstore.Key{Group: 1, Layer: l}))
		}
	}
	return out
}

// wantUndecidable runs two histories. They must leave the same evidence, although block 0 has different contents.
func wantUndecidable(t *testing.T, history func(t *testing.T, written bool) *skewedGroup) {
	var evidence [2][]any
	var content [2][]byte
	for i, name := range []string{"merged", "written"} {
		runInBubble(t, name, func(t *testing.T) {
			s := history(t, i == 1)
			evidence[i], content[i] = s.repairEvidence(), s.want[:4096]
		})
	}
	if !reflect.DeepEqual(evidence[0], evidence[1]) || bytes.Equal(content[0], content[1]) {
		t.Error("the histories can be told apart, or have the same content")
	}
}

// Either the filled block has rotted, or a client has written these bytes to it. The merge keeps the upper bytes.
func TestARottedCopyWithoutRecordsLooksLikeAWrite(t *testing.T) {
	wantUndecidable(t, func(t *testing.T, written bool) *skewedGroup {
		s, _ := interruptOperation(t, "fill-old 11")
		if written {
			copy(s.want, pattern(8192, 110)[:4096]) // as the damage of node 0
			s.mustWrite(1, 10, 0, 0, s.want[:4096])
		}
		s.mustSync(10)
		s.awaitIdle()
		s.apply("both:0:10")
		s.apply("both:1:10")
		return s
	})
}

// Node 1 has either merged the block, or received an unfinished write that its power loss hides.
func TestAMergedBlockLooksLikeAnUnfinishedWriteAfterAPowerLoss(t *testing.T) {
	wantUndecidable(t, func(t *testing.T, written bool) *skewedGroup {
		s := &skewedGroup{t: t, replicas: 2, testbed: newTestbedWith(t, 2, func(n *node) {
			n.patience = time.Millisecond
			n.c.leader.unfinished.Store(true)
		})}
		s.want = s.makeGroupWithData(0, 1)
		last := bytes.Clone(s.want[:4096])
		if written {
			copy(s.want, pattern(4096, 7))
		}
		s.mustWrite(1, 5, 0, 0, s.want[:4096])
		s.freeze(5, 10)
		s.mustWrite(1, 10, 0, 4096, pattern(4096, 2))
		s.awaitIdle()
		s.takeOn(1)
		if g := s.groupNow(1); written {
			s.toMember(0, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 100, Write: *s.makeWrite(&g, 10, 0, 0, last, s.nextSeq())})
		}
		s.mustSync(10)
		s.nodes[0].damageChunk(t, 5, "file")
		n := s.nodes[1]
		n.losePower()
		s.dead(1)
		n.intercept = func(wire.Message) error { return ashlar.NotReady }
		n.start()
		s.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
		return s
	})
}

// I-16
func TestALostUpperChunkIsRepairedFromALowerChunkThatAScrubHasCopiedBack(t *testing.T) {
	runSkewScenarios(t, "rename 10 file:0:10 scrub:5 power:1 scrub:5 repair:1:5")
}

// I-16
func TestADamagedUpperHeaderDoesNotHideBlocksThatAnotherReplicaHasMerged(t *testing.T) {
	runSkewScenarios(t, "take-idle 10 header:1:10 file:0:5 read file:1:5 blackout:1")
}
