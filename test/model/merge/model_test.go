package merge

import "fmt"

// The model follows one block position, because a merge treats all positions alike.

type content uint8

const (
	absent content = iota // reads as zeros if no layer has the block
	zeros
	older
	newer
)

// block is a stored block. A damaged block keeps the fingerprint of its content.
type block struct {
	content
	damaged bool
}

type status uint8

const (
	inSync status = iota
	offline
	// A returning replica passes through these states.
	getsParents
	getsBlocks
	removesChunks
	getsHidden
)

type replica struct {
	status
	lower, upper block
	durable      block // the lower block after a power loss
	label        uint8 // epoch of the lower block's last change
	lastInSync   uint8
	suspect      bool // it has lost power with an unsynced block
	hidden       bool // the upper layer hides the lower one
	relinked     bool // the children lie on the lower layer
}

// read returns the block that the children of the upper layer show.
func (r *replica) read() block {
	b := r.upper
	if r.relinked || b.content == absent && !r.hidden {
		b = r.lower
	}
	b.content = max(b.content, zeros)
	return b
}

type step uint8

const (
	trim step = iota
	unhide
	copyDown
	syncLower
	release
	relink
	done
)

// rules has a flag for each way of breaking the protocol.
type rules struct {
	noBarrierAfter                                                  map[step]bool // the next step starts when the primary has made this one
	skip                                                            map[step]bool
	repeatTrim, skipZeros, skipDamaged, keepLabel, resumeInNewEpoch bool
	keepHidden, removeFirst, mergeDuringResync                      bool
}

type state struct {
	replicas [3]replica
	primary  int8
	epoch    uint8
	step     step
	made     [3]bool // the replicas that have made the step
	faults   uint8
	rotted   bool
}

type model struct {
	rules
	replicas  int
	faultsMax uint8
	start     replica
}

func (m *model) count(s *state, match func(*replica) bool) (n int) {
	for i := range m.replicas {
		if match(&s.replicas[i]) {
			n++
		}
	}
	return n
}

// repaired returns a block after a search for its fingerprint on all reachable disks.
func (m *model) repaired(s *state, b block) block {
	intact := block{content: b.content}
	if m.count(s, func(r *replica) bool { return r.status != offline && (r.lower == intact || r.upper == intact) }) > 0 {
		return intact
	}
	return b
}

func (m *model) newEpoch(s *state) {
	s.epoch++
	for i := range m.replicas {
		switch r := &s.replicas[i]; {
		case r.status == inSync:
			if r.lastInSync = s.epoch; s.replicas[s.primary].status != inSync {
				s.primary = int8(i)
			}
		case r.status != offline:
			r.status = getsParents
		}
	}
	if s.made = [3]bool{}; s.step != done && !m.resumeInNewEpoch {
		s.step = trim
	}
}

// apply makes the current step on one replica.
func (m *model) apply(s *state, r *replica) {
	switch s.step {
	case trim:
		if r.hidden || m.repeatTrim && m.start.hidden {
			r.lower, r.durable = block{}, block{}
		}
	case unhide:
		r.hidden = false
	case copyDown:
		b := m.repaired(s, r.upper)
		if b.content == absent || b.content == zeros && m.skipZeros || b.damaged && m.skipDamaged {
			return
		}
		if r.lower != b || !m.keepLabel {
			r.lower, r.label = b, s.epoch
		}
	case syncLower:
		r.durable = r.lower
	case release:
		r.upper = block{}
	case relink:
		r.relinked = true
	}
}

// resync makes one step of a replica's resynchronization.
func (m *model) resync(s *state, r *replica) {
	p := &s.replicas[s.primary]
	if r.status == removesChunks || r.status == getsParents && m.removeFirst {
		if p.upper.content == absent {
			r.upper = block{}
		}
		if p.lower.content == absent {
			r.lower, r.durable = block{}, block{}
		}
	}
	switch r.status {
	case offline:
		m.newEpoch(s)
	case getsParents:
		r.relinked, r.hidden = p.relinked, r.hidden || p.hidden
	case getsBlocks:
		p.lower, p.upper = m.repaired(s, p.lower), m.repaired(s, p.upper)
		if p.lower.content == p.durable.content { // a repair is durable
			p.durable = p.lower
		}
		if p.lower.content != absent && (p.label > r.lastInSync || r.suspect || r.lower.content == absent) {
			r.lower, r.label = p.lower, s.epoch
		}
		if r.upper.content == absent {
			r.upper = p.upper
		}
		r.durable, r.suspect = r.lower, false
	case getsHidden:
		r.status, r.hidden = inSync, p.hidden || r.hidden && m.keepHidden
		m.newEpoch(s)
		return
	}
	r.status++
}

