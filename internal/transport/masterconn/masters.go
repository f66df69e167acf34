package masterconn

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// refreshEvery is how often a Leader that is in use asks the leader for the list of masters.
const refreshEvery = 3 * time.Second

// Masters returns the addresses of all masters that are known.
func (l *Leader) Masters() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.masters)
}

// current returns the known addresses without the configured ones that the leader no longer lists.
func (l *Leader) current() (addrs []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, addr := range l.masters {
		listed := func(member string) bool { return strings.HasSuffix(member, "="+addr) }
		if i >= l.configured || l.members == nil || slices.ContainsFunc(l.members, listed) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// NotifyMasters has fn called with the cluster's masters, when they are first known and after each change. Each
// entry has the form name=host:port. Calls do not overlap. The first request waits for the first call, so that
// a short-lived process learns the masters too. NotifyMasters must be called before the Leader is used.
func (l *Leader) NotifyMasters(fn func(masters []string)) { l.onMasters = fn }

// learn adds the masters that an answer names. The leader's own answer also replaces the addresses that were
// learned before. Configured addresses always stay, because they may be DNS names that outlive any master.
func (l *Leader) learn(a *leaderHint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &a.reply
	if a.by == r.Leader && r.Term >= l.term && len(r.Masters) > 0 {
		l.masters, l.refreshed = l.masters[:l.configured], l.clock.Now()
		var members []string
		for _, m := range r.Masters {
			members = append(members, m.Name+"="+m.Addr)
		}
		slices.Sort(members)
		if !slices.Equal(members, l.members) && l.onMasters != nil {
			go l.notify() // it may wait for a disk
		}
		l.members = members
	}
	l.addMaster(r.Leader)
	for _, m := range r.Masters {
		l.addMaster(m.Addr)
	}
}

// addMaster adds an address to ask. mu must be held.
func (l *Leader) addMaster(addr string) {
	if addr != "" && len(l.masters) < mastersMax && !slices.Contains(l.masters, addr) {
		l.masters = append(l.masters, addr)
	}
}

// notify passes the newest list of masters to onMasters, unless it has that list already.
func (l *Leader) notify() {
	l.notifyMu.Lock()
	defer l.notifyMu.Unlock()
	l.mu.Lock()
	members := l.members
	l.mu.Unlock()
	if !slices.Equal(members, l.notified) {
		l.notified = members
		l.onMasters(slices.Clone(members))
	}
}

// notifyFirst makes the first call of onMasters, after a search has found the leader.
func (l *Leader) notifyFirst(ctx context.Context, found *leaderHint) {
	if l.onMasters == nil || l.searched.Swap(true) {
		return
	}
	if found.by != found.reply.Leader {
		l.refresh(ctx, found.reply.Leader)
	}
	l.notify()
}

// refreshIfDue asks the leader of a view for the list of masters, in the background. Without it, a process would
// not hear of new masters until the old leader fails, and then it may know none that runs.
func (l *Leader) refreshIfDue(v *view) {
	now := l.clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.refreshed) >= refreshEvery {
		l.refreshed = now
		go l.refresh(v.ctx, v.addr)
	}
}

func (l *Leader) refresh(ctx context.Context, leader string) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	a := leaderHint{by: leader}
	if l.rpc.Call(ctx, leader, new(wire.FindLeader), &a.reply) == nil {
		l.learn(&a)
	}
}
