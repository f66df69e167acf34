package chunkserver

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// The chunks of the simulation have only one page of records. These scenarios leave bad sectors in a larger
// chunk while it changes. For example:
//
//	2 leave:1 records:0:368:eio write:369 return
//
// Node 1 of two stops. Node 0 cannot read the page with the record of block 368. A client writes block 369,
// and node 1 returns. sectorRun.apply has the events. In "write:369@0:5", node 0 loses power after 5 changes of its disk.
// "stall:2" starts an absent node, and holds its resync after 2 messages.

// I-15, I-16, I-17
func TestRandomBadSectorsFailOnlyTheirBlocks(t *testing.T) {
	if *skewScenario != "" {
		runSectorScenarios(t, strings.ReplaceAll(*skewScenario, "_", " "))
		return
	}
	seeds := *skewSeeds
	if testing.Short() {
		seeds = min(seeds, 20)
	}
	for seed := *skewFrom; seed < *skewFrom+seeds; seed++ {
		runSectorScenarios(t, randomSectorScenario(seed))
	}
}

// I-16
func TestAChangeFollowsTheRepairOfAllRecordsOfItsPage(t *testing.T) {
	runSectorScenarios(t,
		"2 leave:0 snapshot write:369 records:1:369:zeros patch:369",
		"2 snapshot truncate:1 interrupt:369 records:1:368:eio kill:0")
}

// I-16, I-17
func TestAChunkIsReadableAlthoughAllItsHeadersAreBadSectors(t *testing.T) {
	runSectorScenarios(t, "2 records:0:0:eio records:1:0:eio", "1 records:0:0:eio",
		"2 upgrading records:0:0:eio records:1:0:eio", "1 upgrading records:0:0:eio")
}

// I-17
func TestAnUnreadableHeaderFailsOnlyItsPageWhileAReplicaIsAbsent(t *testing.T) {
	runSectorScenarios(t, "2 leave:1 records:0:0:eio", "2 upgrading leave:1 records:0:0:eio", "2 leave:1 write:1 snapshot records:0:0:eio")
}

// I-17
func TestAnUnreadableHeaderDoesNotHideTheLowerLayer(t *testing.T) {
	runSectorScenarios(t, "1 upgrading snapshot write:2 records:0:2:eio")
}

// I-17
func TestASalvageReplacesAPageThatNoReplicaCanRead(t *testing.T) {
	runSectorScenarios(t,
		"2 upgrading empty write:1 wait records:0:1:eio records:1:1:eio",
		"2 no-digests zero:368 wait records:1:368:eio retire:0",
		"1 upgrading records:0:368:eio")
}

// The rebuilt catalog does not know the version of the damaged record. I-15
func TestAnOlderSectorDoesNotReplaceARecordThatWasLostWithTheCatalog(t *testing.T) {
	runSectorScenarios(t, "2 no-digests leave:1 write:1 wait records:0:1:rot rebuild:0 read wait records:0:1:stale")
}

// The sector has a record of the file that the truncation has removed. Node 1 still has that data. I-15
func TestARecordThatTheCatalogLacksIdentifiesNoCopy(t *testing.T) {
	runSectorScenarios(t, "2 leave:1 empty write:1 wait records:0:400:stale", "2 upgrading leave:1 empty write:1 wait records:0:400:stale")
}

// I-15
func TestASectorThatIsZeroedOnBothReplicasIsReportedAfterAPowerLoss(t *testing.T) {
	runSectorScenarios(t, "2 no-digests wait data:0:368:zeros data:1:368:zeros blackout:1")
}

// I-16
func TestADigestIdentifiesOneBlockOfAnOutdatedReplica(t *testing.T) {
	runSectorScenarios(t,
		"2 leave:0 data:1:368:eio write:369 records:1:369:eio",
		"2 leave:0 write:368 data:1:400:rot records:1:369:eio")
}

