package master

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// repairShown is how long status mentions a finished repair.
	repairShown = time.Hour
	// contactsMax bounds the addresses that recovery remembers. A node that is
	// not remembered is merely not asked.
	contactsMax = 1024
)

// The severities of the problems that a master reports about itself.
const (
	unavailable = placement.StateUnavailable
	atRisk      = placement.StateAtRisk
	warning     = "warning"
)

// The next steps that problems name.
const (
	rebuildPage  = "docs/operations/rebuild-from-disks.md"
	recoveryPage = "docs/operations/master-recovery.md"
	restorePage  = "docs/operations/metadata-backup.md#restore-the-metadata"
	lostDiskPage = "docs/operations/lost-data.md#a-lost-disk-returns"
	setAsideNext = "to give that metadata up, stop every master, rename master/ in its data directory, and start it again"
	restoreNext  = setAsideNext + "; then run `ashlar metadata restore`; see " + restorePage
	behindNext   = "start a master that has the current metadata, if one is left; if a majority of the masters is lost, see docs/operations/master-recovery.md; " + restoreNext
	damagedNext  = "the master rebuilds itself from another master; check its disk; " +
		"if no other master has the metadata, keep this master's directory and see " + recoveryPage
	onlyMasterNext = "no other master has the metadata, so the damaged files are left unchanged; " + restoreNext
)

// errStoreDamaged marks the errors that a checkpoint from any master repairs.
var errStoreDamaged = errors.New("the metadata store is damaged")

// recovery is what a node remembers from one of its masters to the next. mu is a leaf.
type recovery struct {
	damageFound   chan struct{} // wakes watchStore
	directoryBusy chan struct{} // is full while the extra directory for backups is in use

	mu            sync.Mutex
	contacts      map[string]bool // addresses of other nodes; true for masters
	storeDamage   error
	logIncomplete bool // a leader has proven that the log lacks acknowledged entries
	repaired      error
	repairedAt    clock.Time
}

func newRecovery() *recovery {
	return &recovery{damageFound: make(chan struct{}, 1), directoryBusy: make(chan struct{}, 1), contacts: map[string]bool{}}
}

// addContact remembers a node that the configuration may not name.
func (r *recovery) addContact(addr string, isMaster bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if addr != "" && (isMaster || len(r.contacts) < contactsMax) {
		r.contacts[addr] = r.contacts[addr] || isMaster
	}
}

// knownAddrs returns the addresses of the other nodes that are configured as
// masters or were in contact. mastersOnly leaves out nodes that are not masters.
func (c *Config) knownAddrs(mastersOnly bool) []string {
	c.recovery.mu.Lock()
	all := maps.Clone(c.recovery.contacts)
	c.recovery.mu.Unlock()
	for _, p := range c.otherMasters() {
		all[p.Addr] = true
	}
	maps.DeleteFunc(all, func(addr string, isMaster bool) bool { return addr == c.Addr || mastersOnly && !isMaster })
	return slices.Sorted(maps.Keys(all))
}

func (c *Config) otherMasters() []Peer {
	return slices.DeleteFunc(slices.Clone(c.Masters), func(p Peer) bool { return p.Name == c.Name })
}

// reportDamage notes damage in the store. It keeps the first report.
func (r *recovery) reportDamage(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.storeDamage == nil {
		r.storeDamage = fmt.Errorf("%w: %w", errStoreDamaged, err)
		select {
		case r.damageFound <- struct{}{}:
		default:
		}
	}
}

func (r *recovery) damage() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.storeDamage
}

func (r *recovery) clearDamage() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.storeDamage = nil
}

func (r *recovery) setLogIncomplete(v bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logIncomplete = v
}

func (r *recovery) isLogIncomplete() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logIncomplete
}

func (r *recovery) recordRepair(cause error, now clock.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.storeDamage, r.repaired, r.repairedAt = nil, cause, now
}

