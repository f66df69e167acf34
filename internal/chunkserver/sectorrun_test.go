package chunkserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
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
	// forgotten if that catalog is lost while no other node runs. The failure model lists that as undecidable too,
	// until a node returns with the block.
	traceless map[uint32]int
	forgotten map[uint32]bool
	overtaken map[uint32]bool
	// dataless is traceless for the zeroed record of a discard or truncation. The lower layer then shows in the
	// uncovered blocks, but only while a node is absent.
	dataless  map[uint32]int
	uncovered map[uint32]bool
	// replaced has a bit for each place whose intact copies may be on a former node.
	replaced int
	// torn are the blocks that a power cut may have torn. Their reads can fail until all disks have returned.
	torn   map[uint32]bool
	before []*vfs.Mem // the disks at the start
	// held delays the writes to the members until it is closed.
	held         atomic.Pointer[chan struct{}]
	refuseOffers atomic.Bool
	stall        resyncStall
	power        powerCut
}

func runSectorScenarios(t *testing.T, scenarios ...string) {
	for _, scenario := range scenarios {
		runInBubble(t, scenario, func(t *testing.T) {
			r := startSectorRun(t, scenario+" serve return return")
			// Only a primary may use some of the copies, so each replica gets that role before errors count.
			for _, mayFail := range []bool{true, false} {
				for n := range r.nodes {
					r.lead(n)
					if !r.check(mayFail) && mayFail { // a read error gets time to pass
						<-time.After(chunkstore.ReadErrorPatience + 3*unresolvedRetryMin)
					}
				}
			}
			r.checkSalvage()
		})
	}
}

// startSectorRun returns after the last event of a scenario.
func startSectorRun(t *testing.T, scenario string) *sectorRun {
	r := &sectorRun{
		layerOf: map[uint32]ashlar.LayerID{}, intact: map[uint32]int{}, unproven: map[uint32]bool{}, traceless: map[uint32]int{},
		forgotten: map[uint32]bool{}, overtaken: map[uint32]bool{}, dataless: map[uint32]int{}, uncovered: map[uint32]bool{}, torn: map[uint32]bool{},
	}
	r.modelFile = newModelFile(t, 0, int(scenario[0]-'0'), strings.Count(scenario, "replace")+strings.Count(scenario, "retire"), func(n *node) {
		n.c.leader.unfinished.Store(strings.Contains(scenario, "upgrading"))
		n.intercept = r.hold
		r.power.attach(n)
	})
	r.leader.noUpwardMerge.Store(true)
	r.onRetry = func() { r.power.restore(r.testbed) }
	r.changed(modelBlocks...)
	for _, n := range r.nodes {
		r.before = append(r.before, n.fs.CrashClone(nil))
	}
	for _, event := range strings.Fields(scenario)[1:] {
		if t.Log(event); !fitsStall.MatchString(event) && r.stall.end() {
			r.awaitIdle()
		}
		if event, cut, ok := strings.Cut(event, "@"); ok {
			r.applyWithPowerCut(event, cut)
		} else {
			r.apply(event)
		}
		r.awaitIdle()
	}
	return r
}

func (r *sectorRun) hold(m wire.Message) error {
	if held := r.held.Load(); held != nil && isMessage[*wire.Replicate](m) {
		<-*held
		return ashlar.WrongEpoch
	}
	if r.refuseOffers.Load() && isMessage[*wire.OfferReplica](m) {
		return ashlar.Busy
	}
	return r.stall.admit(m)
}

// awaitIdle waits until the running nodes are in sync, and the primary serves. A power cut can interrupt that.
func (r *sectorRun) awaitIdle() {
	for cuts := -1; cuts != r.power.restored; r.onRetry() {
		cuts = r.power.restored
		if r.stall.active.Load() {
			<-time.After(300 * time.Millisecond) // the resync sends the messages that it may
		} else {
			r.awaitInSync()
		}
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
	} else if n, err := strconv.Atoi(b); err == nil {
		r.torn[uint32(n)] = true
	}
}

