// Package survival decides from the contents of simulated disks which blocks must survive the injected faults.
//
// A Tracker compares the chunk files of a disk immediately before and after each fault. The fault has
// destroyed a block if it has changed bytes that no disk has any more. It has destroyed a whole chunk if
// it has changed records that no other replica has and no content digest replaces. The product does not run
// during the comparison, so a copy that the product deletes or overwrites never counts as destroyed.
// A client's interrupted write can destroy one (see checkOverwritten).
//
// Merges move blocks between layers, so a Block names no layer. The verdict for a block therefore also
// applies to the blocks of other files at the same position in the same placement group.
package survival

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Disk is a chunk disk. A fault may replace its file system.
type Disk interface {
	fmt.Stringer
	// Chunks returns the file system and the directory of the chunk files.
	Chunks() (fsys vfs.FS, dir string)
	// Host returns the name of the machine that has the disk.
	Host() string
}

// place is the name of a chunk without its layer.
type place struct {
	group ashlar.PGID
	index uint32
}

// placeOf parses a path that ends with GROUP/XX/LAYER.INDEX.
func placeOf(name string) (place, bool) {
	group, gerr := strconv.ParseUint(path.Base(path.Dir(path.Dir(name))), 16, 32)
	index, ierr := strconv.ParseUint(strings.TrimPrefix(path.Ext(name), "."), 16, 32)
	return place{ashlar.PGID(group), uint32(index)}, gerr == nil && ierr == nil
}

// Block is the position of a block.
type Block struct {
	place
	offset int64 // in the chunk file, or wholeChunk
}

const wholeChunk = -1

// BlockAt returns the block in which an extent begins.
func BlockAt(x ashlar.Extent, chunkSize uint32) Block {
	return Block{place{x.Group, x.Chunk}, dataStart(chunkSize) + int64(x.Off/blockSize*blockSize)}
}

// String names the block as the paths of chunk files do.
func (b Block) String() string {
	s := fmt.Sprintf("%08x/*/*.%08x", uint32(b.group), b.index)
	if b.offset == wholeChunk {
		return s
	}
	return fmt.Sprint(s, " at ", b.offset)
}

type blockSet map[Block]bool

func (s blockSet) has(b Block) bool { return s[b] || s[Block{b.place, wholeChunk}] }

// Tracker records the blocks that faults have damaged or destroyed. It is not safe for concurrent use.
type Tracker struct {
	// OnUnknownDigest, unless it is nil, is called for a chunk that counts as destroyed although all its bytes remain.
	OnUnknownDigest func()
	// Trace, unless it is nil, receives the state of each file before and after a fault has changed it.
	Trace func(format string, args ...any)
	// OnCrashLoss, unless it is nil, is called for a chunk that counts as destroyed after a crash took its digest.
	OnCrashLoss func()

	disks     func() []Disk
	report    func(Block)
	watched   []place // with any damage so far
	damaged   blockSet
	destroyed blockSet
	ambiguous blockSet
	garbage   map[content]bool // the bytes that damage has left in blocks
	proofs
	unavailable

	references    map[diskPlace][]wire.StripeRef // that a disk's files have ever had
	shardsDamaged bool
	decompressor  stripe.Decompressor
	decoder       decoder

	lostCopies []lostCopy

	soleCopies []string // files whose only in-sync replica has lost power
	mayBeTorn  []uint64 // hashes of the blocks that these files had when the product reported them

	needDigest     []replica    // files before a fault that only a content digest can repair
	digestsInDoubt []Disk       // whose next start may drop digests
	catalogLog     bytes.Buffer // reused like the decoder's buffer
}

// NewTracker returns a tracker for the disks of a cluster. It calls report for each destroyed block.
func NewTracker(disks func() []Disk, report func(Block)) *Tracker {
	return &Tracker{
		disks: disks, report: report, damaged: blockSet{}, destroyed: blockSet{}, ambiguous: blockSet{}, garbage: map[content]bool{},
		references:  map[diskPlace][]wire.StripeRef{},
		unavailable: unavailable{torn: blockSet{}, failingHosts: map[string]bool{}, failing: map[ashlar.PGID]bool{}},
		proofs:      proofs{inSync: map[ashlar.PGID][]Disk{}, left: map[member]ashlar.Epoch{}, alone: map[member]map[diskFile]bool{}},
	}
}