// successor derives a state from the current one.
type successor func(event string, replica int, change func(*state, *replica))

// progress lists the events that are no faults.
func (m *model) progress(s *state, next successor) {
	merging := s.step != done && (m.mergeDuringResync || m.count(s, func(r *replica) bool { return r.status > offline }) == 0)
	waiting := false
	for i := range m.replicas {
		if s.replicas[i].status != inSync {
			next("resync", i, m.resync)
		} else if merging && !s.made[i] && !m.skip[s.step] {
			waiting = waiting || i == int(s.primary) || !m.noBarrierAfter[s.step]
			next("step", i, func(s *state, r *replica) { m.apply(s, r); s.made[i] = true })
		}
	}
	if merging && !waiting {
		next("next step", int(s.primary), func(s *state, _ *replica) { s.step, s.made = s.step+1, [3]bool{} })
	}
}

// faults lists the faults of one replica.
func (m *model) faults(s *state, i int, next successor) {
	r := &s.replicas[i]
	if !s.rotted && r.upper.content > zeros {
		next("bad upper block", i, func(s *state, r *replica) { r.upper.damaged, s.rotted = true, true })
	}
	if !s.rotted && r.lower.content > zeros {
		next("bad lower block", i, func(s *state, r *replica) {
			r.lower.damaged, r.durable.damaged, s.rotted = true, r.durable.content > zeros, true
		})
	}
	if s.faults == m.faultsMax {
		return
	}
	crash := func(s *state, r *replica) {
		if s.faults++; r.status != inSync || m.count(s, func(r *replica) bool { return r.status == inSync }) > 1 {
			r.status = offline
		}
		m.newEpoch(s)
	}
	next("crash", i, crash)
	if r.status == inSync {
		next("failover to", i, func(s *state, _ *replica) { s.faults, s.primary = s.faults+1, int8(i); m.newEpoch(s) })
	}
	if r.lower != r.durable {
		for _, left := range []block{r.durable, {r.lower.content, true}} { // undone or torn
			next("power loss", i, func(s *state, r *replica) { r.lower, r.durable, r.suspect = left, left, true; crash(s, r) })
		}
	}
}

// violation returns the promise that a state breaks, or "".
func (m *model) violation(s *state) string {
	want := m.start.read()
	switch {
	case m.count(s, func(r *replica) bool { return r.status == inSync && r.read().content != want.content }) > 0:
		return "a replica shows wrong data"
	case !s.rotted && m.count(s, func(r *replica) bool { return r.status == inSync && r.read().damaged }) > 0:
		return "a read fails without a bad block"
	case want.content != zeros && m.count(s, func(r *replica) bool { return r.lower == want || r.upper == want }) == 0:
		return "the last copy is gone"
	case s.step == done && m.count(s, func(r *replica) bool { return r.status == inSync && (!r.relinked || r.upper != block{}) }) > 0:
		return "the upper layer is deleted while it is in use"
	}
	return ""
}

// explore visits all states. It returns their number, and the shortest way to a violation.
func (m *model) explore() (states int, violation string) {
	type visit struct {
		state
		from, replica int
		event         string
	}
	m.start.durable, m.start.lastInSync = m.start.lower, 1
	queue := []visit{{state: state{replicas: [3]replica{m.start, m.start, m.start}, epoch: 1}}}
	seen, changed := map[state]bool{}, new(state)
	for at := 0; at < len(queue); at++ {
		s, stuck := queue[at].state, true
		next := func(event string, i int, change func(*state, *replica)) {
			*changed, stuck = s, false
			if change(changed, &changed.replicas[i]); !seen[*changed] {
				seen[*changed], queue = true, append(queue, visit{*changed, at, i, event})
			}
		}
		m.progress(&s, next)
		if violation = m.violation(&s); stuck && s.step != done {
			violation = "the merge does not end"
		}
		if violation != "" {
			for ; at > 0; at = queue[at].from {
				violation = fmt.Sprintf("%s %d, %s", queue[at].event, queue[at].replica, violation)
			}
			break
		}
		for i := range m.replicas {
			m.faults(&s, i, next)
		}
	}
	return len(queue), violation
}