// The power loss takes the catalog's record of the lost file. I-15, I-16
func TestARecoveryKeepsTheBytesUnderAnotherReplicasLostRecords(t *testing.T) {
	runSectorScenarios(t,
		"2 records:1:368:file records:0:369:eio patch:368@all:0",
		"2 records:1:368:file records:0:369:rot patch:368@all:0",
		"2 records:0:1:file records:1:1:rot interrupt:1@all:12")
}

// I-15
func TestASectorThatIsZeroedOnBothReplicasIsNotConfirmed(t *testing.T) {
	runSectorScenarios(t,
		"2 data:0:369:zeros records:0:369:eio data:1:369:zeros",
		"2 data:0:369:zeros records:0:369:eio data:1:369:zeros records:1:369:eio",
		"3 no-digests wait records:2:368:zeros data:2:368:zeros wait data:1:368:zeros leave:0 write:369@1:5") // one copy may also be torn
}

// The merge succeeds only on node 0, and a repair then copies the lower chunk back in several parts. I-15
func TestAPartlyRestoredLowerChunkIsNoSourceOfHoles(t *testing.T) {
	runSectorScenarios(t,
		"2 lead:1 snapshot data:1:368:eio data:0:368:cached records:1:368:eio up",
		"2 no-digests snapshot wait records:0:400:eio data:0:400:eio records:1:1:file up")
}

// I-17
func TestUnreadableRecordsWithoutASourceStopNoGroup(t *testing.T) {
	runSectorScenarios(t,
		"2 snapshot data:0:368:eio data:1:368:eio records:0:368:eio takeover:368",
		"2 snapshot zero:369 zero:368 records:0:368:eio records:1:368:eio takeover:368",
		"2 upgrading records:1:369:eio records:1:1:zeros leave:0 snapshot truncate:1",
	)
}

// The power loss leaves the catalog unsure which pages of the new chunk are blank. I-17
func TestAnUnreadableHeaderCostsNoBlankPage(t *testing.T) {
	runSectorScenarios(t, "2 upgrading snapshot leave:0 zero:1 wait records:1:1:eio power:1")
}

// The zeroed record has no data that would reveal it to the rebuild. I-10, I-15
func TestACatalogRebuildDoesNotUncoverALowerLayer(t *testing.T) {
	const older = "lead:1 lead:0 lead:1 lead:0" // a resync compares the chunks of the last epoch anyway
	runSectorScenarios(t,
		"2 snapshot truncate:1 "+older+" records:1:368:zeros catalog:1",
		"2 snapshot zero:368 "+older+" records:1:368:zeros catalog:1 down",
		"2 snapshot zero:17 write:400 "+older+" records:1:17:zeros catalog:1",
		"2 snapshot truncate:1 "+older+" leave:1 records:0:368:zeros catalog:0",
		"2 snapshot zero:368 "+older+" leave:1 records:0:368:zeros catalog:0",
		"2 snapshot zero:17 write:400 "+older+" leave:1 records:0:17:zeros catalog:0",
	)
}

// Only the catalog tells these histories apart, so the case is undecidable while the other replica is absent.
func TestADiscardWithAZeroedRecordLeavesNoTraceInItsFile(t *testing.T) {
	var files [][]byte
	for _, scenario := range []string{"2 snapshot write:400 leave:1", "2 snapshot write:400 zero:17 leave:1 records:0:17:zeros"} {
		runInBubble(t, scenario, func(t *testing.T) {
			fs := startSectorRun(t, scenario).nodes[0].fs
			for _, name := range chunkFiles(t, fs, "disk/chunks") {
				f, err := fs.Open(name)
				if err != nil {
					t.Fatal(err)
				}
				content, err := io.ReadAll(io.NewSectionReader(f, 0, 2*modelChunk))
				if err := errors.Join(err, f.Close()); err != nil {
					t.Fatal(err)
				}
				files = append(files, content)
			}
		})
	}
	if len(files) != 4 || !slices.EqualFunc(files[:2], files[2:], bytes.Equal) {
		t.Fatal("the chunk files show the discard, so a rebuild of the catalog could detect its loss")
	}
}

