package chunkserver

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Most of these scenarios damage all replicas but one. That replica may return last after a power
// loss, and the data may have no hashes. I-15, I-16
func TestTheOnlyIntactReplicaRepairsTheOthersAfterAnInterruptedOperation(t *testing.T) {
	runSkewSeeds(t, randomLateScenario)
}

// The primary has merged a chunk. A copy of a damaged replica's lower chunk would have holes. I-15
func TestARecoveryDoesNotCopyAMergedLowerChunkBack(t *testing.T) {
	runSkewScenarios(t,
		"take-idle 011 mark:0:5 blank:0:5 header:0:10 file:2:10 late:2:1",
		"rename 110 blocks:0:10 blank:2:5 late:0:1",
		"fold 001 mark:0:5 blocks:0:5 blocks:0:10 mark:2:5 blocks:2:10 late:2:1")
}

// Only the returning replica has merged a chunk, which is damaged on the primary. I-16
func TestAResyncCopiesTheLowerChunkBeforeItUndoesAMerge(t *testing.T) {
	runSkewScenarios(t, "take-idle 10 blank:1:5 blackout:1", "take-old 10 blank:1:5 blackout:1")
}

// I-16
func TestABlockWithoutAHashIsFoundAfterAnInterruptedOperation(t *testing.T) {
	runSkewScenarios(t,
		"fold-upgraded 001 blank:0:5 blank:1:5 late:1:2",
		"fold-upgraded 01 mark:0:5 mark:1:5 blank:1:10 blackout:1",
		"rename-upgraded 100 blocks:0:10 late:1:2",
		"release-old 10 blank:1:10 late:1:0",
		"release-upgraded 011 blocks:0:10 mark:2:5 blocks:2:5 late:0:1",
		"shrink-old 01 blank:0:10 late:0:1",
		"shrink-upgraded 101 blank:0:10 blank:1:10 late:1:2")
}

// Only node 0 has merged the chunk. The primary cannot read its lower chunk when it fills its holes. I-16
func TestARecoveryDoesNotCoverADamagedLowerBlockWithItsDamagedCopy(t *testing.T) {
	runSkewScenarios(t,
		"rename-upgraded 100 blank:0:10 header:1:5 late:1:2:read salvage",
		"rename-upgraded 100 blocks:0:10 record:1:5 late:1:2:read salvage",
		"rename-upgraded 100 blank:0:10 blocks:1:5 late:1:2:read")
}

// Only the primary has merged a chunk before the power loss. I-16
func TestARecoveryRepairsAMergedChunkFromUnmergedReplicas(t *testing.T) {
	runSkewScenarios(t,
		"rename-upgraded 001 zeros:2:10 late:2:1:advance",
		"rename-idle 001 record:1:5 mark:2:10 blocks:2:10 late:2:0:advance",
		"rename-upgraded 01 file:1:10 late:1:0",
		"take-idle 110 file:0:10 late:0:2:read:advance")
}

// The primary loses a file right after a merge step, and serves before the intact replica returns. I-16
func TestALostFileKeepsTheEpochOfItsLastMergeStep(t *testing.T) {
	runSkewScenarios(t,
		"take-idle 01 file:1:10 late:1:0",
		"prune-idle 10 file:0:5 late:0:1:advance",
		"rename-upgraded 01 file:1:10 late:1:0:advance:write",
		"take-idle 010 blank:0:5 file:1:10 late:1:2")
}

// One replica has the fingerprint, and another has the bytes in its lower layer. I-16
func TestOtherLayersAreSearchedForAnotherReplicasFingerprint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := interruptOperation(t, "take 100 file:0:10 record:1:10 blocks:2:5 blackout:0")
		s.checkReads(false)
	})
}

// The chunks have no content digests. I-16
func TestAReplicaThatMissesAMergeStepKeepsItsBytes(t *testing.T) {
	runSkewScenarios(t,
		"fold-upgraded 10 file:0:10 kill:1 salvage",
		"rename-upgraded 01 file:1:10 power:0 salvage")
}

