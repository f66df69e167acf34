package sim

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
)

// disturb lets the clients work while faults come and go.
func (r *run) disturb() error {
	for _, k := range r.clients {
		k.run()
		close(k.ready)
	}
	r.c.origin = time.Now()
	r.startWithdrawal()
	r.startInitiators()
	r.startPublishing()
	for _, k := range r.mounters {
		k.run(r.schedule)
	}
	r.startS3Clients()
	r.watchHeads()
	if err := r.injectAll(); err != nil {
		return err
	}
	r.injected = true
	r.c.slowDown() // long faults may outlast the schedule
	r.ends.Wait()
	for _, k := range r.clients {
		k.pause(false)
	}
	r.everyOutsider(func(k *client) { k.pause(false) })
	r.restart() // otherwise calls without a timeout would never return
	for _, k := range r.clients {
		if <-k.ready; k.err != nil {
			return fmt.Errorf("open %s again: %w", k.name, k.err)
		}
	}
	for _, k := range r.clients {
		k.finish()
	}
	r.everyOutsider((*client).finish)
	return nil
}

// injectAll begins each fault at its time. While a fault waits for a repair, the rest of the
// schedule waits too.
func (r *run) injectAll() error {
	repaired := func() error { return nil }
	for _, f := range r.schedule {
		if f.final() {
			continue
		}
		time.Sleep(time.Until(r.c.origin.Add(f.At)))
		var err error
		if r.hitsServer(f) {
			err = repaired()
		}
		if err == nil && exOneLossAtATime.applies(f.isolated()) {
			err = r.awaitRedundancy(f.String())
		}
		if err != nil {
			return err
		}
		r.c.origin = time.Now().Add(-f.At)
		switch {
		case actions[f.Kind] != nil:
			if err := r.act(f); err != nil {
				return err
			}
			r.c.origin = time.Now().Add(-f.At)
		case f.Kind == failover:
			r.failOver(f)
			r.c.origin = time.Now().Add(-f.At)
		case f.isolated():
			repaired = r.startDestroying(f)
		case f.destroys():
			done := r.startDestroying(f)
			r.during(f, func() {
				if err := done(); err != nil {
					r.admin.wrong("%w", err)
				}
			})
		default:
			r.mu.Lock()
			r.inject(f)
			r.mu.Unlock()
		}
	}
	time.Sleep(time.Until(r.c.origin.Add(faultsFor)))
	return errors.Join(repaired(), r.restorePool())
}

// startDestroying runs destroy in the background, and returns a function that waits for it.
func (r *run) startDestroying(f Fault) func() error {
	var err error
	var done sync.WaitGroup
	if m := r.resolve(&f); m != nil {
		done.Go(func() { err = r.destroy(f, m) })
	}
	return func() error {
		done.Wait()
		return err
	}
}

// hitsServer reports whether a fault may take a master or a chunkserver away.
func (r *run) hitsServer(f Fault) bool {
	server := func(name string) bool {
		m := r.c.byName[name]
		return name == "" || name == leader || m != nil && (m.roles.master || m.roles.chunkserver)
	}
	if f.destroys() && !f.isolated() {
		return f.Arg != whileRunning
	}
	switch f.Kind {
	case move, bounce, unseen, setting, failover:
		return false
	case cut, deaf, reset:
		return server(f.Who) && server(f.Arg)
	}
	return server(f.Who) || r.c.serverNamed(f.Who) != nil && !r.c.conf.Apart
}

// awaitRedundancy waits until the faults of servers are over and the cluster has recovered.
func (r *run) awaitRedundancy(before string) error {
	defer r.c.slowDown()()
	r.awaitEndOfFaults()
	recovered := func() error { return errors.Join(r.mastersCurrent(), r.redundant()) }
	err := eventually(repairTimeout-time.Minute, recovered)
	for progress := true; err != nil && progress; {
		was := r.inSyncReplicas()
		err = eventually(time.Minute, recovered)
		progress = exSlowRepair.applies(err != nil && r.c.conf.HardDisk != nil && was > 0 && r.inSyncReplicas() > was)
	}
	if err != nil {
		return fmt.Errorf("before %s: %w", before, err)
	}
	return nil
}

// inSyncReplicas counts the in-sync replicas of all groups. It returns 0 if the masters do not respond.
func (r *run) inSyncReplicas() (n int) {
	st, err := r.status()
	if err != nil {
		return 0
	}
	for _, g := range st.Groups {
		for _, m := range g.Members {
			if m.State == ashlar.InSync.String() {
				n++
			}
		}
	}
	return n
}

// awaitEndOfFaults waits until the faults of servers are over, and the masters know of every
// process that has ended with them.
func (r *run) awaitEndOfFaults() {
	for r.serverFaults > 0 || time.Since(r.lastServerFault) < noticeTime {
		if time.Sleep(100 * time.Millisecond); r.serverFaults == 0 {
			r.restart()
		}
	}
}

// during runs a part of a fault in the background.
func (r *run) during(f Fault, part func()) {
	server := r.hitsServer(f)
	if server {
		r.serverFaults++
	}
	r.ends.Go(func() {
		if part(); server {
			r.serverFaults--
			r.lastServerFault = time.Now()
		}
	})
}

// resolve replaces "leader" in a fault by a name, notes the fault, and returns its machine.
// It returns nil if the fault names no machine.
func (r *run) resolve(f *Fault) *Machine {
	if m := r.c.Leader(); m != nil {
		for _, who := range []*string{&f.Who, &f.Arg} {
			if *who == leader {
				*who = m.name
			}
		}
	}
	r.c.trace.add("fault %v", *f)
	return r.c.byName[f.Who]
}

// finalFaults carries out the faults that need an idle cluster.
func (r *run) finalFaults() error {
	for _, f := range r.schedule {
		if !f.final() {
			continue
		}
		err := r.awaitRedundancy(f.String())
		if err == nil && exIdleClusterOnly.applies(f.Kind != survive) {
			err = r.awaitMerges()
		}
		if err != nil {
			return err
		}
		switch m := r.resolve(&f); {
		case f.Kind == restore:
			err = r.restoreAllMasters(f)
		case f.Kind == refound:
			err = r.emptyMostMasters(f)
		case m == nil:
		case f.Kind == survive:
			err = r.forceQuorum(f, m)
		case f.Kind == absent:
			err = r.withoutOne(f, m)
		default:
			exOneLossAtATime.applies(f.isolated())
			err = r.destroy(f, m)
		}
		if err != nil {
			return err
		}
		r.lastServerFault = time.Now()
	}
	return nil
}

// restart has every machine run.
func (r *run) restart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.c.machines {
		m.pause(false)
		m.power(true)
		if p := m.proc; p != nil && p.failed() {
			m.kill()
		}
		m.start()
	}
}
