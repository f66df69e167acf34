package alert

import (
	"crypto/rand"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// flapWindow is how long changes of an alert are counted, and how long one that flaps is gone before it is over.
	flapWindow = time.Hour
	// pastMax is how many alerts are remembered that are over, in case they flap.
	pastMax = 64
	// waitingMax is how many messages wait for a receiver. Beyond that, the oldest are dropped.
	waitingMax = 32
)

// Look is a cluster at one moment.
type Look struct {
	Term     uint64
	Problems []wire.Problem // with Runbook as a URL
	// Partial: a problem that is missing may not be over.
	Partial bool
	// Owners has the gateway of each floating address, "" for none.
	Owners map[string]string
	// Relays are the nodes that can deliver messages. The list does not depend on the leader.
	Relays []Relay
}

// instant is a time of a state's clock.
type instant = time.Duration

// alertState is the state that one leader hands on to the next.
type alertState struct {
	summary
	Clock  instant           `json:"clock"`
	Alerts []*alert          `json:"alerts,omitempty"` // as they began
	Outbox []letter          `json:"outbox,omitempty"`
	Owners map[string]string `json:"owners,omitempty"` // as last told
	// Deferred has, by Receiver.ID, the end of a pause that the receiver has asked for.
	Deferred map[uint64]instant `json:"deferred,omitempty"`

	moved   *instant // since when the owners are others
	changed bool     // by more than time, since it was stored
	stored  instant
}

// summary is the part of the leader's state that all nodes read.
type summary struct {
	Left    map[uint64]time.Duration `json:"left,omitempty"`    // by Silence.ID
	Failing map[uint64]string        `json:"failing,omitempty"` // by Receiver.ID
	Relays  []Relay                  `json:"couriers,omitempty"`
}

// letter is a message that has not reached its receiver yet.
type letter struct {
	To      uint64  `json:"to"`
	Message Message `json:"message"`
}

// alert is one thing that is wrong, with all that follows from it.
type alert struct {
	Key     string       `json:"key"`
	Cause   wire.Problem `json:"cause"`             // as last seen at its most telling
	Effects []string     `json:"effects,omitempty"` // kinds
	Present bool         `json:"present,omitempty"`
	Began   instant      `json:"began"`
	Ended   instant      `json:"ended,omitempty"`
	// Since has, for each level up to the present one, when it was reached.
	Since    []instant        `json:"since,omitempty"`
	Told     map[uint64]level `json:"told,omitempty"` // by Receiver.ID
	Reminded instant          `json:"reminded,omitempty"`
	Changes  []instant        `json:"changes,omitempty"` // within flapWindow
	Times    int              `json:"times,omitempty"`   // that it came since it flaps; 0 if it does not

	own, effects []wire.Problem // of the last look
}

func (a *alert) seen() bool { return len(a.own)+len(a.effects) > 0 }

// live tells whether a, which may be nil, is more than a memory.
func (a *alert) live() bool { return a != nil && (a.Present || a.seen() || len(a.Told) > 0) }

// left is how long a silence goes on.
func (s *summary) left(of Silence) time.Duration {
	if d, ok := s.Left[of.ID]; ok {
		return d
	}
	return of.For.Duration()
}

// decide takes in a look, made when some time has passed since the last, and puts what is to be said
// into the outbox. Each message begins as a copy of blank.
func (s *alertState) decide(c *Config, look *Look, passed time.Duration, blank Message) {
	s.Clock += passed
	s.forget(c)
	silent := s.countDown(c, passed)
	s.group(look.Problems)
	for _, a := range s.Alerts {
		s.follow(a, &c.Settings, look.Partial, silent)
	}
	news := map[uint64][]Item{}
	for _, r := range c.Receivers {
		if items := s.news(&r, &c.Settings); len(items) > 0 {
			news[r.ID] = items
		}
	}
	moves := s.moves(look, &c.Settings, silent, len(news) > 0)
	for _, r := range c.Receivers {
		if news[r.ID] != nil || r.Moves && len(moves) > 0 {
			m := blank
			m.ID = rand.Text()
			m.fill(news[r.ID], moves)
			s.post(r.ID, m)
		}
	}
	s.sweep(&c.Settings)
}

// forget drops what is of receivers that were removed.
func (s *alertState) forget(c *Config) {
	s.Outbox = slices.DeleteFunc(s.Outbox, func(l letter) bool { return !c.has(l.To) })
	maps.DeleteFunc(s.Failing, func(id uint64, _ string) bool { return !c.has(id) })
	maps.DeleteFunc(s.Deferred, func(id uint64, until instant) bool { return !c.has(id) || until <= s.Clock })
	for _, a := range s.Alerts {
		maps.DeleteFunc(a.Told, func(id uint64, _ level) bool { return !c.has(id) })
	}
}