// The merge would remove the layer in which the absent node has the last copy. I-15, I-16
func TestAMergeWaitsForAReplicaThatARebuiltCatalogHasMissed(t *testing.T) {
	for _, merge := range []string{"up", "down"} {
		for _, lost := range []string{"1", "2"} { // a block of the upper and of the lower layer
			damage := "no-digests snapshot write:1 leave:1 wait records:0:" + lost + ":file catalog:0 "
			runSectorScenarios(t, "2 "+damage+merge, "2 "+damage+"retire:1 restart:0 "+merge, "2 "+damage+"retire:1 lead:1 "+merge)
		}
	}
}

// The new primary is a copy of the replica that has lost the file. I-15, I-16
func TestACopyOfARebuiltCatalogIsComparedWithAReturningReplica(t *testing.T) {
	runSectorScenarios(t,
		"2 no-digests leave:1 wait records:0:1:file catalog:0 retire:1 lead:1",
		"3 no-digests leave:1 leave:2 wait records:0:1:file records:1:1:file catalog:0 return catalog:1 lead:1",
		"3 no-digests empty leave:1 write:1 leave:2 wait records:0:1:file catalog:0 return lead:1")
}

// The outdated record says that block 0 is a hole. I-15, I-16
func TestACatalogRebuildFindsAnOutdatedRecordByItsData(t *testing.T) {
	const written = "2 write:0 lead:1 lead:0 lead:1 lead:0 "
	runSectorScenarios(t,
		written+"records:1:0:stale catalog:1 lead:1 scrub",
		written+"leave:0 records:1:0:stale catalog:1 read")
}

// The resync creates the chunk on node 0 before it has sent the unresolved block 368. I-15
func TestAPartlyCopiedChunkIsNoSourceOfHolesAfterACatalogRebuild(t *testing.T) {
	runSectorScenarios(t, "2 upgrading wait records:1:369:file records:0:369:file catalog:0")
}

// I-16, I-17
func TestAPrimaryIsASourceAlthoughItsChunkStaysSuspect(t *testing.T) {
	runSectorScenarios(t, "2 upgrading wait records:1:368:cached wait records:0:368:eio leave:1 write:368@all:0")
}

// Node 0 sends its damaged bytes to the empty node 1. One of them has no record that says so. I-15
func TestDamagedBytesThatAResyncHasCopiedDoNotConfirmThemselves(t *testing.T) {
	const rotted = "2 no-digests empty leave:1 write:368 data:0:368:rot "
	runSectorScenarios(t,
		rotted+"records:0:368:eio",
		rotted+"records:0:368:zeros return records:1:368:zeros read",
		rotted+"records:0:368:zeros return lead:1 records:0:368:rot read",
		"3 no-digests leave:1 wait records:2:368:eio data:2:368:rot retire:0 catalog:0") // the bytes are sent twice
}

// The first power loss takes the catalog's record of the new chunk. I-15
func TestAChunkStaysInTheCatalogThroughTwoPowerLosses(t *testing.T) {
	runSectorScenarios(t,
		"2 no-digests blackout:0 wait records:0:368:zeros leave:1 power:0",
		"2 no-digests blackout:0 wait records:0:368:file leave:1 power:0")
}

// The cache of holes still describes the lost file. An acknowledged write would be unreadable. I-17
func TestAPartialWriteToALostUpperChunkFails(t *testing.T) {
	runSectorScenarios(t, "2 no-digests snapshot leave:1 write:369 wait records:0:369:file patch:368")
}

// I-17
func TestAHeaderIsRepairedAlthoughTheFollowingSectorsAreBadToo(t *testing.T) {
	runSectorScenarios(t, "2 write:0 leave:0 write:1 records:0:0:eio data:0:0:eio data:0:16:eio")
}

