package chunkserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The chunks of the simulation have only one page of records. These scenarios leave bad sectors in a larger
// chunk while it changes. For example:
//
//	2 leave:1 records:0:368:eio write:369 return
//
// Node 1 of two stops. Node 0 cannot read the page with the record of block 368. A client writes block 369,
// and node 1 returns. sectorRun.apply has the events. In "write:369@0:5", node 0 loses power after 5 changes of its disk.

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
		"2 data:0:369:zeros records:0:369:eio data:1:369:zeros records:1:369:eio")
}

// The merge succeeds only on node 0, and a repair then copies the lower chunk back in several parts. I-15
func TestAPartlyRestoredLowerChunkIsNoSourceOfHoles(t *testing.T) {
	runSectorScenarios(t, "2 lead:1 snapshot data:1:368:eio data:0:368:cached records:1:368:eio up")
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
		rotted+"records:0:368:zeros return lead:1 records:0:368:rot read")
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

func randomSectorScenario(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 3))
	pick := func(list string) string { words := strings.Fields(list); return words[r.IntN(len(words))] }
	blocks := []string{"0 1 16 368 368 369 369 400", "368 368 369", "368 369", "1 1 2"}[r.IntN(4)]
	block := func() string { return pick(blocks) }
	replicas := 2 + r.IntN(3)/2
	events := strings.Fields([]string{"", "", "snapshot", "leave:1", "snapshot leave:1 write:" + block()}[r.IntN(5)])
	for range 4 + r.IntN(7) {
		event := pick("write write patch zero interrupt takeover truncate snapshot snapshot snapshot up down prune leave leave return lead restart kill power read scrub catalog empty blackout rebuild replace finish")
		switch event {
		case "write", "patch", "zero", "interrupt", "takeover", "truncate":
			event += ":" + block()
		case "leave", "lead", "restart", "kill", "power", "catalog", "blackout", "rebuild", "replace":
			events = append(events, fmt.Sprint(event, ":", r.IntN(replicas)))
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

// sectorRun is the state of one scenario.
type sectorRun struct {
	*modelFile
	lower   []ashlar.LayerID          // the frozen layers, lowest first
	layerOf map[uint32]ashlar.LayerID // of each block's last change
	// intact has a bit for each node on which a block is current, and neither its bytes nor its record was damaged.
	intact map[uint32]int
	// outdated has a bit for each node that was away or had a power cut. With noDigests, its copies do not count for
	// the unproven blocks, which have lost a record. The failure model lists that case as undecidable.
	unproven  map[uint32]bool
	outdated  int
	noDigests bool
	// traceless has a bit for each node on which only the catalog shows the loss of a block's record. The block is
	// forgotten if that catalog is lost while no other node runs. The failure model lists that as undecidable too.
	traceless map[uint32]int
	forgotten map[uint32]bool
	before    []*vfs.Mem // the disks at the start
	// held delays the writes to the members until it is closed.
	held  atomic.Pointer[chan struct{}]
	power powerCut
}

func runSectorScenarios(t *testing.T, scenarios ...string) {
	for _, scenario := range scenarios {
		runInBubble(t, scenario, func(t *testing.T) {
			r := &sectorRun{layerOf: map[uint32]ashlar.LayerID{}, intact: map[uint32]int{}, unproven: map[uint32]bool{}, traceless: map[uint32]int{}, forgotten: map[uint32]bool{}}
			r.modelFile = newModelFile(t, 0, int(scenario[0]-'0'), strings.Count(scenario, "replace"), func(n *node) {
				n.c.leader.unfinished.Store(strings.Contains(scenario, "upgrading"))
				n.intercept = r.hold
				r.power.attach(n)
			})
			r.onRetry = func() { r.power.restore(r.testbed) }
			r.changed(modelBlocks...)
			for _, n := range r.nodes {
				r.before = append(r.before, n.fs.CrashClone(nil))
			}
			for _, event := range append(strings.Fields(scenario)[1:], "return", "return") {
				t.Log(event)
				if event, cut, ok := strings.Cut(event, "@"); ok {
					r.applyWithPowerCut(event, cut)
				} else {
					r.apply(event)
				}
				r.awaitIdle()
			}
			// Only a primary may use some of the copies, so each replica gets that role before errors count.
			for _, mayFail := range []bool{true, false} {
				for n := range r.nodes {
					r.lead(n)
					if !r.check(mayFail) && mayFail { // a read error gets time to pass
						<-time.After(chunkstore.ReadErrorPatience + 3*unresolvedRetryMin)
					}
				}
			}
		})
	}
}

func (r *sectorRun) hold(m wire.Message) error {
	if held := r.held.Load(); held != nil && isMessage[*wire.Replicate](m) {
		<-*held
		return ashlar.WrongEpoch
	}
	return nil
}

// awaitIdle waits until the running nodes are in sync, and the primary serves. A power cut can interrupt that.
func (r *sectorRun) awaitIdle() {
	for cuts := -1; cuts != r.power.restored; r.onRetry() {
		cuts = r.power.restored
		r.awaitInSync()
		r.mustRead(1, 98, 0, 0, make([]byte, 4096))
		synctest.Wait()
	}
}

func (r *sectorRun) applyWithPowerCut(event, cut string) {
	victims := r.nodes
	victim, after, _ := strings.Cut(cut, ":")
	if n, err := strconv.Atoi(victim); err == nil {
		victims, r.outdated = r.nodes[n:n+1], r.outdated|1<<n
	}
	changes, _ := strconv.Atoi(after)
	r.power.schedule(changes, victims)
	r.apply(event)
	r.awaitIdle()
	r.power.pause(true)
	if name, b, ok := strings.Cut(event, ":"); ok && name != "truncate" { // the block may be torn
		r.apply("write:" + b)
	}
}

// apply runs one event. Its first argument is a node or a block. An event that is not possible does nothing.
func (r *sectorRun) apply(event string) {
	parts := strings.Split(event, ":")
	number := func(i int) int { n, _ := strconv.Atoi(parts[min(i, len(parts)-1)]); return n }
	away := slices.IndexFunc(r.nodes, func(n *node) bool { return n.cs == nil })
	switch name, n, b := parts[0], number(1), uint32(number(2)); name {
	case "wait": // a power loss can take the catalog's last second, and lost data then looks unwritten
		<-time.After(1100 * time.Millisecond)
	case "no-digests", "upgrading":
		r.noDigests = true
	case "interrupt", "takeover": // a new epoch begins when only the primary has the write
		held := make(chan struct{})
		r.held.Store(&held)
		time.AfterFunc(100*time.Millisecond, func() {
			r.held.Store(nil)
			r.change(1, func(g *ashlar.Group) {
				if name == "takeover" {
					slices.Reverse(g.Members)
				}
			})
			close(held)
		})
		r.writeBlock(b)
		<-held
	case "write":
		r.writeBlock(b)
	case "zero":
		if r.store(b*4096, make([]byte, 4096), b%2 == 0) {
			r.changed(b)
		}
	case "patch":
		if r.writeRandom(b*4096+100, 200) {
			r.changed(b)
		}
	case "truncate":
		r.truncate(b*4096 + 300)
		kept := r.intact[b]
		r.changed(modelBlocks[slices.Index(modelBlocks, b):]...)
		r.intact[b] &= kept
	case "snapshot":
		r.cut(wire.Cut{Heads: []ashlar.LayerID{r.top + 128}}) // two layers share a directory
		r.lower, r.top = append(r.lower, r.top), r.top+128
	case "up", "down", "prune":
		if away < 0 && len(r.lower) > 0 { // a merge may wait for an absent node
			r.mergeLowest(name)
		}
	case "leave":
		if r.nodes[n].cs != nil && len(r.running()) > 1 {
			r.leave(n)
			r.outdated |= 1 << n
		}
	case "return":
		if away >= 0 {
			paused := r.power.pause(true)
			r.nodes[away].start()
			r.power.pause(paused)
		}
	case "lead":
		r.lead(n)
	case "restart", "kill", "power":
		if name == "power" {
			r.outdated |= 1 << n
		}
		if r.nodes[n].cs != nil {
			map[string]func(*node){"restart": (*node).stop, "kill": (*node).kill, "power": (*node).losePower}[name](r.nodes[n])
			r.power.attach(r.nodes[n])
			r.nodes[n].start()
		}
	case "catalog", "rebuild", "blackout":
		if r.nodes[n].cs != nil {
			r.restartWithLoss(name, n)
		}
	case "replace":
		if r.nodes[n].cs != nil && len(r.running()) > 1 {
			r.replace(n)
		}
	case "finish":
		r.leader.unfinished.Store(false)
		<-time.After(capabilityEvery + time.Second)
	case "empty":
		r.cut(wire.Cut{Truncate: true})
		clear(r.want)
		r.changed(modelBlocks...)
	case "read":
		r.check(true)
	case "scrub":
		for _, l := range append(slices.Clip(r.lower), r.top) {
			r.awaitIdle()
			_ = r.primaryNode().scrubLayer(l) // it may meet damage or a power cut
		}
	case "records", "data":
		r.damage(n, b, name == "records", parts[3])
	default:
		r.t.Fatalf("unknown event %q", event)
	}
}

func (r *sectorRun) running() []*node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return n.cs == nil })
}

