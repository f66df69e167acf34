// Package groupsim simulates one placement group: the real replication on real stores, with modelled
// masters, clients, network and disks. A schedule without an upgrade always gives the same run.
//
// docs/internals/testing.md describes what it checks.
package groupsim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const (
	sessionCount = 3
	// settleTime is how long a group may take to finish its requests and resynchronizations.
	settleTime = 60 * time.Second
)

// Counts says what has happened in a run.
type Counts struct {
	// Reads and Writes count those that have succeeded.
	Reads, Writes                   int
	Operations, Faults              int
	Resyncs, Merges, StripesDeleted int
	// Confirmed counts the takeovers by up-to-date replicas.
	Confirmed int
	// Losses counts the reported losses of unsynced writes, and Unknown the writes whose outcome was unknown.
	Losses, Unknown int
	// Reverted counts the cells that a read has found without an acknowledged write, after a reported loss.
	Reverted int
	// Unreadable counts the blocks that reads have failed on, and Differences those that scrubs have found.
	Unreadable, Differences int
	// After an administrator's decision, the content of some blocks is undecidable.
	Accepted, Rollbacks, Salvaged int
	// LeftOut counts the faults that could have caused an undecidable case.
	LeftOut int
	// Compared and Copied count pieces, Fetched blocks, and Moves ranges.
	Compared, Copied, Fetched, Moves int

	damaged, filled, indexLost, diverged bool
	// recordsLost says that an imported disk does not know which of some blocks were holes.
	recordsLost bool
}

// knobs are the parameters that differ between runs.
type knobs struct {
	replicas int
	plain    bool
	sizes    store.Sizes
	limits   replica.Limits
	tick     time.Duration
	// These are in thousandths: very slow messages and disk calls, requests with old addresses, and steps of the cleaner.
	late, stale, steps int
	// keepRestarted leaves a restarted replica in the in-sync set.
	keepRestarted, keepUnsynced bool
	// accept lets an administrator accept losses.
	accept bool
	// lazy keeps the oracle from importing chunks. It then compares the replicas only at the end.
	lazy bool
}

// sim is one run.
type sim struct {
	*kernel
	knobs   knobs
	trace   io.Writer
	counts  Counts
	nodes   []*node
	masters *masters
	tier    tier
	// world runs the masters' requests, and clients those of the schedule.
	world, clients *owner
	congested      time.Duration
	// past is nil unless the run begins with an upgrade. unsyncedOld has its writes since the last sync.
	past        *past
	unsyncedOld []*clientWrite

	sessions    [sessionCount]*session
	lastSession ashlar.SessionID
	fenced      map[ashlar.SessionID]bool
	running     int
	files       []*file
	layers      map[ashlar.LayerID]*layer
	lastLayer   ashlar.LayerID
	tombstones  []ashlar.LayerID
	// used counts the running requests of clients by their layer.
	used map[ashlar.LayerID]int

	// scrubbed says that the last scrub has ended. It has settled which imported blocks are holes.
	scrubbed bool

	instant int
	// loss is the last reported one, and losses has all that were recorded.
	loss   ashlar.Epoch
	losses map[ashlar.Epoch]bool
	// disturbed counts the events that can change which disks are reachable, and what they have intact.
	disturbed int
	contents  map[content]uint64
	versions  map[request][]extent.Version
}

func newKnobs(s Schedule) knobs {
	// The shrinker varies the high bits of the seed.
	g := &generator{Rand: rand.New(rand.NewPCG(uint64(uint32(s.Seed)), 2))}
	k := knobs{
		replicas: s.Replicas, plain: s.Plain, tick: ms(oneOf(10, 30, 100)(g)), steps: oneOf(0, 20, 200)(g),
		sizes: store.Sizes{
			Journal: 192 << 10, Inline: 8 << 10, Segment: 256 << 10, Unsynced: 256 << 10, Reserve: reserve, Ballast: 4 << 10,
			Cache: 64 << 10, Cost: oneOf(32, 128, 1024)(g), Writers: 1,
		},
		limits: replica.Limits{
			PieceRuns: oneOf(2, 5, 1024)(g), PieceBytes: uint64(oneOf(8<<10, 1<<20)(g)), BatchPieces: oneOf(1, 3, 128)(g), ListSpans: oneOf(1, 1024)(g),
			TxnBytes: oneOf(4<<10, 12<<10)(g), MarkOps: oneOf(1, 4, 16)(g),
		},
	}
	if !s.Plain {
		k.late, k.stale, k.keepRestarted, k.keepUnsynced, k.accept = oneOf(0, 0, 1, 4)(g), 40, g.IntN(3) == 0, true, true
		k.limits.Results, k.limits.KeepChanges = oneOf(0, 0, 0, 4)(g), ms(oneOf(0, 0, 200)(g))
	}
	k.lazy = s.upgradeAt() >= 0 && g.IntN(2) == 0
	return k
}