// apply runs one event. Its first argument is a node or a block. An event that is not possible does nothing.
func (r *sectorRun) apply(event string) {
	parts := strings.Split(event, ":")
	number := func(i int) int { n, _ := strconv.Atoi(parts[min(i, len(parts)-1)]); return n }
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
			ambiguous := r.isAmbiguous(b)
			r.overtake(b)
			if r.changed(b); ambiguous { // so is the rest of the block
				r.intact[b] = 0
			}
		}
	case "truncate", "regrow":
		if r.truncate(b*4096 + 300); name == "regrow" { // as a client does before it extends the file
			r.store(b*4096+300, make([]byte, 4096-300), true)
		}
		kept := r.intact[b]
		r.overtake(modelBlocks...)
		r.changed(modelBlocks[slices.Index(modelBlocks, b):]...)
		r.intact[b] &= kept
	case "snapshot":
		r.cut(wire.Cut{Heads: []ashlar.LayerID{r.top + 128}}) // two layers share a directory
		r.lower, r.top = append(r.lower, r.top), r.top+128
	case "up", "down", "prune":
		if len(r.lower) > 0 {
			r.mergeLowest(name)
		}
	case "leave", "crash":
		if r.nodes[n].cs != nil && len(r.running()) > 1 {
			map[string]func(*node){"leave": (*node).stop, "crash": (*node).losePower}[name](r.nodes[n])
			r.power.attach(r.nodes[n])
			r.dead(n)
			r.outdated |= 1 << n
		}
	case "stall":
		r.stall.begin(n)
		r.startAbsent()
	case "return":
		r.startAbsent()
	case "lead":
		r.lead(n)
	case "restart", "kill", "power":
		r.restart(n, name)
	case "full":
		r.readOnFullDisk(n, parts[2])
	case "catalog", "rebuild", "blackout":
		if r.nodes[n].cs != nil {
			r.restartWithLoss(name, n)
		}
	case "replace":
		if r.nodes[n].cs != nil && len(r.running()) > 1 {
			r.replace(n)
		}
	case "retire":
		if r.apply("leave:" + parts[1]); r.nodes[n].cs == nil && r.stateOf(r.nodes[n]) != ashlar.InSync {
			r.replace(n)
		}
	case "readd":
		if r.apply("leave:" + parts[1]); r.nodes[n].cs == nil && r.stateOf(r.nodes[n]) != ashlar.InSync {
			r.addAgain(r.nodes[n])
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
	case "serve":
		if r.anyAbsent() {
			r.checkPrimary()
		}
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
	return slices.DeleteFunc(slices.Clone(r.nodes), isStopped)
}

func isStopped(n *node) bool { return n.cs == nil }

// overtake notes a change after which an absent node cannot restore forgotten blocks. That is a known fault.
func (r *sectorRun) overtake(blocks ...uint32) {
	for _, b := range blocks {
		r.overtaken[b] = r.overtaken[b] || r.anyAbsent()
	}
}

// anyAbsent reports whether a node is stopped, or its resync has been held since its return.
func (r *sectorRun) anyAbsent() bool {
	return r.stall.active.Load() || slices.ContainsFunc(r.nodes, isStopped) || slices.ContainsFunc(r.spares, isStopped)
}

// startAbsent starts one stopped member, and the retired nodes.
func (r *sectorRun) startAbsent() {
	defer r.power.pause(r.power.pause(true))
	if i := slices.IndexFunc(r.nodes, isStopped); i >= 0 {
		r.nodes[i].start()
	}
	for _, n := range r.spares {
		if n.cs == nil {
			n.start()
			<-time.After(2 * offerEvery)
		}
	}
}

// restart stops a running node by "restart", "kill" or "power", and starts it again.
func (r *sectorRun) restart(i int, how string) {
	if how == "power" || r.stall.active.Load() { // the node may then be out of sync during the next events
		r.outdated |= 1 << i
	}
	n, stop := r.nodes[i], map[string]func(*node){"restart": (*node).stop, "kill": (*node).kill, "power": (*node).losePower}[how]
	if n.cs != nil && stop != nil {
		stop(n)
		r.power.attach(n)
		n.start()
	}
}

