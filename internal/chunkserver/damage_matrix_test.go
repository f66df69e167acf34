package chunkserver

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These tests run scripts of the steps in scriptedFile.step. A digit names a node. Each case damages one
// chunk file at one asterisk, and finally reads all blocks through every replica.

// I-10, I-15, I-16, I-17
func TestOneDamagedFileDuringATruncationLosesNothing(t *testing.T) {
	runDamageMatrix(t, 2,
		"* shrink * grow",
		"stop1 * shrink * grow start1",
		"off1 * shrink grow start1",
		"stop1 * shrink shrink start1",
		"* cut1 * lead1 scrub shrink grow",
		"cut1 * scrub shrink grow",
		"cut0 * off0 shrink start0 grow",
		"cut0 * blackout0 shrink grow",
		"cut1 * blackout0 shrink grow",
		"shrink * grow * blackout0",
		"stop1 * trim * start1",
		"stop1 shrink * shrink * start1",
		"stop1 align * start1",
		"cut0 cut0 * off0 shrink shrink start0",
		"cut0 * off0 start0 lead0 shrink grow",
		"stop1 * trim merge start1",
		"stop1 * read prune start1",
		"off1 * align grow start1",
		"stop1 * empty grow start1",
	)
}

// I-8, I-15, I-16, I-17
func TestOneDamagedFileDuringAPowerLossLosesNothing(t *testing.T) {
	runDamageMatrix(t, 2,
		"* write * off0 start0",
		"* write * blackout0",
		"write sync * blackout0 * blackout1",
		"write sync off1 * off0 start0 start1",
		"write sync off1 * off0 start0 read off0 start0 start1",
		"stop1 * write sync off0 start0 start1",
	)
}

// I-15, I-16, I-17
func TestOneDamagedFileAmongThreeReplicasLosesNothing(t *testing.T) {
	runDamageMatrix(t, 3,
		"stop2 shrink grow * off0 start2 start0",
		"off2 write sync * stop1 start2 start1",
		"stop2 write sync * blackout1",
		"cut2 * off0 shrink grow start0",
		"* write blackout2",
	)
}

// regressions are the cases that a short run adds to its sample.
var regressions = []string{
	"stop1 shrink [blocks 0:5] grow start1",
	"stop1 shrink [record 0:5] grow start1",
	"off1 [file 0:5] shrink grow start1",
	"stop2 shrink grow [file 1:5] off0 start2 start0",
	"snapshot overwrite stop1 shrink [zeros 0:10] grow start1",
	"snapshot overwrite stop1 [record 0:10] write sync off0 start0 start1",
	"snapshot overwrite stop1 [file 0:10] trim start1",
	"snapshot write sync off1 [file 0:5] off0 start0 read off0 start0 start1",
	"cut0 [blocks 1:5] off0 shrink start0 grow",
	"snapshot overwrite cut0 [file 1:10] off0 shrink start0 grow",
	"stop1 shrink [file 0:5] grow start1",
	"snapshot overwrite stop1 shrink [file 0:10] grow start1",
	"snapshot overwrite stop1 trim [file 0:10] start1",
	"stop1 shrink [blocks 0:5] shrink start1",
	"cut0 [file 1:5] off0 start0 lead0 shrink grow",
}

// unproven are the cases in which Ashlar cannot identify the other replica's copy as current. Their reads
// fail until a salvage returns that copy. The value is the step that the copy lacks.
var unproven = map[string]string{
	// These are undecidable. The other replica has lost a write that the digest includes. A write to any
	// other block of the page can leave the same digest.
	"write [file 1:5] off0 start0":                     "write",
	"snapshot overwrite write [file 1:10] off0 start0": "write",
}

// damageCase is one run of a script.
type damageCase struct {
	at, node int // the step and the node of the damage
	layer    ashlar.LayerID
	damage   string
}

func runDamageMatrix(t *testing.T, replicas int, scripts ...string) {
	const sampleRate = 100
	stacks := []struct {
		steps   string
		damaged ashlar.LayerID
	}{{"", 5}, {"snapshot ", 5}, {"snapshot overwrite ", 10}}
	for _, script := range scripts {
		for _, stack := range stacks {
			steps := strings.Fields(stack.steps + script)
			for i := range len(steps) * replicas {
				for _, damage := range []string{"blocks", "header", "record", "zeros", "file"} {
					d := damageCase{at: i / replicas, node: i % replicas, layer: stack.damaged, damage: damage}
					name := d.name(steps)
					seed := crc32.ChecksumIEEE([]byte(name))
					if steps[d.at] == "*" && (!testing.Short() || seed%sampleRate == 0 || slices.Contains(regressions, name)) {
						d.test(t, replicas, seed, steps)
					}
				}
			}
		}
	}
}

