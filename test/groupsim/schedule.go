package groupsim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Schedule is the input of a run. Its text has one line for each step, such as "+2ms kill 1 50".
type Schedule struct {
	Replicas int
	// Seed decides the limits, the delays, and the order of concurrent tasks.
	Seed uint64
	// Plain keeps to the masters' usual behavior, delays no message for long, and loses all unsynced data in a power loss.
	Plain bool
	Steps []Step
}

// Step starts an operation or a fault, some time after the previous one.
type Step struct {
	Delay time.Duration
	Kind  string
	Args  [4]int
}

// kind describes the steps with one name.
type kind struct {
	name  string
	fault bool
	// weight is how often a random schedule has the step, and args draws its arguments.
	weight int
	args   []func(*generator) int
	run    func(s *sim, a [4]int)
}

type generator struct {
	*rand.Rand
	replicas int
	// hot is the first of a few blocks that get most requests and damage.
	hot int
}

func below(n int) func(*generator) int { return func(g *generator) int { return g.IntN(n) } }

func oneOf(values ...int) func(*generator) int {
	return func(g *generator) int { return values[g.IntN(len(values))] }
}

func (g *generator) disk() int { return max(0, g.IntN(g.replicas+4)-2) }
func (g *generator) file() int { return g.IntN(1 + g.IntN(filesMax)) }
func (g *generator) cell() int { return g.block()*blockCells + g.IntN(2)*g.IntN(blockCells) }

func (g *generator) block() int {
	if g.IntN(4) == 0 {
		return g.IntN(fileCells / blockCells)
	}
	return g.hot + g.IntN(4)
}

func (g *generator) pause() int {
	return 1 + g.IntN(oneOf(5, 5, 50, 50, 300, 300, 1500, 1500, 6000)(g))
}
func (g *generator) calls() int { return g.IntN(2) * g.IntN(1+g.IntN(40)) }

func args(draws ...func(*generator) int) []func(*generator) int { return draws }

var (
	disk, aFile, aCell, aBlock = (*generator).disk, (*generator).file, (*generator).cell, (*generator).block
	pause, calls               = (*generator).pause, (*generator).calls
	cells                      = oneOf(1, 2, 4, 4, 4, 4, 4, 6, 8, 12, 16, 20, chunkCells)
	// A client that makes few attempts abandons its write. 0 is no limit.
	attempts = oneOf(0, 0, 0, 0, 0, 0, 0, 1)
)