func (s *sim) logf(format string, args ...any) {
	if s.trace != nil {
		fmt.Fprintf(s.trace, "%9.3f %s\n", s.now.Seconds()*1000, fmt.Sprintf(format, args...))
	}
}

// Run runs a schedule, ends its faults, and checks that the group recovers. It writes the events to trace unless that is nil.
func Run(schedule Schedule, trace io.Writer) (Counts, error) {
	s := newSim(schedule, trace)
	defer s.close()
	s.play(schedule.Steps[schedule.upgradeAt()+1:])
	s.finish()
	return s.counts, s.err
}

func newSim(schedule Schedule, trace io.Writer) *sim {
	k := &kernel{rng: rand.New(rand.NewPCG(schedule.Seed, 3))}
	s := &sim{
		kernel: k, knobs: newKnobs(schedule), trace: trace, world: &owner{k: k}, clients: &owner{k: k},
		tier:   tier{stripes: map[string]map[uint64][]byte{}},
		losses: map[ashlar.Epoch]bool{0: true}, used: map[ashlar.LayerID]int{},
		fenced: map[ashlar.SessionID]bool{}, layers: map[ashlar.LayerID]*layer{}, contents: map[content]uint64{}, versions: map[request][]extent.Version{},
	}
	s.masters = &masters{sim: s, group: ashlar.Group{ID: groupID}, asking: map[ashlar.DiskID]bool{}}
	for range schedule.Replicas {
		if schedule.upgradeAt() >= 0 {
			s.masters.set(s.addMachine(), ashlar.InSync)
			continue
		}
		n := s.addNode()
		s.masters.set(n, ashlar.InSync)
		n.proc.registered = true
	}
	if s.endSessions(); schedule.upgradeAt() >= 0 {
		s.playPast(schedule.Steps)
	}
	s.masters.tick()
	return s
}

func (s *sim) play(steps []Step) {
	for _, step := range steps {
		if s.pass(step.Delay); s.err != nil {
			return
		}
		s.logf("step: %v", step)
		k := kindOf(step.Kind)
		if k.run(s, step.Args); k.fault {
			s.counts.Faults++
		}
	}
}

// pass lets time pass.
func (s *sim) pass(d time.Duration) {
	over := false
	s.after(d, func() { over = true })
	s.run(func() bool { return over })
}

// settle waits until all requests have ended, and all running replicas are in sync.
func (s *sim) settle() {
	m, deadline := s.masters, s.now+settleTime
	settled := func() bool {
		return s.running == 0 && len(m.leaving)+len(m.replaced) == 0 && len(m.group.Members) >= s.knobs.replicas &&
			!slices.ContainsFunc(m.members(0), func(n *node) bool {
				return (n.proc != nil || n.gone) != (m.state(n) == ashlar.InSync && m.serving(n)) || n.gone
			})
	}
	for epoch := ashlar.Epoch(0); s.err == nil && (epoch != m.group.Epoch || !settled()); s.pass(ms(150)) {
		if epoch = m.group.Epoch; s.now > deadline {
			s.fail("the group does not settle: %d requests run, and the replicas are %v", s.running, m.group.Members)
		}
	}
}

// finish ends the faults. The group must then serve, and repair all that it can.
func (s *sim) finish() {
	s.recoverAll()
	s.pass(3 * callTimeout)
	s.recoverAll()
	s.settle()
	s.readAll()
	s.settle()
	for _, p := range s.reachable() {
		s.finishImport(p)
	}
	for disturbed := -1; disturbed != s.disturbed && s.err == nil; s.settle() {
		disturbed = s.disturbed
		s.scrub()
	}
	if s.err == nil {
		s.checkEqual()
	}
}

func (s *sim) readAll() {
	for _, f := range s.files {
		for block := 0; block < fileCells/blockCells; block += chunkBlocks {
			s.read(f, block, chunkBlocks)
		}
	}
}