// Damaged reports whether a fault has damaged any copy of a block.
func (t *Tracker) Damaged(b Block) bool { return t.damaged.has(b) }

// Destroyed reports whether faults have destroyed the last copy of a block, or the last record of it.
func (t *Tracker) Destroyed(b Block) bool { return t.destroyed.has(b) }

// DestroyedInChunk reports whether Destroyed is true for any block of a chunk.
func (t *Tracker) DestroyedInChunk(g ashlar.PGID, index uint32) bool {
	for b := range t.destroyed {
		if b.place == (place{g, index}) {
			return true
		}
	}
	return false
}

// DestroyedInGroup reports whether Destroyed is true for any block of a placement group.
func (t *Tracker) DestroyedInGroup(g ashlar.PGID) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(t.destroyed)), func(b Block) bool { return b.group == g })
}

// AnyDamaged reports whether a chunk file or a shard was damaged.
func (t *Tracker) AnyDamaged() bool { return len(t.watched) > 0 || t.shardsDamaged }

// AnyDestroyed reports whether a block was destroyed.
func (t *Tracker) AnyDestroyed() bool { return len(t.destroyed) > 0 }

// Counts returns the numbers of damaged and of destroyed blocks. A whole chunk counts as one.
func (t *Tracker) Counts() (damaged, destroyed int) { return len(t.damaged), len(t.destroyed) }

// Damage runs a fault that changes or removes one file.
func (t *Tracker) Damage(d Disk, name string, fault func() error) error {
	if strings.Contains(name, "/shards/") {
		return t.damageShard(d, name, fault)
	}
	p, ok := placeOf(name)
	if !ok {
		return errors.Join(t.doubtDigests(d), fault())
	}
	if err := t.endDigestRepairs(func(r replica) bool { return r.place == p }); err != nil {
		return err
	}
	if !slices.Contains(t.watched, p) {
		t.watched = append(t.watched, p)
	}
	err := t.compare(d, []place{p}, fault, func(b Block, now replica) bool {
		t.damaged[b], t.garbage[now.blocks[b.offset]] = true, true
		if b.offset == wholeChunk {
			t.lostRecords = append(t.lostRecords, now)
		}
		return true
	})
	return errors.Join(err, t.checkProofs())
}

// Fail runs a fault of a whole disk, such as a power loss or a replacement. That fault counts only
// for blocks that were damaged before. On its own it must not make any block unreadable.
func (t *Tracker) Fail(d Disk, fault func() error) error {
	t.failed = append(t.failed, d)
	return errors.Join(t.doubtDigests(d), t.noteAlone(d), t.compare(d, t.watched, fault, func(b Block, _ replica) bool { return t.Damaged(b) }), t.checkProofs())
}

// LoseWrite records a write to an open file that a fault has removed. No directory leads to the
// written data, and another replica need not have received it.
func (t *Tracker) LoseWrite(name string) {
	if p, ok := placeOf(name); ok {
		t.destroy(Block{p, wholeChunk})
	}
}

// ReportAmbiguous notes that the product is about to accept blocks of a chunk that may be either torn
// or damaged. The report counts only for destroyed blocks, and for damaged blocks that are invalid on every replica.
func (t *Tracker) ReportAmbiguous(layer ashlar.LayerID, index uint32) error {
	reported := func(name string) bool { return path.Base(name) == fmt.Sprintf("%016x.%08x", uint64(layer), index) }
	if i := slices.IndexFunc(t.soleCopies, reported); i >= 0 {
		if err := t.noteTorn(t.soleCopies[i]); err != nil {
			return err
		}
	}
	replicas, err := t.read(t.disks(), t.watched)
	replicas = slices.DeleteFunc(replicas, func(r replica) bool { return !reported(r.name) })
	for _, r := range replicas {
		for _, off := range append(r.unreadable(), wholeChunk) {
			valid := func(other replica) bool { return !other.invalid && !slices.Contains(other.unreadable(), off) }
			if b := (Block{r.place, off}); t.Destroyed(b) || t.Damaged(b) && !slices.ContainsFunc(replicas, valid) {
				t.ambiguous[b] = true
			}
		}
	}
	return err
}