// name returns the script with the damage, its node and its layer in place of the asterisk.
func (d damageCase) name(steps []string) string {
	steps = slices.Clone(steps)
	steps[d.at] = fmt.Sprintf("[%s %d:%d]", d.damage, d.node, d.layer)
	return strings.ReplaceAll(strings.Join(steps, " "), "* ", "")
}

func (d damageCase) test(t *testing.T, replicas int, seed uint32, steps []string) {
	name := d.name(steps)
	runInBubble(t, name, func(t *testing.T) {
		f := newScriptedFile(t, replicas, seed)
		d.run(f, steps)
		f.mergeAndRead()
	})
	if _, ok := unproven[name]; !ok {
		return
	}
	runInBubble(t, name+" merge salvage", func(t *testing.T) {
		f := newScriptedFile(t, replicas, seed)
		kept := d.run(f, steps)
		f.mergeAndRead()
		f.salvageAndRead((d.node+1)%replicas, kept)
	})
	for primary := range replicas {
		runInBubble(t, fmt.Sprint(name, " salvage", primary), func(t *testing.T) {
			f := newScriptedFile(t, replicas, seed)
			f.salvageAndRead(primary, d.run(f, steps))
			f.mergeAndRead()
		})
	}
}

// run returns the content of the undamaged replica.
func (d damageCase) run(f *scriptedFile, steps []string) (kept []byte) {
	missed, ok := unproven[d.name(steps)]
	kept, f.mayBeUnreadable = f.want, ok
	for i, step := range steps {
		if step == missed {
			kept = slices.Clone(f.want)
		}
		if i == d.at {
			f.nodes[d.node].damageChunk(f.t, d.layer, d.damage)
		} else if step != "*" {
			f.step(step)
		}
		synctest.Wait()
	}
	f.readEverywhere()
	return kept
}

func (f *scriptedFile) mergeAndRead() {
	if f.top == 10 {
		f.snapshot = nil
		f.remove(11)
		f.merge(5, 10)
		f.readEverywhere()
	}
}

// salvageAndRead checks that a salvage gives the unreadable blocks the content that a replica has kept.
func (f *scriptedFile) salvageAndRead(primary int, kept []byte) {
	f.lead(primary)
	for off := uint32(0); int(off) < len(kept); off += 4096 {
		if _, err := f.read(1, f.top, 0, off, 4096); err != nil {
			copy(f.want[off:][:4096], kept[off:])
		}
	}
	if got := f.salvage(f.top); got.Blocks == 0 || got.Cause != "" {
		f.t.Fatalf("salvage: %+v", got)
	}
	f.mayBeUnreadable = false
	f.readEverywhere()
}

// scriptedFile is a file of one chunk, and its expected content.
type scriptedFile struct {
	*testbed
	t              *testing.T
	rng            *rand.Rand
	top            ashlar.LayerID
	want, snapshot []byte
	// next is the length after the next truncation. It ends in a block that damageChunk overwrites.
	next uint32
	// unsynced is the block of the last write until its sync, and torn is such a block after a blackout. 0 is none.
	unsynced, torn  int
	mayBeUnreadable bool
}

func newScriptedFile(t *testing.T, replicas int, seed uint32) *scriptedFile {
	c, want := damagedTestbed(t, replicas, []int{0, 1, 2}[:replicas]...)
	c.leader.describesLayers.Store(true)
	c.truncations = map[ashlar.LayerID]ashlar.Generation{}
	f := &scriptedFile{testbed: c, t: t, rng: rand.New(rand.NewPCG(uint64(seed), 0)), top: 5, want: append(want, make([]byte, 4*4096)...), next: 7000}
	f.writeBlock(16) // in the second region
	f.step("sync")
	return f
}