// Disks are numbered from 1, and disk 0 is the primary. Files, cells and blocks are numbered from 0. Times are
// milliseconds, and a pause of 0 lasts until the step "start". A step with calls happens after that many calls of the disk.
var kinds = []kind{
	{"write", false, 400, args(aFile, aCell, cells, attempts), func(s *sim, a [4]int) { s.write(s.file(a[0]), a[1], a[2], false, cmp.Or(a[3], never)) }},
	{"zero", false, 40, args(aFile, aCell, cells, attempts), func(s *sim, a [4]int) { s.write(s.file(a[0]), a[1], a[2], true, cmp.Or(a[3], never)) }},
	{"read", false, 220, args(aFile, aBlock, oneOf(1, 2, 4, 8)), func(s *sim, a [4]int) { s.read(s.file(a[0]), a[1], a[2]) }},
	{"sync", false, 50, nil, func(s *sim, _ [4]int) { s.sync() }},
	{"truncate", false, 20, args(aFile, aCell), func(s *sim, a [4]int) { s.truncate(s.file(a[0]), a[1]) }},
	{"snapshot", false, 45, args(aFile), func(s *sim, a [4]int) { s.snapshot(s.file(a[0])) }},
	{"delete", false, 50, args(oneOf(0, 1, 1, 1, 2, 2, 3)), func(s *sim, a [4]int) {
		if len(s.files) > 1 || a[0] == 0 {
			s.delete(s.file(a[0]))
		}
	}},
	{"merge", false, 90, nil, func(s *sim, _ [4]int) { s.merge() }},
	{"expire", false, 20, args(disk, oneOf(0, 0, 0, 1, 3)), func(s *sim, a [4]int) { s.trap(s.node(a[0]), a[1], s.expire) }},
	{"create", false, 6, nil, func(s *sim, _ [4]int) {
		if len(s.files) < filesMax {
			s.create()
		}
	}},
	{"scrub", false, 5, nil, func(s *sim, _ [4]int) { s.scrub() }},
	{"salvage", false, 5, args(aFile), func(s *sim, a [4]int) {
		if f := s.file(a[0]); f.lost > 0 && !f.busy {
			s.salvage(f, f.lost-1)
		}
	}},
	{"release", false, 12, args(aBlock, oneOf(1, 4, 2*chunkBlocks)), func(s *sim, a [4]int) { s.release(a[0], a[1]) }},
	{"collect", false, 12, nil, func(s *sim, _ [4]int) { s.collect() }},
	{"fence", false, 5, args(below(sessionCount)), func(s *sim, a [4]int) { s.fence(a[0]) }},
	{"yield", false, 6, nil, func(s *sim, _ [4]int) { s.masters.yield() }},
	{"renew", false, 6, nil, func(s *sim, _ [4]int) { s.masters.renew() }},
	{"checkpoint", false, 10, args(disk), func(s *sim, a [4]int) {
		if p := s.node(a[0]).proc; p != nil {
			_ = p.store.Checkpoint() // the next call notices a failure
		}
	}},
	{"backup", false, 6, args(disk), func(s *sim, a [4]int) { s.node(a[0]).backup = s.node(a[0]).fs.CrashClone(s.rng) }},

	{"kill", true, 30, args(disk, pause, calls), func(s *sim, a [4]int) {
		n := s.node(a[0])
		s.trap(n, a[2], func() { s.down(n, a[1], nil) })
	}},
	{"power-loss", true, 30, args(disk, pause, calls), func(s *sim, a [4]int) {
		n := s.node(a[0])
		s.trap(n, a[2], func() { s.down(n, a[1], s.losePower) })
	}},
	// Each bit of the second argument makes a disk lose power. The other nodes are only killed.
	{"stop-all", true, 14, args(pause, oneOf(-1, -1, 0, 1, 2, 3, 5, 6), calls), func(s *sim, a [4]int) {
		s.trap(s.node(0), a[2], func() {
			for i, n := range s.nodes {
				if s.down(n, min(a[0], 1+s.rng.IntN(a[0]+1)), nil); a[1]>>i&1 != 0 {
					s.losePower(n)
				}
			}
		})
	}},
	{"shut-down", true, 6, args(disk, pause), func(s *sim, a [4]int) { s.shutDown(s.node(a[0]), a[1]) }},
	{"cut-off", true, 24, args(disk, pause, oneOf(1, 2, 3, 4, 4, 4, 4, 5, 6, 7, 7)), func(s *sim, a [4]int) { s.cutOff(s.node(a[0]), ms(a[1]), a[2]) }},
	{"congest", true, 6, args(pause), func(s *sim, a [4]int) { s.congested = s.now + ms(a[0]) }},
	{"damage", true, 30, args(disk, aFile, aBlock, below(misplaced+1)), func(s *sim, a [4]int) { s.damage(s.node(a[0]), s.file(a[1]), a[2], a[3]) }},
	{"damage-others", true, 10, args(disk, aFile, aBlock), func(s *sim, a [4]int) {
		for _, n := range s.masters.members(ashlar.InSync) {
			if a[0] == 0 || n != s.node(a[0]) {
				s.damage(n, s.file(a[1]), a[2], rotted)
			}
		}
	}},
	{"damage-sums", true, 2, args(disk, oneOf(1, 2)), func(s *sim, a [4]int) { s.damageSums(s.node(a[0]), a[1]) }},
	{"damage-journal", true, 5, args(disk), func(s *sim, a [4]int) { s.damageJournal(s.node(a[0])) }},
	{"lose-files", true, 8, args(disk, pause, below(wholeJournal+1)), func(s *sim, a [4]int) { s.down(s.node(a[0]), a[1], func(n *node) { s.loseFiles(n, a[2]) }) }},
	{"fill", true, 8, args(disk, oneOf(0, 260, 300, 530, 1040, 1100), calls), func(s *sim, a [4]int) {
		n := s.node(a[0])
		s.trap(n, a[2], func() { s.fill(n, a[1]) })
	}},
	{"tier-down", true, 8, args(below(2)), func(s *sim, a [4]int) { s.tier.down = a[0] != 0 }},
	{"restore", true, 8, args(disk, pause), func(s *sim, a [4]int) { s.down(s.node(a[0]), a[1], s.restore) }},
	{"replace", true, 6, args(disk), func(s *sim, a [4]int) { s.replace(s.node(a[0])) }},
	{"destroy", true, 3, args(disk), func(s *sim, a [4]int) { s.destroy(s.node(a[0])) }},
	{"accept", true, 2, args(below(8)), func(s *sim, a [4]int) { s.masters.accept(a[0]) }},
	{"roll-back", true, 2, args(disk), func(s *sim, a [4]int) { s.masters.rollBack(s.node(a[0])) }},

	// The steps before "upgrade" run on the old release, as oldSteps says. Its first two arguments have a bit for each disk
	// that is killed or loses power. The nodes start within the pause, and the last argument interrupts each import that often.
	{"upgrade", false, 0, args(oneOf(0, 0, 0, -1, 1, 2), oneOf(0, 0, 0, 0, 0, -1, 1, 2, 3), oneOf(0, 0, 10, 1000, 8000), oneOf(0, 0, 0, 1, 2)), func(*sim, [4]int) {}},
	// The old release is killed after some calls of its file systems, or stops after some steps on a disk.
	{"interrupt", false, 0, args(func(g *generator) int { return g.IntN(2) * g.IntN(100) }, below(30)), func(*sim, [4]int) {}},
	{"lose-old-file", true, 0, args(disk, pause, below(4)), func(s *sim, a [4]int) { s.down(s.node(a[0]), a[1], func(n *node) { s.loseOldFile(n, a[2]) }) }},
	{"start", false, 0, args(disk), func(s *sim, a [4]int) { s.start(s.node(a[0])) }},
	{"wait", false, 0, nil, func(*sim, [4]int) {}},
	{"diverge", true, 0, args(disk, aFile, aBlock), func(s *sim, a [4]int) { s.diverge(s.node(a[0]), s.file(a[1]), a[2]) }},
	// The next step follows when all requests have ended, and all running replicas are in sync.
	{"settle", false, 0, nil, func(s *sim, _ [4]int) { s.settle() }},
}

