package chunkserver

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A scenario interrupts an operation, so that only some replicas have made its last step. It then
// applies damage and other events, and finishes the operation. For example:
//
//	copy 010 lead:1 file:0:10 scrub:5
//
// Node 1 of three has made the step "copy", and becomes the primary. Node 0 loses its file of layer 10.
// The primary scrubs layer 5. skewedGroup.begin has the steps, and skewedGroup.apply has the events.
// A step such as "copy-old" or "copy-upgraded" runs on data of release 0.11.0, before or after the end of the upgrade.
// "copy-idle" runs on data without dirty marks.

var (
	skewFrom     = flag.Uint64("skew-from", 0, "the first seed of the random interrupted operations")
	skewSeeds    = flag.Uint64("skew-seeds", 300, "how many random interrupted operations to test")
	skewScenario = flag.String("skew-scenario", "", "a scenario to run instead of the random ones")
)

// I-10, I-15, I-16, I-17
func TestRandomFaultsDuringAnInterruptedOperationLoseNothing(t *testing.T) {
	if *skewScenario != "" {
		runSkewScenarios(t, strings.ReplaceAll(*skewScenario, "_", " "))
		return
	}
	runSkewSeeds(t, randomSkewScenario)
}

func runSkewSeeds(t *testing.T, generate func(seed uint64) string) {
	seeds := *skewSeeds
	if testing.Short() {
		seeds = min(seeds, 20)
	}
	for seed := *skewFrom; seed < *skewFrom+seeds; seed++ {
		scenario := generate(seed)
		runInBubble(t, fmt.Sprint(seed, " ", scenario), func(t *testing.T) { runSkewScenario(t, scenario) })
	}
}

func randomSkewScenario(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 1))
	pick := func(list string) string { words := strings.Fields(list); return words[r.IntN(len(words))] }
	replicas := 2 + r.IntN(3)/2
	spared := r.IntN(replicas + 1) // this node gets no damage, if it exists
	var events []string
	for range 2 + r.IntN(3) {
		switch event, n := pick("scrub scrub scrub repair repair lead lead read wait resync restart kill power blackout replace catalog rebuild"), r.IntN(replicas); {
		case event == "read" || event == "wait":
			events = append(events, event)
		case event == "scrub":
			events = append(events, "scrub:"+pick("5 10"))
		case event == "repair":
			events = append(events, fmt.Sprintf("repair:%d:%s", n, pick("5 10")))
		case event == "rebuild" && n != spared: // undecidable if the last in-sync replica has also lost files or checksums
			events = append(events, fmt.Sprint("catalog:", n))
		default:
			events = append(events, fmt.Sprint(event, ":", n))
		}
	}
	for n := range replicas {
		for _, layer := range []int{5, 10} {
			if damage := pick("none none blocks header record zeros file file both"); n != spared && damage != "none" {
				at := r.IntN(2) * r.IntN(len(events)+1) // most damage comes first
				events = slices.Insert(events, at, fmt.Sprintf("%s:%d:%d", damage, n, layer))
			}
		}
	}
	step, ahead := pick("rename fill fold take prune trim unhide copy release shrink empty"), 1+r.IntN(1<<replicas-2)
	step += []string{"", "-idle", "-idle", "-upgraded"}[r.IntN(4)]
	if strings.HasSuffix(step, "-upgraded") {
		events = append(events, "no-digests")
	}
	return fmt.Sprintf("%s %0*b %s", step, replicas, ahead, strings.Join(events, " "))
}

func runSkewScenarios(t *testing.T, scenarios ...string) {
	for _, scenario := range scenarios {
		runInBubble(t, scenario, func(t *testing.T) { runSkewScenario(t, scenario) })
	}
}

// skewedGroup is a placement group with one file, whose layer 10 lies over layer 5.
type skewedGroup struct {
	*testbed
	t        *testing.T
	step     string
	age      string         // of the data: "old", "upgraded", "idle" or empty
	replicas int            // the first nodes are the members
	spare    int            // the next unused node
	top      ashlar.LayerID // the layer that clients read
	finish   func()         // completes the operation; nil after the event "advance" has done so
	// want is the content after the operation. Until a truncation ends, reads may also return old.
	want, old []byte
	// damaged are the nodes with any damage, and overwritten those that have lost data bytes.
	damaged, overwritten map[int]bool
	lostRecords          bool // some damage has destroyed checksums
	undecidable          bool // reads may fail although a replica is intact
}