// The rebuilt catalog dates every chunk after node 1 has left, but the masters know that nothing has changed. I-16
func TestAnUpToDateReplicaRestoresRecordsAfterACatalogRebuild(t *testing.T) {
	runSectorScenarios(t, "2 snapshot write:1 leave:1 records:0:1:zeros catalog:0")
}

// Node 1 misses a write before or after the rebuild. I-15
func TestAnOutdatedReplicaRestoresNoRecordsAfterACatalogRebuild(t *testing.T) {
	runSectorScenarios(t,
		"2 no-digests snapshot write:1 leave:1 write:2 records:0:1:zeros catalog:0",
		"2 no-digests snapshot write:1 leave:1 catalog:0 write:2 records:0:1:file")
}

// Only its last in-sync epoch proves that the copy of node 1 is current. I-16
func TestAReplacedReplicaStaysCurrentWhenItIsAddedAgain(t *testing.T) {
	for _, back := range []string{"return", "readd:1"} {
		runInBubble(t, back, func(t *testing.T) {
			r := startSectorRun(t, "2 upgrading lead:1 lead:0 lead:1 lead:0 leave:1 wait records:0:368:file "+back)
			r.mustRead(1, r.top, 0, 368*4096, r.want[368*4096:][:4096])
		})
	}
}

// Node 1 could have lost a lower chunk with its catalog, but no merge can have moved that into the lost file. I-16
func TestAReplicaWithARebuiltCatalogIsASourceOfHolesUnlessAMergeHasBegun(t *testing.T) {
	const scenario = "2 upgrading empty snapshot write:1 lead:1 lead:0 lead:1 lead:0 leave:1 wait records:0:1:file"
	for _, merging := range []bool{false, true} {
		runInBubble(t, fmt.Sprint("merging ", merging), func(t *testing.T) {
			r := startSectorRun(t, scenario)
			r.leader.noUpwardMerge.Store(!merging)
			r.nodes[1].remove(t, "disk/catalog.log")
			r.apply("return")
			if r.awaitIdle(); merging {
				r.wantUnreadable(r.top, 2)
			} else {
				r.mustRead(1, r.top, 0, 0, r.want[:3*4096])
			}
		})
	}
}

// After its power loss, node 1 must match the digest of node 0, which includes the old content of block 1. I-16
func TestAWriteDoesNotReachASyncingReplicaBeforeItsChunkIsRepaired(t *testing.T) {
	for _, when := range []string{"missing", "unresolved"} {
		runInBubble(t, when, func(t *testing.T) {
			r := startSectorRun(t, "2 write:1 wait")
			r.nodes[1].losePower()
			r.dead(1)
			r.apply("wait")
			if when == "unresolved" {
				r.apply("records:0:1:file")
				r.writeBlock(1)
				r.apply("wait")
			}
			stalled := r.nodes[1].refuse(isMessage[*wire.Catchup])
			queue := &r.nodes[0].cs.incarnation.Load().primary(1).repairs
			queue.mu.Lock()
			queue.running = true // as if it were busy with other chunks
			queue.mu.Unlock()
			r.nodes[1].start()
			r.apply("wait")
			if when == "missing" {
				r.apply("records:0:1:file")
			}
			r.writeBlock(1)
			stalled.Store(false)
			r.awaitIdle()
			r.mustRead(1, r.top, 0, 0, r.want[:3*4096])
		})
	}
}