// countDown shortens the silences, and returns what they are still of.
func (s *alertState) countDown(c *Config, passed time.Duration) map[string]bool {
	silent, left := map[string]bool{}, map[uint64]time.Duration{}
	for _, o := range c.Silences {
		was, known := s.Left[o.ID]
		if left[o.ID] = o.For.Duration(); known {
			left[o.ID] = max(0, was-passed)
		}
		silent[o.What] = left[o.ID] > 0
		s.changed = s.changed || silent[o.What] != (was > 0)
	}
	s.Left = left
	return silent
}

// follow notes that an alert has come, changed or gone.
func (s *alertState) follow(a *alert, set *Settings, partial bool, silent map[string]bool) {
	a.Changes = slices.DeleteFunc(a.Changes, func(t instant) bool { return s.Clock-t >= flapWindow })
	if !a.seen() {
		node := s.find(keyOf("node", a.Cause.Node)) // nothing is known of the disks and the clock of one that is away
		if a.Present && !partial && (node == nil || len(node.own) == 0) {
			a.Present, a.Ended, a.Since, a.Effects, s.changed = false, s.Clock, nil, nil, true
		}
		return
	}
	begins := !a.Present && len(a.Told) == 0
	if len(a.own) > 0 && (a.Key != wire.ProblemNoLeader || len(a.Told) == 0) { // whose last words are of an election
		_, was := familyOf(a.Cause.Kind)
		if _, is := familyOf(a.own[0].Kind); begins || is <= was || causes[a.family()] != nil {
			a.Cause = a.own[0]
			a.Cause.Next = ""
		}
	}
	a.Effects = nil
	for _, p := range a.effects {
		a.Effects = append(a.Effects, p.Kind)
	}
	l := int(a.level(silent))
	if begins {
		a.Began, a.Reminded, a.Times = s.Clock, s.Clock, 0
		if l > 0 && s.count(a, set) {
			a.Times = 1
		}
	} else if !a.Present && a.Times > 0 {
		a.Times++
	}
	s.changed = s.changed || !a.Present || l != len(a.Since)
	for a.Present, a.Since = true, a.Since[:min(l, len(a.Since))]; len(a.Since) < l; {
		a.Since = append(a.Since, s.Clock)
	}
}

// count counts a change of an alert, and tells whether it flaps.
func (s *alertState) count(a *alert, set *Settings) bool {
	a.Changes = append(a.Changes, s.Clock)
	a.Changes = a.Changes[max(0, len(a.Changes)-set.Flapping):]
	return set.Flapping > 0 && len(a.Changes) == set.Flapping
}

// due tells whether an alert has been above a level for long enough to be told.
func (s *alertState) due(a *alert, above level, set *Settings) bool {
	for l := above + 1; int(l) <= len(a.Since); l++ {
		hold := set.After
		if a.Key == wire.ProblemNoLeader {
			hold = set.LeaderlessAfter
		} else if l == warning {
			hold = set.WarnAfter
		}
		if s.Clock-a.Since[l-1] >= hold.Duration() || a.Times > 0 { // what flaps may never last
			return true
		}
	}
	return false
}

// overIn is how much longer an alert that is gone has to stay so.
func (s *alertState) overIn(a *alert, set *Settings) time.Duration {
	if a.Times > 0 {
		return a.Ended + flapWindow - s.Clock
	}
	return a.Ended + set.After.Duration() - s.Clock
}

func (s *alertState) reminds(a *alert, set *Settings) bool {
	return set.Repeat > 0 && a.seen() && len(a.Since) > 0 && s.Clock-a.Reminded >= set.Repeat.Duration()
}

// news returns what a receiver is to be told now, and takes it for told. If anything is due, what
// came or went at about the same time goes with it.
func (s *alertState) news(r *Receiver, set *Settings) (items []Item) {
	if r.Kind == Heartbeat {
		return nil
	}
	due, near := false, set.After.Duration()/2
	after := map[*alert]level{}
	for _, a := range s.Alerts {
		told, now := a.Told[r.ID], level(len(a.Since))
		floor := told
		if r.Critical {
			floor = max(told, warning)
		}
		switch ripe := s.due(a, floor, set); {
		case a.seen() && now > floor && (ripe || s.Clock-a.Since[floor] >= near):
			change := Begins
			if told > 0 {
				change = Worse
			} else if a.Times > 0 {
				change = Flaps
			}
			items, after[a], due = append(items, s.item(a, change, now)), now, due || ripe
		case told > 0 && !a.Present && s.overIn(a, set) <= near:
			items, after[a], due = append(items, s.item(a, Over, told)), 0, due || s.overIn(a, set) <= 0
		case told > 0 && s.reminds(a, set) && (now > warning || !r.Critical):
			items, due = append(items, s.item(a, Lasts, now)), true
		}
	}
	if !due {
		return nil
	}
	for a, l := range after {
		s.tell(a, r.ID, l, set)
	}
	return items
}

// tell notes what a receiver knows of an alert: its level, or with 0 that it is over.
func (s *alertState) tell(a *alert, receiver uint64, l level, set *Settings) {
	if len(a.Told) == 0 {
		a.Told, a.Reminded = map[uint64]level{}, s.Clock
	}
	if a.Told[receiver] = l; l == 0 {
		if delete(a.Told, receiver); len(a.Told) == 0 {
			s.count(a, set)
		}
	}
}