// restartWithLoss takes the catalog of node i, or in a blackout the power of all nodes. A rebuild and a blackout
// stop all nodes, and leave only that node in sync.
func (r *sectorRun) restartWithLoss(event string, i int) {
	last, stopped := r.nodes[i], r.running()
	for b, nodes := range r.traceless {
		r.forgotten[b] = r.forgotten[b] || event != "blackout" && len(stopped) == 1 && r.noDigests && nodes>>i&1 != 0
	}
	if event == "catalog" {
		stopped = []*node{last}
	}
	for _, n := range stopped {
		if event == "blackout" {
			n.losePower()
		} else {
			n.stop()
		}
	}
	if event != "blackout" {
		r.outdated |= 1 << i
		last.remove(r.t, "disk/catalog.log")
	}
	for _, n := range stopped {
		if n != last {
			r.dead(slices.Index(r.nodes, n))
		}
	}
	for _, n := range stopped {
		r.power.attach(n)
		n.start()
	}
}

// replace gives the place of node i to an empty node. The old node keeps running, and offers its replica.
func (r *sectorRun) replace(i int) {
	old, empty := r.nodes[i], r.spares[0]
	r.nodes[i], r.spares = empty, append(r.spares[1:], old)
	r.change(1, func(g *ashlar.Group) {
		g.Members[g.Index(old.cs.disks[0].number())] = ashlar.Member{Disk: empty.cs.disks[0].number(), State: ashlar.Syncing}
	})
	r.awaitIdle()
	<-time.After(2 * offerEvery)
}

