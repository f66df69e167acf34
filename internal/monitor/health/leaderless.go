package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// probeTimeout is how long one master may take to say whom it follows.
const probeTimeout = 2 * time.Second

// MasterWord is what one master says when there is no leader that answers.
type MasterWord struct {
	Name    string `json:"name,omitempty"`
	Addr    string `json:"addr"`
	Answers bool   `json:"alive"`
	Leader  string `json:"follows,omitempty"` // the address that it takes for the leader's
	Term    uint64 `json:"term,omitempty"`
	Error   string `json:"error,omitempty"`
	learner bool
	stopped bool              // its node answers, and is no master for now
	state   *wire.MasterState // nil if it was not asked
}

// problems returns the problems that the master reports about itself.
func (w MasterWord) problems() []wire.Problem {
	if w.state == nil {
		return nil
	}
	return w.state.Problems
}

// Leaderless is what can be said when no leader answers. It
// has the fields of a Status that can be told, so that whoever reads a Status
// can read it.
type Leaderless struct {
	Health   string         `json:"health"`
	Problems []wire.Problem `json:"problems"`
	Leader   string         `json:"leader"` // empty: nobody who is followed answers
	Masters  []MasterWord   `json:"masters"`
	Needed   int            `json:"masters_needed"`
}

// WithoutLeader says what can be said when no leader answers. cause may be nil.
func WithoutLeader(ctx context.Context, c *admin.Conn, cause error) *Report {
	l := judge(probe(ctx, c), cause)
	l.Problems = append(l.Problems, lockedAtMasters(ctx, c, l.Masters)...)
	st := &wire.Status{Health: l.Health, Problems: l.Problems}
	for _, m := range l.Masters {
		st.Masters = append(st.Masters, wire.MasterStatus{Name: m.Name, Addr: m.Addr, Learner: m.learner, Alive: m.Answers})
	}
	return &Report{Status: st, Leaderless: l, Partial: true}
}

// probe asks every master that is known whom it follows, and those that they
// name, at once.
func probe(ctx context.Context, c *admin.Conn) []MasterWord {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	var words []*MasterWord
	members := map[string]bool{}                  // by address; true if a master with metadata lists it
	var ask func(addr, name string, learner bool) // mu must be held
	ask = func(addr, name string, learner bool) {
		i := slices.IndexFunc(words, func(w *MasterWord) bool { return w.Addr == addr })
		if i >= 0 {
			words[i].Name, words[i].learner = cmp.Or(name, words[i].Name), words[i].learner || learner
			return
		}
		w := &MasterWord{Addr: addr, Name: name, learner: learner}
		words = append(words, w)
		wg.Go(func() {
			var r wire.FindLeaderReply
			err := plumbing.Wire(c).Ask(ctx, addr, &wire.FindLeader{}, &r)
			var state wire.MasterState
			if err == nil || ashlar.KindOf(err) == ashlar.NotReady {
				_ = plumbing.Wire(c).Ask(ctx, addr, &wire.GetMasterState{}, &state) // the state only adds detail
			}
			mu.Lock()
			defer mu.Unlock()
			w.state = &state
			if err != nil {
				w.Error, w.stopped = plainCause(err), ashlar.KindOf(err) == ashlar.NotReady
				return
			}
			w.Answers, w.Leader, w.Term = true, r.Leader, r.Term
			for _, m := range r.Masters {
				ask(m.Addr, m.Name, m.Learner)
				members[m.Addr] = members[m.Addr] || r.Initialised
			}
		})
	}
	mu.Lock()
	for _, addr := range plumbing.Wire(c).Masters() {
		ask(addr, "", false)
	}
	mu.Unlock()
	wg.Wait()
	if slices.Contains(slices.Collect(maps.Values(members)), true) { // other addresses are outdated, or aliases
		words = slices.DeleteFunc(words, func(w *MasterWord) bool { return !members[w.Addr] && !w.Answers && !w.stopped })
	}
	out := make([]MasterWord, len(words))
	for i, w := range words {
		out[i] = *w
	}
	slices.SortFunc(out, func(a, b MasterWord) int { return strings.Compare(a.Addr, b.Addr) })
	return out
}

// plainCause is why a master did not answer, in a few words.
func plainCause(err error) string {
	if ashlar.KindOf(err) == ashlar.Timeout || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("timed out after %v", probeTimeout)
	}
	return err.Error()
}