// Ambiguous reports whether the product has rightly reported that a damaged block may have wrong bytes.
func (t *Tracker) Ambiguous(b Block) bool { return t.ambiguous.has(b) }

// AnyAmbiguous reports whether Ambiguous is true for any block.
func (t *Tracker) AnyAmbiguous() bool { return len(t.ambiguous) > 0 }

// SoleCopyTorn reports whether a block with these bytes was in a chunk that the product reported as ambiguous,
// after its only in-sync replica had lost power.
func (t *Tracker) SoleCopyTorn(block []byte) bool { return slices.Contains(t.mayBeTorn, hashOf(block)) }

func (t *Tracker) noteTorn(name string) error {
	p, _ := placeOf(name)
	replicas, err := t.read(t.disks(), []place{p})
	for _, r := range replicas {
		if r.name == name {
			for _, b := range r.blocks {
				t.mayBeTorn = append(t.mayBeTorn, b.hash)
			}
		}
	}
	return err
}

func (t *Tracker) destroy(b Block) {
	if !t.Destroyed(b) {
		t.destroyed[b] = true
		t.report(b)
	}
}

// compare runs a fault, and calls counts for each block that it has changed at the places.
func (t *Tracker) compare(d Disk, places []place, fault func() error, counts func(Block, replica) bool) error {
	affected := []Disk{d}
	if fsys, dir := d.Chunks(); exists(fsys, path.Join(path.Dir(dir), "shards")) { // the other disks' files may need them
		affected = t.disks()
	}
	before, err := t.read(affected, places)
	if err = errors.Join(err, fault()); err != nil {
		return err
	}
	after, err := t.read(affected, places)
	if err != nil {
		return err
	}
	for _, old := range before {
		now := old.laterIn(after)
		if t.Trace != nil && old.changesIn(now.chunkFile) != nil {
			t.Trace("fault changes %v to %v", old, now.chunkFile)
		}
		changed := slices.DeleteFunc(old.changesIn(now.chunkFile), func(b Block) bool {
			worthless := t.garbage[old.blocks[b.offset]] && slices.Contains(old.unreadable(), b.offset)
			return !counts(b, now) || worthless
		})
		if len(changed) == 0 {
			continue
		}
		remaining, err := t.read(t.disks(), []place{old.place})
		if err != nil {
			return err
		}
		for _, b := range changed {
			switch {
			case slices.ContainsFunc(remaining, func(r replica) bool { return r.preserves(old, b) }):
				if b.offset != wholeChunk {
					t.lostCopies = append(t.lostCopies, lostCopy{b, old, slices.Clone(remaining)})
				}
			case b.offset == wholeChunk:
				t.loseRecords(old, remaining)
			default:
				t.destroy(b)
			}
		}
	}
	return nil
}

// CheckRepaired fails if a disk still has damage in the given groups, other than destroyed blocks.
func (t *Tracker) CheckRepaired(d Disk, groups map[ashlar.PGID]bool) error {
	replicas, err := t.read([]Disk{d}, slices.DeleteFunc(slices.Clone(t.watched), func(p place) bool { return !groups[p.group] }))
	for _, r := range replicas {
		whole := Block{r.place, wholeChunk}
		blanked := func(lost replica) bool { return lost.disk == d && lost.blank && lost.mayHaveBecome(r, replicas) }
		if neverSynced := r.blank && !slices.ContainsFunc(t.lostRecords, blanked); r.invalid && !neverSynced && !t.Destroyed(whole) {
			return fmt.Errorf("%s has an invalid header or record, although the faults left an intact copy%s", r.name, t.Describe(whole))
		}
		for _, off := range r.unreadable() {
			if !t.Destroyed(Block{r.place, off}) {
				return fmt.Errorf("%s is unreadable at %d, although the faults left an intact copy%s", r.name, off, t.Describe(whole))
			}
		}
	}
	return err
}