// interruptOperation runs the events of a scenario. It returns the function that finishes the operation.
func interruptOperation(t *testing.T, scenario string) (*skewedGroup, func()) {
	words := strings.Fields(scenario)
	step, ahead, events := words[0], words[1], words[2:]
	step, age, _ := strings.Cut(step, "-")
	s := &skewedGroup{t: t, step: step, age: age, replicas: len(ahead), spare: len(ahead), top: 10, damaged: map[int]bool{}, overwritten: map[int]bool{}}
	s.testbed = newTestbedWith(t, s.replicas+strings.Count(scenario, "replace"), func(n *node) {
		n.patience = time.Millisecond
		n.c.leader.unfinished.Store(age == "old" || age == "upgraded")
	})
	s.want = s.makeGroupWithData([]int{0, 1, 2}[:s.replicas]...)
	s.leader.describesLayers.Store(true)
	s.freeze(5, 10)
	s.old = s.want

	stepOn, finish := s.begin(step)
	s.finish = finish
	s.awaitIdle()
	for n := range s.replicas {
		if ahead[n] == '1' {
			stepOn(n)
		}
	}
	for _, event := range events {
		if event == "finish" {
			finish()
		} else {
			s.apply(event)
		}
		s.awaitIdle()
	}
	return s, finish
}

func runSkewScenario(t *testing.T, scenario string) {
	s, _ := interruptOperation(t, scenario)
	if s.finish != nil {
		s.finish()
	}
	s.old = s.want
	// Only a primary may use some of the copies, so each replica gets that role before errors count.
	for _, mayFail := range []bool{true, len(s.damaged) == s.replicas || s.undecidable} {
		for n := range s.replicas {
			s.lead(n)
			s.checkReads(mayFail)
		}
	}
}

// begin makes the steps before the given one. It returns functions that make that step on a node, and that finish the operation.
func (s *skewedGroup) begin(step string) (stepOn func(node int), finish func()) {
	if step == "trim" || step == "unhide" {
		s.truncate(wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, Term: 1})
		clear(s.want)
	}
	if step != "rename" {
		copy(s.want[4096:], pattern(4096, 2))
		s.mustWrite(1, 10, 0, 4096, s.want[4096:8192])
		s.mustSync(10)
	}
	if s.age != "" {
		s.ageData()
	}
	switch step {
	case "fold":
		return s.foldOn, func() { s.merge(5, 10) }
	case "rename", "take":
		return s.takeOn, func() { s.merge(5, 10) }
	case "fill":
		return func(n int) {
			g := s.groupNow(1)
			s.toMember(0, n, &wire.Merge{Disk: g.Members[n].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeFill, Len: mergeUnit, Term: 1})
		}, func() { s.merge(5, 10) }
	case "prune":
		return func(n int) { s.mergeStepOn(n, wire.StepPrune) }, func() { s.mergeOrPrune(5, 10, true) }
	case "shrink":
		return s.beginTruncation(6000)
	case "empty":
		return s.beginTruncation(0)
	}
	return s.beginMergeDown(step), func() { s.mergeDown(5, 10) }
}

func (s *skewedGroup) beginTruncation(size uint32) (stepOn func(node int), finish func()) {
	cut := wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, Term: 1}
	if size > 0 {
		cut.From, cut.Cuts = 1, []wire.ChunkCut{{Len: size}}
	}
	s.want = slices.Clone(s.old)
	clear(s.want[size:])
	return func(n int) {
		g, m := s.groupNow(1), cut
		m.Disk, m.Epoch = g.Members[n].Disk, g.Epoch
		s.toMember(0, n, &m)
	}, func() { s.truncate(cut) }
}

func (s *skewedGroup) truncate(cut wire.Cut) {
	s.cutBy(slices.Index(s.nodes, s.primaryNode()), &cut)
	s.truncations = map[ashlar.LayerID]ashlar.Generation{10: 1}
}