// judge draws from what masters say what is wrong and what to do.
func judge(masters []MasterWord, cause error) *Leaderless {
	s := &Leaderless{Health: "unknown", Masters: masters}
	voters, answer, empty := 0, 0, 0
	var missing, leaders []string
	for _, m := range masters {
		if m.Answers && m.Leader != "" && !slices.Contains(leaders, m.Leader) {
			leaders = append(leaders, m.Leader)
		}
		if m.learner {
			continue
		}
		voters++
		if slices.ContainsFunc(m.problems(), func(p wire.Problem) bool { return strings.HasSuffix(p.What, wire.WaitingForNewCluster) }) {
			empty++
		}
		switch {
		case m.Answers:
			answer++
		case !m.stopped:
			missing = append(missing, cmp.Or(m.Name, m.Addr))
		}
	}
	s.Needed = voters/2 + 1
	risk := func(what, next string) {
		s.Problems = append(s.Problems, wire.Problem{Severity: "unavailable", What: what, Next: next, Kind: wire.ProblemNoLeader})
	}
	switch {
	case len(missing) == voters:
		risk(fmt.Sprintf("none of the %d known masters responds", voters),
			"run `systemctl status ashlar` on each master, and check that no firewall blocks their port from this machine")
	case len(missing) > 0 && empty+len(missing) == voters:
		s.Needed = voters
		risk(fmt.Sprintf("there is no leader: %d of %d masters respond, and the first start of a cluster needs all of them", empty, voters),
			"start "+strings.Join(missing, ", ")+"; if this cluster is not new, see docs/operations/master-recovery.md")
	case answer < s.Needed:
		next := "see the problems that the masters report"
		if len(missing) > 0 {
			next = "start " + strings.Join(missing, ", ")
		}
		risk(fmt.Sprintf("there is no leader: %d of %d masters respond, %d are needed", answer, voters, s.Needed),
			next+"; if you cannot restore a majority, see docs/operations/master-recovery.md"+forceAdvice(masters))
	case len(leaders) > 0:
		risk(fmt.Sprintf("the masters report %s as their leader, but it does not respond in time", strings.Join(leaders, ", ")),
			"if the leader has failed, another is elected within seconds; if the problem persists, check the leader's log and the network from this machine to it")
	case slices.ContainsFunc(masters, func(m MasterWord) bool { return len(m.problems()) > 0 }):
		risk(fmt.Sprintf("%d of %d masters respond, but they have no leader", answer, voters), "see the problems that the masters report"+forceAdviceIfEmpty(masters, s.Needed))
	default:
		risk(fmt.Sprintf("%d of %d masters respond, but they have no leader", answer, voters),
			"the masters elect a leader within seconds if they can reach each other and write to their disks; if the problem persists, check their logs")
	}
	for _, m := range masters {
		s.Problems = append(s.Problems, m.problems()...)
		if m.stopped && len(m.problems()) == 0 {
			name := cmp.Or(m.Name, m.Addr)
			s.Problems = append(s.Problems, wire.Problem{Severity: "unavailable", Kind: wire.ProblemMasterStopped, Subject: name, Node: name,
				What: fmt.Sprintf("the master on node %s has stopped: %s", name, m.Error),
				Next: "the master retries automatically: free some space for its data directory, or repair the disk; check the node's kernel log for disk errors"})
		}
	}
	// The cause names only the last master that was tried. It would contradict a count of masters that respond.
	if cause != nil && (len(missing) == voters || answer >= s.Needed && len(leaders) > 0) {
		s.Problems[0].What += " (" + cause.Error() + ")"
	}
	// Restored masters are the cause of everything else, so they come first.
	slices.SortStableFunc(s.Problems, func(a, b wire.Problem) int { return cmp.Compare(rank(a), rank(b)) })
	label(s.Problems)
	return s
}

// forceAdvice names the command that restarts the cluster from the master with the newest log, if one has a log.
func forceAdvice(masters []MasterWord) string {
	name, newest := "", new(wire.MasterState)
	for _, m := range masters {
		if s := m.state; s != nil && !s.Damaged && cmp.Or(cmp.Compare(s.LastTerm, newest.LastTerm), cmp.Compare(s.LastIndex, newest.LastIndex)) > 0 {
			name, newest = cmp.Or(m.Name, m.Addr), s
		}
	}
	if name == "" {
		return ""
	}
	return " and run `ashlar node force-quorum " + name + "`"
}

// forceAdviceIfEmpty is forceAdvice for a majority that responds, but has lost its metadata.
func forceAdviceIfEmpty(masters []MasterWord, needed int) string {
	empty := 0
	for _, m := range masters {
		if m.Answers && m.state != nil && m.state.Member == 0 {
			empty++
		}
	}
	if advice := forceAdvice(masters); advice != "" && len(masters)-empty < needed {
		return "; if the other masters have permanently lost their metadata, see docs/operations/master-recovery.md" + advice
	}
	return ""
}

func rank(p wire.Problem) int {
	switch {
	case p.Kind == wire.ProblemMastersBehind && p.Severity == "unavailable":
		return 0
	case p.Severity == "unavailable":
		return 1
	case p.Severity == "warning":
		return 3
	}
	return 2
}