// No replica has block 0. The merge would end before the late replica returns. I-15
func TestTheHolesOfAReplicaThatMissedAMergeRepairNothing(t *testing.T) {
	runSkewScenarios(t,
		"take-idle 01 file:1:10 blocks:0:5 late:1:0:read:advance",
		"fold-upgraded 01 both:1:10 blocks:0:5 late:1:0:read:advance")
}

// I-16
func TestALowerChunkWithADamagedHeaderRepairsAMergedChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := interruptOperation(t, "take-idle 101 header:1:5 zeros:2:10 both:0:10 blackout:0")
		s.checkReads(false)
	})
}

// Only the source of the repair hides the lower layer. I-10, I-15
func TestARepairFromAReturningReplicaShowsNoHiddenLowerData(t *testing.T) {
	runSkewScenarios(t, "trim-upgraded 10 zeros:0:10 late:0:1:advance", "empty 010 blank:0:10 late:0:2")
}

// Only node 1 has merged the chunk. Its rebuilt catalog does not show why it lacks the lower one. I-16
func TestAMergedReplicaWithARebuiltCatalogRepairsTheLowerChunk(t *testing.T) {
	runSkewScenarios(t,
		"take 01 file:0:5 catalog:1",
		"take 01 both:0:5 catalog:1 lead:1 repair:1:10 file:0:10 scrub:5",
		"rename-upgraded 01 file:0:5 catalog:1")
}

// The primary changes between the recovery and the return of the intact replica. I-16
func TestANewPrimaryRepairsFromAReplicaThatReturnsLate(t *testing.T) {
	runSkewScenarios(t,
		"shrink-old 101 blocks:0:10 blank:1:10 late:1:2",
		"shrink-upgraded 110 zeros:1:10 record:2:10 late:2:0:read:advance")
}

// I-8
func TestATornCopyOfADownwardMergeIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, finish := interruptOperation(t, "copy 11")
		s.restartAll(0, func(n *node) {
			n.losePower()
			if err := n.fs.Overwrite("disk/chunks/00000001/00/0000000000000005.00000000", make([]byte, 4096), testDataOff+4096); err != nil {
				t.Fatal(err)
			}
		})
		s.awaitIdle()
		finish()
		s.checkReads(false)
		if reported := s.health().ambiguous; len(reported) > 0 {
			t.Errorf("intact data is reported as ambiguous: %v", reported)
		}
	})
}

// No replica has block 0, so its reads must fail. I-11, I-15
func TestARenamedChunkIsNotTakenForAnUnsyncedWrite(t *testing.T) {
	runSkewScenarios(t, "rename 101 file:1:5 file:0:10 blank:2:10 blackout:2:1:advance:write")
}

func randomLateScenario(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 2))
	pick := func(list string) string { words := strings.Fields(list); return words[r.IntN(len(words))] }
	replicas := 3 - r.IntN(3)/2
	intact := r.IntN(replicas)
	var events []string
	for n := range replicas {
		for _, layer := range []int{5, 10} {
			if r.IntN(2) == 0 {
				events = append(events, fmt.Sprintf("mark:%d:%d", n, layer))
			}
			if damage := pick("none none blocks blocks blank blank blank blank header record zeros file"); n != intact && damage != "none" {
				events = append(events, fmt.Sprintf("%s:%d:%d", damage, n, layer))
			}
		}
	}
	first := (intact + 1 + r.IntN(replicas-1)) % replicas
	outage := fmt.Sprintf("%s:%d:%d", pick("late late late late blackout lead power"), first, intact)
	events = append(events, outage+":"+pick("read advance read:advance advance:write"))
	for range r.IntN(3) {
		events = append(events, pick("read scrub:5 scrub:10 lead:1 resync:0 resync:1 replace:0 replace:1"))
	}
	step := pick("rename fill fold fold take prune trim unhide copy release shrink empty") + []string{"", "-old", "-upgraded", "-idle"}[r.IntN(4)]
	if r.IntN(3) == 0 { // reads may then fail, but must not return wrong bytes
		events = slices.Insert(events, 0, fmt.Sprintf("%s:%d:%s", pick("blocks blank header record zeros file"), intact, pick("5 10")))
	}
	return fmt.Sprintf("%s %0*b %s", step, replicas, 1+r.IntN(1<<replicas-2), strings.Join(events, " "))
}

