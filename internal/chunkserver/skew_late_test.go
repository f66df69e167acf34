package chunkserver

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These scenarios damage data blocks on all replicas but one. That replica may return last after a power
// loss, and the data may have no hashes. I-15, I-16
func TestTheOnlyIntactReplicaRepairsTheOthersAfterAnInterruptedOperation(t *testing.T) {
	runSkewSeeds(t, randomLateScenario)
}

// The primary has merged a chunk, and copies the lower chunk back from a damaged replica. I-15
func TestARestoredLowerChunkHasNoHolesForItsDamagedBlocks(t *testing.T) {
	runSkewScenarios(t,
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
		"release-old 10 blank:1:10 late:1:0",
		"release-upgraded 011 blocks:0:10 mark:2:5 blocks:2:5 late:0:1",
		"shrink-old 01 blank:0:10 late:0:1",
		"shrink-upgraded 101 blank:0:10 blank:1:10 late:1:2")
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
			if damage := pick("none blocks blocks blank blank blank"); n != intact && damage != "none" {
				events = append(events, fmt.Sprintf("%s:%d:%d", damage, n, layer))
			}
		}
	}
	first := (intact + 1 + r.IntN(replicas-1)) % replicas
	events = append(events, fmt.Sprintf("%s:%d:%d", pick("late late late late blackout lead power"), first, intact))
	for range r.IntN(3) {
		events = append(events, pick("read scrub:5 scrub:10 lead:1 resync:0 resync:1 replace:0 replace:1"))
	}
	step := pick("rename fill fold fold take prune trim unhide copy release shrink empty") + []string{"", "-old", "-upgraded", "-idle"}[r.IntN(4)]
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
// returns after the others have recovered and served reads.
func (s *skewedGroup) blackoutWithLateNode(first, late int) {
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
	s.checkReads(true)
	s.rejoin(late, s.replicas)
}

// ageData restarts all members, which ends their dirty marks. It can also make the chunks those of release 0.11.0.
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