// A client clears the rest of a file's last block before it writes beyond that block. I-17
func TestAFileGrowsAfterATruncationInAnUnresolvedBlock(t *testing.T) {
	for _, layers := range []string{"wait", "snapshot"} {
		runInBubble(t, layers, func(t *testing.T) {
			r := startSectorRun(t, "2 "+layers+" leave:1 data:0:1:rot truncate:1")
			if r.store(4096+200, make([]byte, 4096-200), true) {
				t.Error("zeros were written into the kept part of an unresolved block")
			}
			if !r.store(4096+300, make([]byte, 4096-300), true) {
				t.Fatal("damage has failed the extension")
			}
			r.writeBlock(2)
			r.wantUnreadable(r.top, 1)
			r.apply("return")
			for n := range r.nodes {
				r.awaitIdle()
				r.lead(n)
				r.mustRead(1, r.top, 0, 0, r.want[:3*4096])
			}
		})
	}
}

func randomSectorScenario(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 3))
	pick := func(list string) string { words := strings.Fields(list); return words[r.IntN(len(words))] }
	blocks := []string{"0 1 16 368 368 369 369 400", "368 368 369", "368 369", "1 1 2"}[r.IntN(4)]
	block := func() string { return pick(blocks) }
	replicas := 2 + r.IntN(3)/2
	events := strings.Fields([]string{"", "", "snapshot", "leave:1", "snapshot leave:1 write:" + block()}[r.IntN(5)])
	for range 4 + r.IntN(7) {
		event := pick("write write patch zero interrupt takeover truncate regrow snapshot snapshot snapshot up down prune leave leave return lead restart kill power read scrub catalog empty blackout rebuild replace retire readd stall stall stall full finish")
		switch event {
		case "write", "patch", "zero", "interrupt", "takeover", "truncate", "regrow":
			event += ":" + block()
		case "leave", "lead", "restart", "kill", "power", "catalog", "blackout", "rebuild", "replace", "retire", "readd":
			events = append(events, fmt.Sprint(event, ":", r.IntN(replicas)))
			continue
		case "stall":
			change := func() string { return pick("write: write: patch: zero: truncate: regrow: interrupt:") + block() }
			other := func() string {
				return pick("snapshot snapshot empty read " + pick("restart: kill: power:") + fmt.Sprint(r.IntN(replicas)))
			}
			events = append(events, fmt.Sprint(pick("leave: crash:"), r.IntN(replicas)))
			for i, before := 0, r.IntN(3); i < before+2+r.IntN(2); i++ {
				if i == before {
					events = append(events, fmt.Sprint("stall:", r.IntN(5)))
				} else {
					events = append(events, []func() string{change, change, other}[r.IntN(3)]())
				}
			}
			continue
		case "full":
			events = append(events, fmt.Sprint("full:", r.IntN(replicas), ":", pick("running restart kill power")))
			continue
		}
		if r.IntN(4) == 0 {
			event += fmt.Sprintf("@%s:%d", pick("0 1 all"), r.IntN(8<<r.IntN(4)))
		}
		events = append(events, event)
	}
	kinds := []string{"eio eio eio eio eio cached zeros rot stale file", "eio zeros rot rot stale"}[r.IntN(2)]
	faults, at := 1+r.IntN(5), r.IntN(len(events))
	for range faults {
		if r.IntN(4) == 0 { // otherwise no repair can come between two faults
			at = r.IntN(len(events))
		}
		place := fmt.Sprintf(":%d:%s:", r.IntN(replicas), block())
		damage := pick("records records data") + place + pick(kinds)
		if r.IntN(3) == 0 {
			damage += " data" + place + pick(kinds)
		}
		if r.IntN(6) == 0 {
			damage += fmt.Sprint(" ", pick("catalog: rebuild:"), r.IntN(replicas))
		}
		events = slices.Insert(events, at, "wait "+damage)
	}
	scenario := strings.Join(events, " ")
	if r.IntN(4) == 0 {
		scenario = "upgrading " + scenario
	} else if strings.Count(scenario, "records:")+strings.Count(scenario, "data:") > 1 || regexp.MustCompile("zero:|file|power|catalog|rebuild|blackout|@").MatchString(scenario) {
		scenario = "no-digests " + scenario
	}
	return fmt.Sprint(replicas, " ", scenario)
}