func (s *skewedGroup) foldOn(n int) {
	g := s.groupNow(1)
	s.toMember(0, n, &wire.Merge{Disk: g.Members[n].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1, Len: wire.MergeSynced, Term: 1})
}

// markExtent writes the last block of a chunk again, so that its damage may be torn after a power loss.
func (s *skewedGroup) markExtent(n int, l ashlar.LayerID) {
	store, k := s.nodes[n].cs.disks[0].store, chunkstore.Key{Group: 1, Layer: l}
	last, err := store.Inspect(k, 60<<10, 4096)
	if err == nil && last.List[0].State == chunkstore.Data {
		err = store.Store(k, last, true, s.groupNow(1).Epoch)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// blackoutWithLateNode cuts the power of all members. The node first stays in sync. The node late
// returns after the others have recovered, served reads, and had some more events.
func (s *skewedGroup) blackoutWithLateNode(first, late int, meanwhile []string) {
	if s.lostRecords { // undecidable if the power loss also takes the catalog's last second
		<-time.After(2 * time.Second)
	}
	members := s.nodes[:s.replicas]
	for _, n := range members {
		n.losePower()
	}
	for n := range members {
		if n != first {
			s.dead(n)
		}
	}
	for i, n := range members {
		if i != late {
			n.start()
			s.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
		}
	}
	<-time.After(2 * startPatience)
	s.eventually("the others are in sync", func() bool { return s.inSync(1) == s.replicas-1 })
	for _, event := range meanwhile {
		s.apply(event)
	}
	s.checkReads(true)
	s.rejoin(late, s.replicas)
}

// finishUnlessDelayed continues the operation until it ends or a step fails. runSkewScenario requires it to end later.
func (s *skewedGroup) finishUnlessDelayed() {
	if s.finish == nil {
		return
	}
	for at := (wire.MergeReply{}); !at.Done && s.step != "shrink" && s.step != "empty"; {
		g := s.groupNow(1)
		var m wire.Message = &wire.Merge{Group: 1, Epoch: g.Epoch, Term: 1, Layer: 5, Into: 10, Chunk: at.Chunk, Off: at.Off}
		if s.top != 10 || s.step == "prune" {
			m = &wire.MergeDown{Group: 1, Epoch: g.Epoch, Term: 1, Lower: 5, Upper: 10, Prune: s.step == "prune", From: wire.OffsetIn(at.Chunk, at.Off)}
		}
		if s.asMaster(s.t.Context(), s.primaryNode().addr, m, &at) != nil {
			return
		}
	}
	s.finish()
	s.finish = nil
}

// ageData restarts all members, which ends their dirty marks. For data of release 0.11.0, it also removes the hashes.
func (s *skewedGroup) ageData() {
	s.restartAll(0, func(n *node) {
		if n.stop(); s.age == "idle" {
			return
		}
		for _, path := range chunkFiles(s.t, n.fs, "disk/chunks") {
			n.removeHashes(s.t, path)
		}
	})
	s.leader.unfinished.Store(s.age == "old")
	<-time.After(capabilityEvery + time.Second)
	s.awaitIdle()
}

// removeHashes clears the hashes in the first region record of a chunk file.
func (n *node) removeHashes(t *testing.T, path string) {
	const recordOff, hashesOff, sumOff = 1152, 92, 124
	f, err := n.fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	record := make([]byte, sumOff+4)
	if _, err := f.ReadAt(record, recordOff); err != nil {
		t.Fatal(err)
	}
	// A CRC is linear, so its salt cancels out.
	sum := binary.LittleEndian.Uint32(record[sumOff:]) ^ checksum.Of(record[:sumOff])
	clear(record[hashesOff:sumOff])
	binary.LittleEndian.PutUint32(record[sumOff:], sum^checksum.Of(record[:sumOff]))
	if err := n.fs.Overwrite(path, record, recordOff); err != nil {
		t.Fatal(err)
	}
}