func (f *scriptedFile) step(step string) {
	node := int(step[len(step)-1] - '0')
	switch strings.TrimRight(step, "012") {
	case "snapshot":
		f.freeze(5, 10, 11)
		f.top, f.snapshot = 10, slices.Clone(f.want)
	case "write":
		f.writeBlock(5)
	case "overwrite":
		f.writeBlock(1)
		f.step("sync")
	case "grow":
		f.writeBlock(18)
		fallthrough
	case "sync":
		f.mustSync(f.top)
		f.unsynced = 0
	case "cut": // a truncation that reaches only one node
		m := f.truncation()
		m.Disk = f.nodes[node].cs.disks[0].number()
		f.toMember(0, node, m)
	case "empty", "align", "trim": // trim ends in a block that only the lowest layer has
		f.next = map[string]uint32{"align": 8192, "trim": 15000}[step]
		fallthrough
	case "shrink":
		f.cutBy(f.running()[0], f.truncation())
		clear(f.want[f.next:])
		f.truncations[f.top]++
		f.next -= min(f.next, 1000)
	case "read":
		f.read(1, f.top, 0, 0, uint32(len(f.want))) // it fails while the intact copy is away
	case "merge", "prune":
		f.beginMerge(step == "prune")
	case "scrub":
		f.scrub(f.t)
	case "lead":
		f.lead(node)
	case "stop":
		f.leave(node)
	case "off":
		f.nodes[node].losePower()
		f.dead(node)
	case "start":
		f.rejoin(node, len(f.running())+1)
	case "blackout":
		f.blackout(node)
	default:
		f.t.Fatalf("unknown step %q", step)
	}
}

func (f *scriptedFile) running() (nodes []int) {
	for i, n := range f.nodes {
		if n.cs != nil {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

func (f *scriptedFile) writeBlock(b int) {
	p := f.want[b*4096:][:4096]
	copy(p, pattern(4096, byte(f.nextSeq())))
	f.mustWrite(1, f.top, 0, uint32(b)*4096, p)
	f.unsynced = b
}

func (f *scriptedFile) truncation() *wire.Cut {
	m := &wire.Cut{Group: 1, Epoch: f.groupNow(1).Epoch, Layer: f.top, Gen: f.truncations[f.top] + 2, Truncate: true, Term: 1}
	if f.next > 0 {
		m.From, m.Cuts = 1, []wire.ChunkCut{{Len: f.next}}
	}
	return m
}

// beginMerge deletes the snapshot, and merges or prunes its layer until that has to wait for an absent node.
func (f *scriptedFile) beginMerge(prune bool) {
	if f.snapshot == nil {
		return
	}
	f.snapshot = nil
	f.remove(11)
	g := f.groupNow(1)
	var at wire.MergeReply
	for try := 0; try < 4 && !at.Done; try++ {
		var m wire.Message = &wire.Merge{Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Chunk: at.Chunk, Off: at.Off, Term: 1}
		if prune {
			m = &wire.MergeDown{Group: 1, Epoch: g.Epoch, Term: 1, Lower: 5, Upper: 10, Prune: true, From: wire.OffsetIn(at.Chunk, at.Off)}
		}
		f.asMaster(f.t.Context(), g.Members[g.Primary()].Addr, m, &at)
	}
}

// blackout restarts all nodes after a power loss that keeps random unsynced sectors. One node stays in sync.
func (f *scriptedFile) blackout(primary int) {
	for _, n := range f.nodes {
		if n.cs != nil {
			n.kill()
		}
		n.fs, n.boot = n.fs.CrashClone(f.rng), n.boot+" again"
	}
	for i := range f.nodes {
		if i != primary {
			f.dead(i)
		}
	}
	for _, n := range f.nodes {
		n.start()
	}
	f.eventually("in sync again", func() bool { return f.inSync(1) == len(f.nodes) })
	f.torn = f.unsynced
}

func (f *scriptedFile) readEverywhere() {
	for n := range f.nodes {
		f.lead(n)
		if f.torn != 0 { // any content is right, if all replicas have it
			got, _ := f.read(1, f.top, 0, uint32(f.torn)*4096, 4096)
			copy(f.want[f.torn*4096:], got)
			f.torn = 0
		}
		if f.compare(n, f.top, f.want); f.snapshot != nil {
			f.compare(n, 11, f.snapshot)
		}
	}
}

func (f *scriptedFile) compare(node int, l ashlar.LayerID, want []byte) {
	if got, err := f.read(1, l, 0, 0, uint32(len(want))); err == nil && bytes.Equal(got, want) {
		return
	}
	var wrong, unreadable []int
	for b := range len(want) / 4096 {
		switch got, err := f.read(1, l, 0, uint32(b)*4096, 4096); {
		case ashlar.KindOf(err) == ashlar.Corrupt:
			unreadable = append(unreadable, b)
		case err != nil:
			f.t.Fatal(err)
		case !bytes.Equal(got, want[b*4096:][:4096]):
			wrong = append(wrong, b)
		}
	}
	if wrong != nil || !f.mayBeUnreadable {
		f.t.Fatalf("node %d, layer %d: wrong blocks %v, unreadable blocks %v", node, l, wrong, unreadable)
	}
}