func (r *sectorRun) writeBlock(b uint32) {
	if !r.writeRandom(b*4096, 4096) {
		r.t.Fatal("damage has failed the write of a whole block")
	}
	r.changed(b)
}

// changed syncs a change of some blocks, and notes the replicas that have it.
func (r *sectorRun) changed(blocks ...uint32) {
	r.mustSync(r.top)
	for _, b := range blocks {
		r.layerOf[b], r.intact[b] = r.top, 0
		for i, n := range r.nodes {
			if r.stateOf(n) == ashlar.InSync {
				r.intact[b] |= 1 << i
			}
		}
	}
}

// mergeLowest merges the two lowest layers. A read error may delay that, as docs/internals/protocol/layers.md says.
func (r *sectorRun) mergeLowest(method string) {
	if method == "down" && len(r.lower) == 1 {
		r.apply("snapshot")
	}
	lower, upper := r.lower[0], append(slices.Clip(r.lower), r.top)[1]
	var at wire.MergeReply
	var epoch ashlar.Epoch
	for began := time.Now(); !at.Done; {
		if e := r.groupNow(1).Epoch; e != epoch {
			epoch, at = e, wire.MergeReply{}
		}
		var m wire.Message = &wire.Merge{Group: 1, Epoch: epoch, Layer: lower, Into: upper, Chunk: at.Chunk, Off: at.Off, Term: 1}
		if method != "up" {
			m = &wire.MergeDown{Group: 1, Epoch: epoch, Term: 1, Lower: lower, Upper: upper, Prune: method == "prune", From: wire.OffsetIn(at.Chunk, at.Off)}
		}
		if err := r.askPrimary(m, &at); time.Since(began) > 15*time.Minute {
			r.t.Fatalf("the merge does not end: %v", err)
		} else if err != nil {
			<-time.After(20 * time.Second)
			r.onRetry()
			r.awaitIdle()
		}
	}
	if method == "prune" {
		return
	}
	gone, kept := lower, upper
	if method == "down" {
		gone, kept = upper, lower
	}
	r.remove(gone)
	r.lower = slices.DeleteFunc(r.lower, func(l ashlar.LayerID) bool { return l == gone })
	for b, l := range r.layerOf {
		if l == gone {
			r.layerOf[b] = kept
		}
	}
}

