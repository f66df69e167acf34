package sim

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// inject carries out a fault and arranges its end. It runs as nobody: the
// driver is never held.
func (r *run) inject(f Fault) {
	if r.resolve(&f); f.Who == leader || f.Arg == leader {
		return // no master leads
	}
	if end := r.begin(f); end != nil {
		r.during(f, func() {
			time.Sleep(f.For)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.c.trace.add("over %v", f)
			end()
		})
	}
}

// begin begins a fault and returns what ends it, nil if nothing does. It and
// what it returns are called with r.mu held.
func (r *run) begin(f Fault) (end func()) {
	if a := r.c.serverNamed(f.Who); a != nil {
		r.onHead(a, f)
		return nil
	}
	m := r.c.byName[f.Who]
	switch f.Kind {
	case kill:
		if m != nil {
			m.kill()
			return m.start
		}
		if i := slices.IndexFunc(r.clients, func(k *client) bool { return k.name == f.Who && !k.dead }); i >= 0 {
			r.clients[i].kill()
			return func() { r.revive(i) }
		}
	case pause:
		if m != nil {
			m.pause(true)
			p := m.proc
			return func() {
				if m.proc == p {
					m.pause(false)
				}
			}
		}
		if k := r.clientNamed(f.Who); k != nil {
			k.pause(true)
			return func() { k.pause(false) }
		}
	case darkAfter:
		r.during(f, func() { r.darkAfterNextItem(f) })
	case stop:
		if m != nil {
			r.during(f, func() { r.restartInTurn([]*Machine{m}, f.For) })
		}
	case rolling:
		r.during(f, func() { r.restartInTurn(r.shuffled(f), f.For) })
	case shutdown:
		r.during(f, func() {
			r.shutDown(r.shuffled(f), f.For)
			startAll(r.c.machines)
		})
	case caught:
		if m != nil {
			r.catch(m, f)
		}
	case power:
		if m != nil {
			return r.powerless(m)
		}
	case dark:
		return r.powerless(r.c.machines...)
	case cut, deaf, isolate, alone, slow, lossy, unseen, adrift:
		return r.links(f)
	case reset:
		r.c.net.Reset(f.Who, f.Arg)
	case onDisk:
		if m != nil {
			return r.onDisk(m, f)
		}
	case drain:
		if m != nil && m.roles.chunkserver {
			r.askAdmin(&wire.SetNode{Name: m.name, Drain: true})
			return func() { r.askAdmin(&wire.SetNode{Name: m.name, Undrain: true}) }
		}
	case shareRack:
		r.shareRack(f)
	case setting:
		if m != nil {
			exClockOnlyAhead.count()
			r.c.clockJumped = true
			m.clock.wall.Add(int64(f.For) * 100)
			return func() { m.clock.wall.Add(-int64(f.For) * 100) }
		}
	}
	return nil
}

// powerless switches machines off, and on again when it is over. What was not
// synced may be lost then, unless this is the only failure of the run.
func (r *run) powerless(ms ...*Machine) func() {
	o := history.Op{Kind: history.PowerLoss, Call: int64(r.c.trace.Now())}
	if r.c.conf.has(withDurable) {
		o.Key = sharedPrefix // only mounts write without a sync
	}
	lone := r.c.conf.has(withLone)
	if !lone {
		exSinglePowerLoss.applies(len(ms) == 1)
		exTotalPowerLoss.applies(len(ms) > 1)
		r.c.lastOutage = o.Call
	}
	for _, m := range ms {
		m.power(false)
	}
	return func() {
		for _, m := range ms {
			m.power(true)
		}
		if o.Return = int64(r.c.trace.Now()); !lone {
			r.rec.Add(o)
		}
	}
}

// darkAfterNextItem cuts the power of all machines when the oracle has got another item, before
// a later sync can hide that the item is not durable.
func (r *run) darkAfterNextItem(f Fault) {
	const look = 20 * time.Millisecond
	for n, end := len(r.c.items), time.Now().Add(noticeTime); len(r.c.items) == n && time.Now().Before(end); {
		time.Sleep(look)
	}
	time.Sleep(look) // for its first read
	r.mu.Lock()
	defer r.mu.Unlock()
	f.Kind = dark
	r.inject(f)
}

// hosts returns the names of all machines and clients.
func (r *run) hosts() []string {
	var out []string
	for _, m := range r.c.machines {
		out = append(out, m.name)
	}
	for _, k := range r.clients {
		out = append(out, k.name)
	}
	r.everyOutsider(func(k *client) { out = append(out, k.name) })
	return out
}

// links changes the links that a fault concerns.
func (r *run) links(f Fault) func() {
	type way struct{ from, to string }
	var ways []way
	both := func(a, b string) {
		if a != b {
			ways = append(ways, way{a, b}, way{b, a})
		}
	}
	on, off := func(l *link) { l.cut = true }, func(l *link) { l.cut = false }
	switch f.Kind {
	case cut:
		both(f.Who, f.Arg)
	case deaf:
		if f.Who != f.Arg {
			ways = append(ways, way{f.Arg, f.Who})
		}
	case isolate:
		for _, h := range r.hosts() {
			both(f.Who, h)
		}
	case alone:
		for _, p := range r.c.masterPeers() {
			both(f.Who, p.Name)
		}
	case unseen, adrift:
		hosts, others := r.sides()
		if f.Kind == adrift {
			hosts = others
		}
		for _, h := range hosts {
			both(f.Who, h)
		}
	case slow:
		on, off = func(l *link) { l.slow = 30 * time.Millisecond }, func(l *link) { l.slow = 0 }
		for _, h := range r.hosts() {
			both(f.Who, h)
		}
	case lossy:
		on, off = func(l *link) { l.lossy = true }, func(l *link) { l.lossy = false }
		for _, a := range r.c.masterPeers() {
			for _, b := range r.c.masterPeers() {
				if a.Name < b.Name {
					both(a.Name, b.Name)
				}
			}
		}
	}
	for _, w := range ways {
		r.c.net.SetLink(w.from, w.to, on)
	}
	return func() {
		for _, w := range ways {
			r.c.net.SetLink(w.from, w.to, off)
		}
	}
}

// onDisk makes trouble on a disk. A chunkserver whose disk had errors is started
// again afterwards, as an administrator would who has mended it. Masters come back
// by themselves.
func (r *run) onDisk(m *Machine, f Fault) func() {
	d := m.disks[f.Disk%len(m.disks)]
	d.SetTrouble(r.c.conf.diskTrouble(f.Arg))
	if f.Arg == "read" || f.Arg == "flip" {
		r.c.survival.FailReads(d)
	}
	r.c.disksFailed = r.c.disksFailed || f.Arg != "stall" && f.Arg != "hang" && f.Arg != stuck
	return func() {
		d.SetTrouble(Trouble{})
		if f.Arg != "stall" && f.Arg != "flip" && f.Arg != stuck && m.roles.chunkserver {
			exRestartAfterDiskFault.count()
			m.kill()
			m.start()
		}
	}
}

// askAdmin has the administrator's client ask for a change, for as long as it
// takes.
func (r *run) askAdmin(m wire.Message) {
	defer setNode(setNode(r.admin.node))
	r.ends.Go(func() { r.changeCluster(m) })
}

// changeCluster sends a change as the administrator.
func (r *run) changeCluster(m wire.Message) {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
	defer cancel()
	err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, nil)
	if exActionAbandoned.applies(err != nil) {
		r.c.trace.add("change %T: %v", m, err)
	}
}