func (s *skewedGroup) beginMergeDown(last string) (stepOn func(node int)) {
	s.top = 20
	s.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 2 + s.truncations[10], Heads: []ashlar.LayerID{20}, Term: 1})
	s.awaitIdle()
	steps := []wire.MergeStep{wire.StepTrim, wire.StepUnhide, wire.StepCopy, wire.StepRelease}
	done := slices.Index([]string{"trim", "unhide", "copy", "release"}, last)
	send := func(n int, step wire.MergeStep) {
		g := s.groupNow(1)
		s.toMember(0, n, &wire.MergeDown{Disk: g.Members[n].Disk, Group: 1, Epoch: g.Epoch, Lower: 5, Upper: 10, Step: step, To: wire.LayerEnd, Gen: chunkstore.GenerationAfterTrim(2, true)})
	}
	for _, step := range steps[:done] {
		for n := range s.replicas {
			send(n, step)
		}
	}
	s.mustSync(20)
	return func(n int) { send(n, steps[done]) }
}

// apply runs one event. Its arguments are a node, a layer, or both.
func (s *skewedGroup) apply(event string) {
	parts := strings.Split(event, ":")
	number := func(i int) int { n, _ := strconv.Atoi(parts[min(i, len(parts)-1)]); return n }
	switch name, n, layer := parts[0], number(1), ashlar.LayerID(number(2)); name {
	case "take":
		s.takeOn(n)
	case "mark":
		s.markExtent(n, layer)
	case "late":
		s.blackoutWithLateNode(n, number(2), parts[3:])
	case "write": // to a block that no check reads
		s.mustWrite(1, s.top, 0, 5*4096, pattern(4096, 3))
		s.mustSync(s.top)
	case "no-digests": // the failure model then lets reads fail after a loss of checksums
		s.undecidable = s.lostRecords
	case "salvage":
		s.finishUnlessDelayed()
		s.salvage(5)
		s.salvage(10)
	case "advance":
		s.finishUnlessDelayed()
	case "blocks", "blank", "header", "record", "zeros", "file":
		s.damage(n, layer, name)
	case "both":
		s.damage(n, layer, "record")
		s.damage(n, layer, "blocks")
	case "read":
		s.checkReads(true)
	case "wait":
		<-time.After(unresolvedRetryMin + time.Second)
	case "lead":
		s.lead(n)
	case "scrub":
		if err := s.primaryNode().scrubLayer(layer); err != nil && !retryable(err) {
			s.t.Fatal(err)
		}
	case "repair":
		s.nodes[n].repairLocally(layer)
	case "restart", "resync", "kill", "power", "power-restart", "power-twice", "catalog":
		s.restart(n, name)
	case "blackout":
		s.awaitCatalogs()
		s.restartAll(n, (*node).losePower)
	case "rebuild":
		if store := s.nodes[n].cs.disks[0].store; !store.Has(chunkstore.Key{Group: 1, Layer: 10}) || store.Unresolved().Count(1) > 0 {
			s.damaged[n] = true // only its catalog proves that its lower chunk, or an unresolved block, is current
		}
		s.restartAll(n, func(stopped *node) {
			if stopped.stop(); stopped == s.nodes[n] {
				stopped.remove(s.t, "disk/catalog.log")
			}
		})
	case "replace":
		s.replace(n)
	default:
		s.t.Fatalf("unknown event %q", event)
	}
}

// damage damages a chunk file, if it exists. No two files get the same wrong bytes.
func (s *skewedGroup) damage(n int, l ashlar.LayerID, kind string) {
	fs, path := s.nodes[n].fs, fmt.Sprintf("disk/chunks/00000001/00/%016x.00000000", uint64(l))
	if _, err := fs.Stat(path); err != nil {
		return
	}
	s.damaged[n] = true
	s.lostRecords = s.lostRecords || kind == "record" || kind == "zeros" || kind == "file"
	if kind == "blocks" || kind == "blank" || kind == "file" {
		s.overwritten[n] = true
	}
	if kind != "blocks" {
		s.nodes[n].damageChunk(s.t, l, kind)
	} else if st, _ := fs.Stat(path); st.Size() < testDataOff+8192 { // a recreated file may have no data
		return
	} else if err := fs.Overwrite(path, pattern(8192, byte(100+n)+byte(l)), testDataOff); err != nil {
		s.t.Fatal(err)
	}
}