func (r *sectorRun) askPrimary(m, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return r.asMaster(ctx, r.primaryNode().addr, m, reply)
}

// damage damages the bytes or the record of a block, in the layer that has the block.
func (r *sectorRun) damage(i int, b uint32, record bool, kind string) {
	n, path := r.nodes[i], fmt.Sprintf("disk/chunks/00000001/%02X/%016x.00000000", uint8(r.layerOf[b]>>8), uint64(r.layerOf[b]))
	recordAt := func(b uint32) int64 { return 1152 + 128*int64(b/16) }
	at, size := testDataOff+4096*int64(b), 512
	if record {
		at, size = recordAt(b), 128
	}
	if n.cs != nil && kind != "cached" {
		n.close(r.t)
	}
	var err error
	switch kind {
	case "file":
		err = errors.Join(n.fs.Remove(path), n.fs.SyncDir(filepath.Dir(path)))
	case "stale":
		err = copySector(n.fs, r.before[i], path, at&^511)
	case "eio", "cached":
		err = n.fs.MakeUnreadable(path, at)
	case "zeros":
		err = n.fs.Overwrite(path, make([]byte, size), at)
	default:
		err = n.fs.Overwrite(path, pattern(size, byte(100+i)), at)
	}
	if err != nil { // the node has nothing there
		return
	}
	for _, other := range modelBlocks {
		lostRecord := kind == "file" || record && recordAt(other)/4096 == at/4096
		if lostRecord && (kind == "file" || kind == "stale") {
			r.traceless[other] |= 1 << i
		}
		if other == b || lostRecord {
			r.intact[other] &^= 1 << i
		}
		r.unproven[other] = r.unproven[other] || lostRecord && r.noDigests
	}
}

func copySector(to, from *vfs.Mem, path string, at int64) error {
	f, err := from.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	sector := make([]byte, 512)
	if _, err := f.ReadAt(sector, at); err != nil {
		return err
	}
	return to.Overwrite(path, sector, at)
}

// check reads all blocks, and reports whether those with an intact replica are readable.
func (r *sectorRun) check(mayFail bool) (readable bool) {
	readable = true
	for _, b := range modelBlocks {
		if r.unproven[b] {
			r.intact[b] &^= r.outdated
		}
		switch got, err := r.read(1, r.top, 0, b*4096, 4096); {
		case err == nil && bytes.Equal(got, r.want[b*4096:][:4096]):
		case err == nil && r.forgotten[b]:
		case err == nil && r.intact[b] == 0 && len(r.health().ambiguous) > 0: // torn or rotted, and reported
		case err == nil:
			r.t.Fatalf("wrong data in block %d from %s", b, r.primaryNode().name)
		case ashlar.KindOf(err) != ashlar.Corrupt || !mayFail && r.intact[b] != 0:
			r.t.Fatalf("unreadable block %d on %s, with the intact replicas %b: %v", b, r.primaryNode().name, r.intact[b], err)
		case r.intact[b] != 0:
			readable = false
		}
	}
	return readable
}
