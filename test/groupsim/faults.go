package groupsim

import (
	"encoding/binary"
	"fmt"
	"path"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/journal"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// node returns the node with a number. 0 is the primary, and so is the number of no node.
func (s *sim) node(id int) *node {
	if id == 0 || id > len(s.nodes) {
		return s.masters.primary()
	}
	return s.nodes[id-1]
}

// down stops a node, changes its disk, and starts it again after some milliseconds, unless those are 0.
func (s *sim) down(n *node, pause int, change func(*node)) {
	if s.stop(n); change != nil {
		change(n)
	}
	if pause > 0 {
		s.after(ms(pause), func() { s.start(n) })
	}
}

// trap calls f after some more calls of a node's disk.
func (s *sim) trap(n *node, calls int, f func()) {
	if calls == 0 {
		f()
	} else {
		n.trap, n.trapCalls = f, calls
	}
}

// losePower keeps a random part of what was not synced, or nothing of it.
func (s *sim) losePower(n *node) {
	if n.unclean = true; s.knobs.keepUnsynced && s.rng.IntN(2) == 0 {
		if n.fs = n.fs.CrashClone(s.rng); n.old && !n.imported {
			s.allowTornCells()
		}
	} else {
		n.fs = n.fs.CrashClone(nil)
	}
	if s.rng.IntN(4) > 0 { // otherwise only the disk has lost power
		clear(n.memory)
	}
}

// shutDown stops a node cleanly.
func (s *sim) shutDown(n *node, pause int) {
	if p := n.proc; p != nil {
		p.kill()
		_ = p.store.Close() // a failure is like a kill
		s.down(n, pause, func(n *node) { clear(n.memory) })
	}
}

// cutOff loses a node's messages for a time. The bits of how select those from it, to it, and of the masters.
func (s *sim) cutOff(n *node, d time.Duration, how int) {
	if how&1 != 0 {
		n.mute = s.now + d
	}
	if how&2 != 0 {
		n.deaf = s.now + d
	}
	if how&4 != 0 {
		if !s.isolated(n) {
			n.isolated = s.now
		}
		n.reachable = max(n.reachable, s.now+d)
	}
	s.disturbed++
}

// The kinds of damage to a block.
const (
	rotted = iota
	stale
	unreadable
	vanished
	misplaced
)

// damage damages the copy of a file's block on one disk.
func (s *sim) damage(n *node, f *file, block, kind int) {
	if n.proc == nil {
		return
	}
	span := extent.Span{Layer: f.address.Layer, Start: position(block * blockCells)}
	span.End = span.Start + extent.BlockSize
	list, _ := n.proc.disk.Visible(span) // the layer can lack its parent
	if len(list) > 0 && list[0].InJournal() && n.proc.store.Checkpoint() == nil {
		list, _ = n.proc.disk.Visible(span)
	}
	if len(list) == 0 || !list[0].Local() || list[0].InJournal() {
		return
	}
	name, offset := path.Join(storeDir, "segments", fmt.Sprintf("%012x", list[0].Segment)), int64(segment.DataStart+list[0].Offset)
	if list[0].Segment >= segment.FirstAdopted {
		layer := span.Layer
		if list[0].Version.Imported() {
			layer = ashlar.LayerID(list[0].Version.Op)
		}
		name, offset = oldName(layer, span.Start), int64(oldDataStart+list[0].Offset)
		s.counts.recordsLost = s.counts.recordsLost || kind == vanished
	}
	s.logf("disk %d gets damage of kind %d in version %s of position %x", n.id, kind, describe(list[0].Version), span.Start)
	s.damaged()
	// A file that has vanished cannot be damaged further.
	switch kind {
	case rotted:
		_ = n.fs.Overwrite(name, []byte("rot"), offset+s.rng.Int64N(extent.BlockSize-3))
	case stale:
		_ = n.fs.Overwrite(name, readPage(n.backup, name, offset), offset)
	case misplaced:
		_ = n.fs.Overwrite(name, readPage(n.fs, name, offset+extent.BlockSize), offset)
	case unreadable:
		_ = n.fs.MakeUnreadable(name, offset)
	case vanished:
		s.down(n, 1+s.rng.IntN(20), func(n *node) { _ = n.fs.Remove(name) })
	}
}

func (s *sim) damaged() {
	s.counts.damaged = true
	s.disturbed++
}

// readPage returns zeros for a page that does not exist.
func readPage(fsys *vfs.Mem, name string, offset int64) []byte {
	page := make([]byte, extent.BlockSize)
	if fsys == nil {
		return page
	}
	if f, err := fsys.Open(name); err == nil {
		_, _ = f.ReadAt(page, offset)
		f.Close()
	}
	return page
}

// damageSums damages the first lists of checksums of all segments, in one copy or both.
func (s *sim) damageSums(n *node, copies int) {
	s.damaged()
	names, _ := n.fs.List(path.Join(storeDir, "segments"))
	for _, name := range names {
		for i := range int64(copies) {
			_ = n.fs.Overwrite(path.Join(storeDir, "segments", name), []byte("rot"), i*segment.DataStart/2)
		}
	}
}

// damageJournal damages a sector in one copy of the journal. The other copy of the last flush could be the
// next one, which nothing would reveal. That case is undecidable, so it is left out.
func (s *sim) damageJournal(n *node) {
	if n.journalDamaged {
		s.counts.LeftOut++
		return
	}
	n.journalDamaged = true
	s.damaged()
	size := s.knobs.sizes.Journal
	offset := (binary.LittleEndian.Uint64(n.memory)+size-s.rng.Uint64N(8*journal.PageSize))%size + s.rng.Uint64N(journal.Copies)*size
	_ = n.fs.Overwrite(path.Join(storeDir, "journal"), make([]byte, 512), int64(offset&^511))
}

// The ways to lose files of a store.
const (
	oneIndex = iota
	bothIndexes
	indexesAndCommit
	wholeJournal
)

// loseFiles removes an index, both, both and a commit of their archive, or the journal.
func (s *sim) loseFiles(n *node, how int) {
	s.damaged()
	s.counts.indexLost = true
	remove := func(name string) { _ = n.fs.RemoveAll(path.Join(storeDir, name)) }
	switch how {
	case oneIndex:
		remove(fmt.Sprint("index-", s.rng.IntN(2)))
	case wholeJournal:
		remove("journal")
	case indexesAndCommit:
		names, _ := n.fs.List(path.Join(storeDir, "archive"))
		for _, name := range names {
			name = path.Join(storeDir, "archive", name)
			if info, err := n.fs.Stat(name); err == nil && info.Size() > extent.BlockSize {
				_ = n.fs.Overwrite(name, []byte("rot"), extent.BlockSize*(1+s.rng.Int64N(info.Size()/extent.BlockSize-1)))
			}
		}
		fallthrough
	case bothIndexes:
		remove("index-0")
		remove("index-1")
	}
}

// fill leaves a disk some KiB of free space, or any amount if that is 0.
func (s *sim) fill(n *node, kib int) {
	n.fs.SetCapacity(0)
	if u, _ := n.fs.Usage(storeDir); kib > 0 {
		if s.counts.filled = true; n.old && !n.imported {
			kib = max(kib, 600) // the journal comes out of the old reserve
		}
		n.fs.SetCapacity(u.Total - u.Free + uint64(kib)<<10)
	}
	if n.proc != nil {
		n.proc.store.Usage() // it measures the space again
	}
}

// restore replaces a disk by its backup. The masters notice that.
func (s *sim) restore(n *node) {
	if n.backup != nil {
		n.fs, n.suspect, n.unclean = n.backup.KillClone(), true, true
		n.fs.SetCapacity(0)
	}
}

// diverge gives a block on one disk a version that no operation has, as only an undetected failure can.
func (s *sim) diverge(n *node, f *file, block int) {
	span := extent.Span{Layer: f.address.Layer, Start: position(block * blockCells)}
	span.End, s.counts.diverged = span.Start+extent.BlockSize, true
	older := protocol.Change{Kind: protocol.PutZeros, Span: span, Version: extent.Version{Op: 1}}
	if err := n.proc.disk.Commit(replica.Edit{Changes: []protocol.Change{older}}); err != nil {
		s.fail("change disk %d: %v", n.id, err)
	}
}

// replace moves a replica to a new disk.
func (s *sim) replace(n *node) {
	if m := s.masters; m.state(n) != 0 && len(s.nodes) < nodesMax {
		m.leaving = append(without(m.leaving, n.id), n.id)
	}
}

// destroy removes a disk permanently.
func (s *sim) destroy(n *node) {
	if s.masters.state(n) != 0 && len(s.nodes) < nodesMax {
		s.stop(n)
		n.gone = true
	}
}

// nodesMax is the number of disks after which no more are replaced.
const nodesMax = 9

// recoverAll ends all faults.
func (s *sim) recoverAll() {
	s.congested, s.knobs.late, s.knobs.stale, s.knobs.accept, s.tier.down = 0, 0, 0, true, false
	for _, n := range s.nodes {
		n.mute, n.deaf, n.trap = 0, 0, nil
		if n.proc != nil && n.proc.Lease() != nil {
			n.proc.registered = false
		}
		n.reachable = 0
		s.fill(n, 0)
		s.start(n)
	}
}