func (s *alertState) item(a *alert, change string, l level) Item {
	i := Item{Key: a.Key, Change: change, Severity: l.String(), Lasted: seconds(s.Clock - a.Began), Times: a.Times, Problems: slices.Concat(a.own, a.effects)}
	if change == Over {
		i.Lasted, i.Problems = seconds(a.Ended-a.Began), []wire.Problem{a.Cause}
	}
	return i
}

// moves returns how floating addresses have moved, when that is some time ago or there is a message anyway.
func (s *alertState) moves(look *Look, set *Settings, silent map[string]bool, anyway bool) (out []Move) {
	if look.Partial {
		return nil
	}
	owners := map[string]string{}
	for _, addr := range slices.Sorted(maps.Keys(look.Owners)) {
		from, to := s.Owners[addr], look.Owners[addr]
		if owners[addr] = to; to == "" {
			owners[addr] = from
		} else if from != "" && from != to && !silent[All] && !silent[from] && !silent[to] {
			out = append(out, Move{addr, from, to})
		}
	}
	if len(out) > 0 && !anyway {
		if s.moved == nil {
			s.moved = new(s.Clock)
		}
		if s.Clock-*s.moved < set.After.Duration() {
			return nil
		}
	}
	s.changed = s.changed || !maps.Equal(s.Owners, owners)
	s.Owners, s.moved = owners, nil
	return out
}

func (s *alertState) waiting(receiver uint64) (n int) {
	for _, l := range s.Outbox {
		if l.To == receiver {
			n++
		}
	}
	return n
}

// next is the place in the outbox of a receiver's oldest message, -1 if it has none.
func (s *alertState) next(receiver uint64) int {
	return slices.IndexFunc(s.Outbox, func(l letter) bool { return l.To == receiver })
}

func (s *alertState) post(receiver uint64, m Message) {
	s.Outbox, s.changed = append(s.Outbox, letter{receiver, m}), true
	if s.waiting(receiver) > waitingMax {
		s.drop(s.next(receiver))
	}
}

// drop gives up a message. The next one to its receiver says so.
func (s *alertState) drop(i int) {
	l := s.Outbox[i]
	s.Outbox = slices.Delete(s.Outbox, i, i+1)
	if i := s.next(l.To); i >= 0 {
		s.Outbox[i].Message.Lost += l.Message.Lost + 1
	}
}

// finish removes the first part of a receiver's oldest message, if that part has the given ID. The
// next message mentions a part that was not delivered. finish returns the part, or nil.
func (s *alertState) finish(r *Receiver, id string, delivered bool) *Message {
	i := s.next(r.ID)
	if i < 0 {
		return nil
	}
	m := &s.Outbox[i].Message
	part := r.firstPart(*m)
	switch {
	case part.ID != id:
		return nil
	case part.ID != m.ID && delivered:
		m.Alerts, m.Moves, m.Lost = m.Alerts[1:], nil, 0
	case part.ID != m.ID:
		m.Alerts, m.Lost = m.Alerts[1:], m.Lost+1
	case delivered:
		s.Outbox = slices.Delete(s.Outbox, i, i+1)
	default:
		s.drop(i)
	}
	s.changed = true
	return &part
}

// blocks reports whether anything waits behind the first part of a receiver's oldest message.
func (s *alertState) blocks(r *Receiver) bool {
	i := s.next(r.ID)
	return i >= 0 && (s.waiting(r.ID) > 1 || r.firstPart(s.Outbox[i].Message).ID != s.Outbox[i].Message.ID)
}

// sweep ends a round: reminders are sent, and what is long over is forgotten.
func (s *alertState) sweep(set *Settings) {
	past := 0
	for i, a := range slices.Backward(s.Alerts) {
		if s.reminds(a, set) {
			a.Reminded = s.Clock
		}
		if a.live() {
			continue
		}
		if past++; len(a.Changes) == 0 || past > pastMax {
			s.Alerts, s.changed = slices.Delete(s.Alerts, i, i+1), true
		}
	}
}

// dirty reports whether the state must be stored. The time since the last store is lost when another node takes over,
// so it is kept short compared with the pending delays. A healthy cluster stores nothing.
func (s *alertState) dirty(set *Settings) bool {
	const rarely = 10 * time.Minute
	unstored := s.Clock - s.stored
	for _, a := range s.Alerts {
		young := len(a.Since) > 0 && s.Clock-a.Since[0] <= max(set.After, set.WarnAfter, set.LeaderlessAfter).Duration()
		if unstored >= rarely || young && len(a.Told) == 0 && unstored >= set.After.Duration()/3 {
			return true
		}
	}
	for _, left := range s.Left {
		if left > 0 && unstored >= min(max(left/100, time.Minute), rarely) {
			return true
		}
	}
	return s.changed
}
