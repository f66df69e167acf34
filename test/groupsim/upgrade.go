package groupsim

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/importer"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// oldSteps has the steps that mean something else before the step "upgrade", or nil for those that mean the same.
// All others do nothing there.
var oldSteps = map[string]func(p *past, a [4]int){
	"write": nil, "zero": nil, "truncate": nil, "snapshot": nil, "delete": nil, "merge": nil, "create": nil,
	"sync": func(p *past, _ [4]int) {
		if start := p.tick(); p.each(syncOld) {
			p.eachCell(func(c *cell) { c.sync(start) })
			p.unsyncedOld = nil
		}
	},
	"renew": func(p *past, _ [4]int) {
		p.masters.renew()
		p.recordEpoch()
	},
	"release":    func(p *past, a [4]int) { p.release(a[0]) },
	"shut-down":  func(p *past, a [4]int) { p.leave(p.node(a[0]), true, nil) },
	"kill":       func(p *past, a [4]int) { p.leave(p.node(a[0]), false, nil) },
	"power-loss": func(p *past, a [4]int) { p.leave(p.node(a[0]), false, p.losePower) },
	"interrupt":  func(p *past, a [4]int) { p.interrupt(a[0], a[1]) },
	"damage": func(p *past, a [4]int) {
		n, f := p.node(a[0]), p.file(a[1])
		p.atStop = append(p.atStop, func() { p.damageOld(n, f.address.Layer, a[2], a[3]) })
	},
	"lose-files": func(p *past, a [4]int) {
		n := p.node(a[0])
		p.atStop = append(p.atStop, func() { p.loseOldFile(n, a[2]) })
	},
	"fill": func(p *past, a [4]int) {
		n := p.node(a[0])
		p.atStop = append(p.atStop, func() { p.fill(n, a[1]) })
	},
}

func hasOldMeaning(kind string) bool {
	_, ok := oldSteps[kind]
	return ok
}

// playPast runs the steps up to "upgrade" with the old release.
func (s *sim) playPast(steps []Step) {
	p := newPast(s)
	s.past = p
	for _, step := range steps {
		run, ok := oldSteps[step.Kind]
		switch {
		case step.Kind == "upgrade":
			s.logf("step: %v", step)
			p.upgrade(step.Args)
			return
		case !ok || s.err != nil:
		case !p.runs() && (step.Kind == "renew" || step.Kind == "shut-down"):
			s.logf("old step: %v", step)
			p.continueWithoutChanges(func() { run(p, step.Args) })
		case !p.runs():
		case run == nil:
			s.logf("old step: %v", step)
			kindOf(step.Kind).run(s, step.Args)
		default:
			s.logf("old step: %v", step)
			run(p, step.Args)
		}
	}
}

// upgrade stops the old release, and starts the new one. It takes the step's arguments.
func (p *past) upgrade(a [4]int) {
	killed, lostPower, pause, interruptions := a[0], a[1], a[2], a[3]
	p.halt()
	for i, n := range p.nodes {
		if n.old = true; p.disks[n] != nil {
			p.stopDisk(n, (killed|lostPower)>>i&1 == 0)
		}
		if lostPower>>i&1 != 0 {
			p.losePower(n)
		}
	}
	for _, fault := range p.atStop {
		fault()
	}
	// Masters that have stopped first can keep all replicas in sync.
	together := pause == 0 && p.rng.IntN(2) == 0
	for _, n := range p.nodes {
		for range interruptions {
			p.interruptImport(n)
		}
		if pause > 0 {
			p.after(p.upTo(ms(pause)), func() { p.start(n) })
		} else if p.start(n); n.proc != nil {
			n.proc.registered = together
		}
	}
	p.masters.renew()
}

// allowTornCells lets the cells that the old release has written since its last sync have sectors of several writes.
func (s *sim) allowTornCells() {
	for _, w := range s.unsyncedOld {
		for i := range w.cells() {
			torn := &write{value: garbled, invoked: w.invoked, replied: true}
			w.cells()[i].invoke(torn)
			w.cells()[i].finish(torn, s.tick())
		}
	}
	s.unsyncedOld = nil
}

// interruptImport starts the import of a disk, and kills it or cuts the power at a random call of the file system.
func (s *sim) interruptImport(n *node) {
	calls, stopped := 1+s.rng.IntN(60), (*vfs.Mem)(nil)
	o, err := s.openDisk(n, errfs.Wrap(n.fs, func(op errfs.Op) error {
		if op.Kind&errfs.Mutation != 0 {
			if calls--; calls == 0 {
				stopped = n.fs.KillClone()
			}
		}
		return nil
	}))
	if err != nil {
		s.fail("import disk %d: %v", n.id, err)
		return
	}
	for worked := true; worked && stopped == nil && err == nil; {
		if worked, err = o.importer.Step(); s.rng.IntN(2) == 0 {
			err = errors.Join(err, o.store.Checkpoint())
		}
	}
	if o.close(); err != nil {
		s.fail("import disk %d: %v", n.id, err)
	}
	n.fs = cmp.Or(stopped, n.fs.KillClone())
	clear(n.memory) // it can be ahead of the copy
	if n.unclean = true; s.rng.IntN(2) == 0 {
		s.losePower(n)
	}
}