// readOnFullDisk fills the disk of node i, restarts that node, reads all blocks, and frees the space.
func (r *sectorRun) readOnFullDisk(i int, restart string) {
	r.nodes[i].fs.SetCapacity(1)
	r.restart(i, restart)
	<-time.After(5 * time.Second)
	r.checkPrimary()
	r.nodes[i].fs.SetCapacity(0)
	<-time.After(fullFor)
}

// restartWithLoss takes the catalog of node i, or in a blackout the power of all nodes. A rebuild and a blackout
// stop all nodes, and leave only that node in sync.
func (r *sectorRun) restartWithLoss(event string, i int) {
	last, stopped := r.nodes[i], r.running()
	for b, nodes := range r.traceless {
		r.forgotten[b] = r.forgotten[b] || event != "blackout" && len(stopped) == 1 && r.noDigests && nodes>>i&1 != 0
	}
	for b, nodes := range r.dataless {
		r.uncovered[b] = r.uncovered[b] || event != "blackout" && len(stopped) == 1 && nodes>>i&1 != 0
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

// replace gives the place of node i to an empty node. The old node offers its replica when it runs.
func (r *sectorRun) replace(i int) {
	old, empty := r.nodes[i], r.spares[0]
	r.nodes[i], r.spares, r.replaced = empty, append(r.spares[1:], old), r.replaced|1<<i
	r.before[i] = empty.fs.CrashClone(nil)
	r.change(1, func(g *ashlar.Group) {
		g.Members[g.Index(r.leader.byName[old.name].disks[0])] = ashlar.Member{Disk: empty.cs.disks[0].number(), State: ashlar.Syncing}
	})
	r.awaitIdle()
	<-time.After(2 * offerEvery)
}

// addAgain removes a stopped node from the group, starts it, and adds it again before its offer has succeeded.
func (r *sectorRun) addAgain(n *node) {
	defer r.power.pause(r.power.pause(true))
	r.refuseOffers.Store(true)
	defer r.refuseOffers.Store(false)
	disk := r.leader.byName[n.name].disks[0]
	r.change(1, func(g *ashlar.Group) { g.Members = slices.Delete(g.Members, g.Index(disk), g.Index(disk)+1) })
	n.start()
	<-time.After(offerEvery)
	r.change(1, func(g *ashlar.Group) { g.Members = append(g.Members, ashlar.Member{Disk: disk, State: ashlar.Syncing}) })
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

// mergeLowest merges the two lowest layers. A read error or an absent node may delay that, as docs/internals/protocol/layers.md says.
func (r *sectorRun) mergeLowest(method string) {
	if method == "down" && len(r.lower) == 1 {
		r.apply("snapshot")
	}
	lower, upper := r.lower[0], append(slices.Clip(r.lower), r.top)[1]
	r.leader.noUpwardMerge.Store(method != "up")
	defer r.leader.noUpwardMerge.Store(true)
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
			if r.onRetry(); time.Since(began) > 2*time.Minute {
				r.startAbsent()
			}
			r.awaitIdle()
		}
	}
	if method == "prune" {
		return
	}
	for _, b := range modelBlocks {
		if !r.forgotten[b] { // otherwise the merge must have waited
			r.overtake(b)
		}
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
	// An unreadable header is kept, and fails the whole chunk, if its page has the only proof of all data.
	kept := record && at < 4096 && (kind == "eio" || kind == "cached") && r.noDigests && bytes.Equal(r.want[368*4096:], make([]byte, modelChunk-368*4096))
	for _, other := range modelBlocks {
		lostRecord := kind == "file" || kept || record && recordAt(other)/4096 == at/4096
		if lostRecord && (kind == "file" || kind == "stale") {
			r.traceless[other] |= 1 << i
		}
		if record && kind == "zeros" && other/16 == b/16 && len(r.lower) > 0 && bytes.Equal(r.want[other*4096:][:4096], make([]byte, 4096)) {
			r.dataless[other] |= 1 << i
		}
		if other == b || lostRecord {
			r.intact[other] &^= 1 << i
		}
		// A rebuild cannot tell bytes in a hole from a lost record.
		inHole := other == b && bytes.Equal(r.want[b*4096:][:4096], make([]byte, 4096))
		r.unproven[other] = r.unproven[other] || (lostRecord || inHole) && r.noDigests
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