// recentRepair returns the cause of a repair that status still mentions, or nil.
func (r *recovery) recentRepair(now clock.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.repairedAt) > repairShown {
		return nil
	}
	return r.repaired
}

func (c *Config) problem(kind, severity, what, next string) *wire.Problem {
	return &wire.Problem{Kind: kind, Severity: severity, Subject: c.Name, Node: c.Name, What: "master " + c.Name + " " + what, Next: next}
}

func (c *Config) waitingProblem(why, next string) *wire.Problem {
	return c.problem(wire.ProblemMasterWaiting, warning, "is waiting: "+why, next)
}

func (c *Config) behindProblem(e *behindError) *wire.Problem {
	return c.problem(wire.ProblemMastersBehind, unavailable, "refuses to serve: "+status.OneLine(e), behindNext)
}

func (c *Config) damageProblem(severity string, cause error) *wire.Problem {
	next := damagedNext
	if len(c.knownAddrs(true)) == 0 {
		next = onlyMasterNext
	}
	return c.problem(wire.ProblemMasterDamaged, severity, "is damaged: "+status.OneLine(cause), next)
}

// stoppedProblem describes a master that does not run because of its metadata.
// It returns nil for any other cause.
func (c *Config) stoppedProblem(cause error) *wire.Problem {
	var behind *behindError
	switch {
	case errors.As(cause, &behind):
		return c.behindProblem(behind)
	case errors.Is(cause, consensus.ErrDiverged):
		return c.problem(wire.ProblemMastersBehind, atRisk, "has stopped: "+status.OneLine(cause),
			"the other masters were restored from a backup; to give up this master's newer metadata, stop its node, "+
				"rename master/ in its data directory, and start it again; keep the renamed directory, and see "+recoveryPage)
	case needsRepair(cause):
		return c.damageProblem(warning, cause)
	}
	return nil
}

// setWaiting records, and logs once, why this master takes no part yet.
func (m *Master) setWaiting(p *wire.Problem) {
	if old := m.waiting.Swap(p); p == nil || old != nil && *old == *p {
		return
	}
	if p.Kind == wire.ProblemMastersBehind {
		m.log.Error(p.What, "next", p.Next)
	} else {
		m.log.Info(p.What, "next", p.Next)
	}
}

// problems returns what this master reports about itself.
func (m *Master) problems() (out []wire.Problem) {
	if p := m.waiting.Load(); p != nil {
		out = append(out, *p)
	}
	if err := m.recovery.damage(); err != nil {
		out = append(out, *m.cfg.damageProblem(atRisk, err))
	} else if err := m.recovery.recentRepair(m.clk.Now()); err != nil {
		out = append(out, *m.cfg.problem(wire.ProblemMasterRepaired, warning, "was rebuilt from another master: "+status.OneLine(err),
			"check the disk that holds "+m.cfg.Dir+"; this warning ends after an hour, or when you restart the node"))
	}
	if u, err := m.cfg.FS.Usage(m.cfg.Dir); err == nil {
		out = append(out, status.DataDirProblems(m.cfg.Name, u.Total, u.Free)...)
	}
	return out
}

// getState serves wire.GetMasterState.
func (m *Master) getState(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	out := &wire.MasterState{Damaged: m.recovery.damage() != nil, Problems: m.problems()}
	node := m.node.Load()
	if node == nil {
		return out, nil
	}
	st, err := node.Status(ctx)
	if err != nil {
		return nil, err
	}
	out.Member, out.Term, out.LastTerm, out.LastIndex = ashlar.MemberID(st.ID), st.Term, st.LastTerm, st.Last
	select {
	case <-node.Current():
		out.Current = true
	default:
	}
	if mem, ok := m.memberNamed(r.Msg.(*wire.GetMasterState).Name); ok && node.LeaseValid() {
		out.Asker = ashlar.MemberID(mem.ID)
	}
	return out, nil
}