// awaitCatalogs precedes a power loss, which can take a catalog's last second. If no replica is intact,
// a new chunk of a writable layer then looks like an unsynced write that the power loss has undone.
func (s *skewedGroup) awaitCatalogs() {
	if len(s.damaged) == s.replicas && s.top == 10 && s.step != "rename" {
		<-time.After(2 * time.Second)
	}
}

func (s *skewedGroup) restart(n int, how string) {
	if how == "catalog" && s.nodes[n].cs.disks[0].store.Unresolved().Count(1) > 0 {
		s.damaged[n] = true // only its catalog can still identify these blocks
	}
	switch how {
	case "kill":
		s.nodes[n].kill()
	case "power", "power-restart", "power-twice":
		s.awaitCatalogs()
		s.nodes[n].losePower()
	default:
		s.nodes[n].stop()
	}
	switch s.dead(n); how {
	case "resync": // the node misses a write to another file
		s.mustWrite(1, 99, 0, 0, []byte{1})
		s.mustSync(99)
	case "power-restart":
		s.nodes[n].startWithoutResync((*node).stop)
	case "power-twice":
		s.nodes[n].startWithoutResync((*node).losePower)
	case "catalog":
		s.nodes[n].remove(s.t, "disk/catalog.log")
	}
	s.rejoin(n, s.replicas)
}

// startWithoutResync runs a node that refuses all requests, and stops it again.
func (n *node) startWithoutResync(stop func(*node)) {
	n.intercept = func(wire.Message) error { return ashlar.NotReady }
	n.start()
	n.c.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
	stop(n)
	n.c.dead(slices.Index(n.c.nodes, n))
	n.intercept = nil
}

// restartAll stops all members at once. Only the node last stays in sync.
func (s *skewedGroup) restartAll(last int, stop func(*node)) {
	members := s.nodes[:s.replicas]
	for _, n := range members {
		stop(n)
	}
	for n := range members {
		if n != last {
			s.dead(n)
		}
	}
	for _, n := range members {
		n.start()
		s.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
	}
}

// replace gives a member's place and number to an empty node. The old node keeps running, and offers its replica.
func (s *skewedGroup) replace(n int) {
	old, empty := s.nodes[n], s.nodes[s.spare]
	s.nodes[n], s.nodes[s.spare] = empty, old
	s.spare++
	s.change(1, func(g *ashlar.Group) {
		g.Members[g.Index(old.cs.disks[0].number())] = ashlar.Member{Disk: empty.cs.disks[0].number(), State: ashlar.Syncing}
	})
	s.awaitIdle()
	<-time.After(2 * offerEvery)
}

func (c *testbed) primaryNode() *node {
	g := c.groupNow(1)
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.addr == g.Members[g.Primary()].Addr })]
}

// awaitIdle waits until all members are in sync, and the primary serves.
func (s *skewedGroup) awaitIdle() {
	s.eventually("in sync", func() bool { return s.inSync(1) == s.replicas })
	s.mustRead(1, 98, 0, 0, make([]byte, 4096))
	for _, n := range s.nodes[:s.replicas] {
		s.eventually("commit notices", func() bool { return !n.cs.incarnation.Load().primary(1).awaitsCommit() })
	}
	synctest.Wait()
}

// checkReads reads three blocks. Layer 10 has overwritten block 1, and damage spares the bytes of block 2.
func (s *skewedGroup) checkReads(mayFail bool) {
	for off := uint32(0); off < 3*4096; off += 4096 {
		switch got, err := s.read(1, s.top, 0, off, 4096); {
		case s.step != "unhide" && len(s.overwritten) == s.replicas && len(s.health().ambiguous) > 0: // torn or rotted, and reported
		case err == nil && !bytes.Equal(got, s.want[off:][:4096]) && !bytes.Equal(got, s.old[off:][:4096]):
			s.t.Fatalf("wrong data in block %d from %s: it begins with %x", off/4096, s.primaryNode().name, got[:4])
		case err != nil && !mayFail:
			s.t.Fatalf("unreadable block %d on %s, although a replica was never damaged: %v", off/4096, s.primaryNode().name, err)
		}
	}
}