// replica is a chunk file on one disk.
type replica struct {
	*chunkFile
	place
	disk Disk
	name string // relative to the directory of chunk files
}

// laterIn returns the same file from a later reading of its disk. A missing file is empty.
func (r replica) laterIn(later []replica) replica {
	if i := slices.IndexFunc(later, func(l replica) bool { return l.name == r.name && l.disk == r.disk }); i >= 0 {
		return later[i]
	}
	r.chunkFile = new(chunkFile)
	return r
}

// mayHaveBecome reports whether a file from a later reading of the disk may be the same file. A merge can
// rename a file to another layer. It has not done so if the old name still exists and the data differs.
func (r replica) mayHaveBecome(file replica, later []replica) bool {
	nameExists := slices.ContainsFunc(later, func(l replica) bool { return l.name == r.name })
	return r.place == file.place && (r.name == file.name || !nameExists || maps.Equal(r.blocks, file.blocks))
}

// changesIn returns the blocks that differ in a later state of the file.
func (r replica) changesIn(now *chunkFile) (changed []Block) {
	if now.metadata != r.metadata {
		changed = append(changed, Block{r.place, wholeChunk})
	}
	for _, off := range slices.Sorted(maps.Keys(r.blocks)) {
		if now.blocks[off] != r.blocks[off] {
			changed = append(changed, Block{r.place, off})
		}
	}
	return changed
}

// preserves reports whether r has the bytes or the records that another file has lost.
func (r replica) preserves(old replica, b Block) bool {
	if b.offset == wholeChunk {
		return r.disk != old.disk && r.name == old.name && r.hasRecordsOf(old.chunkFile)
	}
	return r.blocks[b.offset] == old.blocks[b.offset]
}

// read decodes the files of all layers at the places.
func (t *Tracker) read(disks []Disk, places []place) (replicas []replica, err error) {
	inGroup := func(g ashlar.PGID) bool {
		return slices.ContainsFunc(places, func(p place) bool { return p.group == g })
	}
	shards := sync.OnceValue(t.OpenShards)
	for _, d := range disks {
		names, err := listChunks(d, inGroup)
		if err != nil {
			return nil, err
		}
		fsys, dir := d.Chunks()
		for _, name := range names {
			if p, ok := placeOf(name); ok && slices.Contains(places, p) {
				c, err := t.decoder.decode(fsys, dir+"/"+name, p)
				if err != nil {
					return nil, err
				}
				r := replica{chunkFile: c, place: p, disk: d, name: name}
				if !c.ref.ID.IsZero() || c.cold != nil {
					t.addStripeBlocks(r, shards())
				}
				replicas = append(replicas, r)
			}
		}
	}
	return replicas, nil
}

func exists(fsys vfs.FS, name string) bool {
	_, err := fsys.Stat(name)
	return err == nil
}

// listChunks returns the relative paths of the files of some groups.
func listChunks(d Disk, wanted func(ashlar.PGID) bool) (names []string, err error) {
	fsys, dir := d.Chunks()
	groups, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, group := range groups {
		if g, err := strconv.ParseUint(group, 16, 32); err != nil || !wanted(ashlar.PGID(g)) {
			continue
		}
		subdirs, err := fsys.List(path.Join(dir, group))
		if err != nil {
			return nil, err
		}
		for _, sub := range subdirs {
			files, err := fsys.List(path.Join(dir, group, sub))
			if err != nil {
				return nil, err
			}
			for _, file := range files {
				names = append(names, path.Join(group, sub, file))
			}
		}
	}
	return names, nil
}