func kindOf(name string) *kind {
	if i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name }); i >= 0 {
		return &kinds[i]
	}
	return nil
}

// Generate returns a random schedule. Each has its own mix of steps, so that rare ones sometimes dominate.
func Generate(seed uint64) Schedule {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	g.replicas, g.hot = oneOf(1, 2, 2, 2, 2, 3, 3, 3, 4, 5)(g), oneOf(0, 0, 7, chunkBlocks-2)(g)
	var operations, faults []*kind
	for i := range kinds {
		k := &kinds[i]
		if k.fault {
			faults = append(faults, slices.Repeat([]*kind{k}, k.weight*oneOf(0, 0, 1, 1, 1, 4)(g))...)
		} else {
			operations = append(operations, slices.Repeat([]*kind{k}, k.weight*oneOf(1, 1, 1, 2)(g))...)
		}
	}
	s, pace, faultShare := Schedule{Replicas: g.replicas, Seed: seed}, oneOf(1, 3, 10, 30)(g), oneOf(4, 6, 10)(g)
	for range 70 + g.IntN(130) {
		from, delay := operations, g.IntN(1000*pace)*g.IntN(2)
		if g.IntN(100) < faultShare && len(faults) > 0 {
			from = faults
		}
		if g.IntN(25) == 0 {
			delay = 1000 * g.IntN(800)
		}
		k := from[g.IntN(len(from))]
		step := Step{Delay: time.Duration(delay) * time.Microsecond, Kind: k.name}
		for i, draw := range k.args {
			step.Args[i] = draw(g)
		}
		s.Steps = append(s.Steps, step)
	}
	return s
}