// openDisk is a disk as a running node has it.
type openDisk struct {
	store *store.Store
	disk  replica.Disk
	// These are nil unless the disk was imported.
	oldDisk  *oldstore.Disk
	importer *importer.Disk
	old      replica.OldDisk
}

func (s *sim) openDisk(n *node, fsys vfs.FS) (o openDisk, err error) {
	c := s.storeConfig(n)
	if c.FS = fsys; n.old {
		if err := store.Create(c); err != nil && !errors.Is(err, ashlar.Exist) {
			return o, err
		}
	}
	if o.store, err = store.Open(c); err != nil {
		return o, err
	}
	if o.disk = replica.InStore(o.store, groupID); !n.old {
		return o, nil
	}
	o.oldDisk, err = oldstore.Open(oldstore.Config{FS: fsys, Dir: storeDir, BootID: bootID, Engine: sortedtest.Engine{}})
	if err == nil {
		o.importer, err = importer.Open(importer.Config{
			ID: n.id, FS: fsys, Dir: storeDir, Old: o.oldDisk, Store: o.store, StripeName: stripeName, Random: s.rng.Uint64, Logger: slog.New(slog.DiscardHandler),
		})
	}
	if err == nil {
		o.disk, o.old, err = o.importer.Group(groupID)
	}
	if err != nil {
		o.close()
	}
	return o, err
}

func (o openDisk) close() {
	if o.store.Abandon(); o.oldDisk != nil {
		o.oldDisk.Close()
	}
}

// finishImport runs the background work of an import to its end.
func (s *sim) finishImport(p *process) {
	for worked := p.importer != nil; worked && s.err == nil; {
		var err error
		if worked, err = p.importer.Step(); err != nil {
			s.fail("import disk %d: %v", p.node.id, err)
		}
	}
}

// damageOld damages the topmost chunk file that a layer has for a block.
func (s *sim) damageOld(n *node, layer ashlar.LayerID, block, kind int) {
	at := position(block * blockCells)
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(s.layers))) {
		name := oldName(id, at)
		if _, err := n.fs.Stat(name); id == layer && err == nil {
			if (kind == rotted || kind == vanished) && s.isDoubtful(n, id, at) || kind == vanished && !s.mayLose(&n.lostChunk, n.lostCatalog) {
				s.counts.LeftOut++
				return
			}
			s.logf("disk %d gets damage of kind %d in position %x of the old layer %d", n.id, kind, at, id)
			s.damaged()
			s.counts.recordsLost = s.counts.recordsLost || kind != rotted && kind != unreadable
			offset := int64(at % ashlar.ChunkSizeMax)
			switch kind {
			case rotted:
				_ = n.fs.Overwrite(name, []byte("rot"), oldDataStart+offset)
			case unreadable:
				_ = n.fs.MakeUnreadable(name, oldDataStart+offset)
			case stale:
				_ = n.fs.Overwrite(name, make([]byte, extent.BlockSize), 0)
			case misplaced:
				_ = n.fs.Overwrite(name, []byte("rot"), 1152+offset/ashlar.RegionSize*128)
			case vanished:
				_ = n.fs.Remove(name)
			}
			return
		} else if id == layer {
			layer = s.layers[id].parent
		}
	}
}

// isDoubtful reports whether a power loss can tear or remove an old chunk. No record could tell that from damage.
func (s *sim) isDoubtful(n *node, layer ashlar.LayerID, position uint64) bool {
	d, err := oldstore.Open(oldstore.Config{FS: n.fs.KillClone(), Dir: storeDir, BootID: bootID, Engine: sortedtest.Engine{}})
	if err != nil {
		s.fail("read the old disk %d: %v", n.id, err)
		return true
	}
	defer d.Close()
	g := d.Groups[groupID]
	return g != nil && slices.Contains(g.Doubtful, oldstore.Key{Group: groupID, Layer: layer, Index: extent.Chunk(position)})
}

// oldFiles are the old catalog, and the files that have a mirror.
var oldFiles = []string{"catalog.log", "groups", "marks", "disk"}

// mayLose notes the loss of a chunk's file or of the catalog, unless the other has happened. Together they can leave no trace.
func (s *sim) mayLose(lost *bool, other bool) bool {
	*lost = *lost || !other || s.knobs.plain
	return *lost
}

func (s *sim) loseOldFile(n *node, which int) {
	if which == 0 && !s.mayLose(&n.lostCatalog, n.lostChunk) {
		s.counts.LeftOut++
		return
	}
	s.damaged()
	s.counts.recordsLost = s.counts.recordsLost || which == 0
	_ = n.fs.Remove(path.Join(storeDir, oldFiles[which]))
}

func oldName(layer ashlar.LayerID, position uint64) string {
	return path.Join(storeDir, oldstore.Key{Group: groupID, Layer: layer, Index: extent.Chunk(position)}.Name())
}
