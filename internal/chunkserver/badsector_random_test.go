package chunkserver

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The chunks of the simulation have only one page of records. These scenarios leave bad sectors in a larger
// chunk while it changes. For example:
//
//	2 leave:1 records:0:368:eio write:369 return
//
// Node 1 of two stops. Node 0 cannot read the page with the record of block 368. A client writes block 369,
// and node 1 returns. sectorRun.apply has the events.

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
	runSectorScenarios(t, "2 records:0:0:eio records:1:0:eio", "1 records:0:0:eio")
}

// I-16
func TestADigestIdentifiesOneBlockOfAnOutdatedReplica(t *testing.T) {
	runSectorScenarios(t,
		"2 leave:0 data:1:368:eio write:369 records:1:369:eio",
		"2 leave:0 write:368 data:1:400:rot records:1:369:eio")
}

func randomSectorScenario(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 3))
	pick := func(list string) string { words := strings.Fields(list); return words[r.IntN(len(words))] }
	block := func() string { return pick("0 1 16 368 368 369 369 400") }
	replicas := 2 + r.IntN(4)/3
	var events []string
	for range 4 + r.IntN(7) {
		switch event := pick("write write patch interrupt interrupt truncate snapshot snapshot up down prune leave leave return lead restart kill power read scrub"); event {
		case "write", "patch", "interrupt", "truncate":
			events = append(events, event+":"+block())
		case "leave", "lead", "restart", "kill", "power":
			events = append(events, fmt.Sprint(event, ":", r.IntN(replicas)))
		default:
			events = append(events, event)
		}
	}
	for range 1 + r.IntN(3) {
		damage := fmt.Sprintf("%s:%d:%s:%s", pick("records records data"), r.IntN(replicas), block(), pick("eio eio eio zeros rot"))
		events = slices.Insert(events, r.IntN(len(events)), damage)
	}
	return fmt.Sprint(replicas, " ", strings.Join(events, " "))
}

// sectorRun is the state of one scenario.
type sectorRun struct {
	*modelFile
	lower   []ashlar.LayerID          // the frozen layers, lowest first
	layerOf map[uint32]ashlar.LayerID // of each block's last change
	// intact has a bit for each node on which a block is current, and neither its bytes nor its record was damaged.
	intact map[uint32]int
	// held delays the writes to the members until it is closed.
	held atomic.Pointer[chan struct{}]
}

func runSectorScenarios(t *testing.T, scenarios ...string) {
	for _, scenario := range scenarios {
		runInBubble(t, scenario, func(t *testing.T) {
			r := &sectorRun{layerOf: map[uint32]ashlar.LayerID{}, intact: map[uint32]int{}}
			r.modelFile = newModelFile(t, 0, int(scenario[0]-'0'), func(n *node) { n.intercept = r.hold })
			r.changed(modelBlocks...)
			for _, event := range append(strings.Fields(scenario)[1:], "return") {
				t.Log(event)
				r.apply(event)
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

func (r *sectorRun) awaitIdle() {
	r.awaitInSync()
	r.mustRead(1, 98, 0, 0, make([]byte, 4096))
	synctest.Wait()
}

// apply runs one event. Its first argument is a node or a block. An event that is not possible does nothing.
func (r *sectorRun) apply(event string) {
	parts := strings.Split(event, ":")
	number := func(i int) int { n, _ := strconv.Atoi(parts[min(i, len(parts)-1)]); return n }
	away := slices.IndexFunc(r.nodes, func(n *node) bool { return n.cs == nil })
	switch name, n, b := parts[0], number(1), uint32(number(2)); name {
	case "interrupt": // a new epoch begins when only the primary has the write
		held := make(chan struct{})
		r.held.Store(&held)
		time.AfterFunc(100*time.Millisecond, func() {
			r.held.Store(nil)
			r.change(1, func(*ashlar.Group) {})
			close(held)
		})
		r.writeBlock(b)
		<-held
	case "write":
		r.writeBlock(b)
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
		r.cut(wire.Cut{Heads: []ashlar.LayerID{r.top + 1}})
		r.lower = append(r.lower, r.top)
		r.top++
	case "up", "down", "prune":
		if away < 0 && len(r.lower) > 0 { // a merge may wait for an absent node
			r.mergeLowest(name)
		}
	case "leave":
		if away < 0 {
			r.leave(n)
		}
	case "return":
		if away >= 0 {
			r.nodes[away].start()
		}
	case "lead":
		r.lead(n)
	case "restart", "kill", "power":
		if n != away {
			map[string]func(*node){"restart": (*node).stop, "kill": (*node).kill, "power": (*node).losePower}[name](r.nodes[n])
			r.nodes[n].start()
		}
	case "read":
		r.check(true)
	case "scrub":
		for _, l := range append(slices.Clip(r.lower), r.top) {
			if err := unlessDamage(r.primaryNode().scrubLayer(l)); err != nil && !retryable(err) {
				r.t.Fatal(err)
			}
		}
	case "records", "data":
		r.damage(n, b, name == "records", parts[3])
	default:
		r.t.Fatalf("unknown event %q", event)
	}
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
			if n.cs != nil && r.stateOf(n) == ashlar.InSync {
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
		if err := r.asMaster(context.Background(), r.primaryNode().addr, m, &at); time.Since(began) > 15*time.Minute {
			r.t.Fatalf("the merge does not end: %v", err)
		} else if err != nil {
			<-time.After(20 * time.Second)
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

// damage damages the bytes or the record of a block, in the layer that has the block.
func (r *sectorRun) damage(i int, b uint32, record bool, kind string) {
	n, path := r.nodes[i], fmt.Sprintf("disk/chunks/00000001/00/%016x.00000000", uint64(r.layerOf[b]))
	recordAt := func(b uint32) int64 { return 1152 + 128*int64(b/16) }
	at := testDataOff + 4096*int64(b)
	if record {
		at = recordAt(b)
	}
	if n.cs != nil {
		n.close(r.t)
	}
	var err error
	switch kind {
	case "eio":
		err = n.fs.MakeUnreadable(path, at)
	case "zeros":
		err = n.fs.Overwrite(path, make([]byte, 128), at)
	default:
		err = n.fs.Overwrite(path, pattern(128, byte(100+i)), at)
	}
	if err != nil { // the node has nothing there
		return
	}
	for _, other := range modelBlocks {
		if other == b || record && recordAt(other)/4096 == at/4096 {
			r.intact[other] &^= 1 << i
		}
	}
}

// check reads all blocks, and reports whether those with an intact replica are readable.
func (r *sectorRun) check(mayFail bool) (readable bool) {
	readable = true
	for _, b := range modelBlocks {
		switch got, err := r.read(1, r.top, 0, b*4096, 4096); {
		case err == nil && bytes.Equal(got, r.want[b*4096:][:4096]):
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