// GenerateUpgrade returns a random schedule that begins with the old release.
func GenerateUpgrade(seed uint64) Schedule {
	s := Generate(seed)
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 4)), replicas: s.Replicas}
	draw := func(name string) Step {
		step := Step{Kind: name}
		for i, draw := range kindOf(name).args {
			step.Args[i] = draw(g)
		}
		return step
	}
	at := 10 + g.IntN(len(s.Steps)*2/3)
	steps := slices.DeleteFunc(slices.Clone(s.Steps[:at]), func(step Step) bool { return !hasOldMeaning(step.Kind) })
	if g.IntN(3) > 0 {
		// Layer operations have the most steps to interrupt.
		last := []Step{draw("interrupt"), draw([]string{"write", "truncate", "snapshot", "merge"}[g.IntN(4)])}
		if last[1].Kind == "merge" {
			last = slices.Insert(last, 0, Step{Kind: "delete", Args: [4]int{1 + g.IntN(2)}})
		}
		steps = slices.Insert(steps, max(0, len(steps)-g.IntN(6)), last...)
	}
	// Nodes that stop one by one leave replicas that are up to date, but have earlier epochs.
	for range oneOf(0, 0, 1, 3)(g) {
		steps = append(steps, draw([]string{"renew", "shut-down"}[g.IntN(2)]))
	}
	if g.IntN(10) == 0 {
		s.Steps = slices.Insert(s.Steps, at+g.IntN(10), draw("lose-old-file"))
	}
	s.Steps = slices.Concat(steps, []Step{draw("upgrade")}, s.Steps[at:])
	return s
}

// upgradeAt returns the index of the step "upgrade", or -1.
func (s Schedule) upgradeAt() int {
	return slices.IndexFunc(s.Steps, func(step Step) bool { return step.Kind == "upgrade" })
}

func (s Schedule) String() string {
	text := fmt.Sprintf("replicas %d\nseed %d\n", s.Replicas, s.Seed)
	if s.Plain {
		text += "plain\n"
	}
	for _, step := range s.Steps {
		text += step.String() + "\n"
	}
	return text
}

func (s Step) String() (text string) {
	if s.Delay > 0 {
		text = fmt.Sprint("+", s.Delay, " ")
	}
	text += s.Kind
	for _, a := range s.Args[:len(kindOf(s.Kind).args)] {
		text += fmt.Sprint(" ", a)
	}
	return text
}

// Parse reads the text of a schedule. A # starts a comment, and a semicolon a new line. Omitted arguments are 0.
func Parse(text string) (s Schedule, err error) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for part := range strings.SplitSeq(line, ";") {
			if fields := strings.Fields(part); len(fields) > 0 {
				if err := s.parse(fields); err != nil {
					return s, fmt.Errorf("cannot read the step %q: %w", part, err)
				}
			}
		}
	}
	return s, nil
}

func (s *Schedule) parse(fields []string) (err error) {
	var step Step
	if len(fields) > 1 && fields[0][0] == '+' {
		step.Delay, err = time.ParseDuration(fields[0])
		fields = fields[1:]
	}
	for i := 1; i < min(len(fields), 1+len(step.Args)) && err == nil; i++ {
		step.Args[i-1], err = strconv.Atoi(fields[i])
	}
	switch step.Kind = fields[0]; {
	case step.Kind == "replicas":
		s.Replicas = step.Args[0]
	case step.Kind == "seed":
		s.Seed = uint64(step.Args[0])
	case step.Kind == "plain":
		s.Plain = true
	case kindOf(step.Kind) == nil || len(fields) > 1+len(kindOf(step.Kind).args):
		return errors.New("it is unknown, or has too many arguments")
	default:
		s.Steps = append(s.Steps, step)
	}
	return err
}

// Shrink returns a shorter schedule that also fails. Removing a step changes the delays of all later tasks,
// so it tries each removal with a few seeds.
func Shrink(s Schedule, fails func(Schedule) bool) Schedule {
	try := func(shorter Schedule) bool {
		for range 4 {
			if fails(shorter) {
				s = shorter
				return true
			}
			shorter.Seed += 1 << 32
		}
		return false
	}
	for size := len(s.Steps) / 2; size > 0; {
		before := len(s.Steps)
		for end := len(s.Steps); end > 0; end -= size {
			start, shorter := max(end-size, 0), s
			shorter.Steps = slices.Delete(slices.Clone(s.Steps), start, end)
			for _, removed := range s.Steps[start:end] {
				if start < len(shorter.Steps) {
					shorter.Steps[start].Delay += removed.Delay
				}
			}
			try(shorter)
		}
		if size > 1 || len(s.Steps) == before {
			size /= 2
		}
	}
	return s
}
