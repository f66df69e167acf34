package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// The process of a client is killed at any moment: what it had in memory is gone, and
// what its kernel had taken from it still arrives. Later another is started on the host,
// with sessions of its own. Nobody knows what became of what the first had asked for;
// but from when it was fenced nothing of it may take effect any more (I-7). When that
// is, its successor knows by a lock that every process of the host wants, in each of
// its sessions.

// hostLock is the lock of a client's host as one of its sessions has it. Like the
// history it is looked at by others when the process is dead.
type hostLock struct {
	k       *client
	name    string
	conn    masterconn.Sessions
	process int   // of the session, in histories
	now     *held // nil while it is not granted
}

// process tells histories whose operations those of a session are: nobody else's, of no
// other process of the host either.
func (k *client) process() int { return 3 * int(k.node) }

// filesProcess is process for the session that the client's files have.
func (k *client) filesProcess() int { return k.process() + 1 }

// namesProcess is process for the session of the mount for contended names.
func (k *client) namesProcess() int { return k.process() + 2 }

// keepLock has a session wait for its host's lock and hold it until it ends.
func (k *client) keepLock(name string, conn masterconn.Sessions, process int) {
	l := &hostLock{k: k, name: name, conn: conn, process: process}
	k.locked = append(k.locked, l)
	k.keeps.Go(func() {
		for l.hold() {
			<-time.After(thinkMax) // it was refused, or its session is lost
		}
	})
}

// hold waits for the lock in the session that there is, and returns when that is over:
// false if there will be no other.
func (l *hostLock) hold() bool {
	in, ended, err := l.conn.WaitSession(context.Background())
	if err != nil {
		return false
	}
	c := l.k.c
	m := &wire.WaitName{ID: c.random(), Want: wire.SetName{Name: l.name, Holder: c.random(), Mode: wire.EX}}
	var r wire.NameReply
	err = l.conn.DoIn(context.Background(), in, ashlar.Cred{Checked: true}, m, &r)
	c.trace.add("lock %s: %v %v", l.name, r.Granted, err)
	if err != nil || !r.Granted {
		return true
	}
	h := &held{name: l.k.name, conn: l.conn, mode: wire.EX, since: c.trace.Now(), ended: ended}
	for !h.sure() { // it was told late, and may have lost it since
		select {
		case <-ended:
			return true
		case <-time.After(thinkMax):
		}
	}
	l.k.take(l.name, h)
	l.now = h
	<-ended
	l.now = nil
	c.holders.gone(l.name, h)
	return true
}

// take notes that a lock was granted, which its holder is sure of: whoever had it before
// can change nothing any more.
func (k *client) take(name string, h *held) {
	if err := k.c.holders.granted(name, h); err != nil {
		k.wrong("%w", err)
	}
	for _, process := range k.c.before[name] {
		k.fence(process)
	}
	k.c.before[name] = nil
}

func (k *client) fence(process int) {
	now := int64(k.c.trace.Now())
	k.c.trace.add("process %d is fenced", process)
	k.rec.Add(history.Op{Kind: history.Fence, Process: process, Call: now, Return: now})
}

// death is the end of a process that had leases.
type death struct {
	process int // as its files' session
	at      int64
}

// kill ends the process at once, wherever it is: nothing of it runs again.
func (k *client) kill() {
	k.c.trace.add("kill %s", k.name)
	k.dead = true
	exKilledClient.count()
	hold(k.node, true)
	k.c.net.Kill(k.name)
	now := int64(k.c.trace.Now())
	for _, w := range k.workers {
		for i := range w.loose {
			if o := &w.loose[i]; forget(o) {
				o.GaveUp = now
				k.c.trace.add("killed %s", o)
				k.c.unanswered.add(o)
				k.rec.Add(*o)
			}
		}
	}
	for _, l := range k.locked {
		if l.now == nil || isClosed(l.now.ended) {
			continue
		}
		k.c.before[l.name] = append(k.c.before[l.name], l.process)
	}
	if k.files != nil {
		k.c.deaths = append(k.c.deaths, death{k.filesProcess(), now})
		k.doc.now = slices.Clone(k.doc.kept)
		k.rec.Add(history.Op{Kind: history.ClientLoss, Process: k.filesProcess(), Key: k.own.Key, Call: now, Return: history.Never})
	}
}

// isClosed tells whether a channel that only ends is closed.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// successor returns the next process of the client's host.
func (k *client) successor() *client {
	n := &client{
		c: k.c, rec: k.rec, id: k.id, life: k.life + 1, name: k.name, clock: k.clock, trees: k.trees, refs: k.refs, own: k.own, doc: k.doc,
		node: k.c.newNode(), ready: make(chan struct{}),
	}
	n.rng = rand.New(rand.NewPCG(k.c.conf.Seed, uint64(n.number())<<16))
	return n
}

// start has the process come up by itself, as soon as masters take its sessions.
func (k *client) start() {
	k.c.trace.add("start %s", k.name)
	defer setNode(setNode(k.node))
	go func() {
		defer close(k.ready)
		ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
		defer cancel()
		if k.err = k.open(ctx); k.err == nil {
			k.err = k.openFiles(ctx)
		}
		if k.err == nil {
			k.run()
		}
	}()
}

// revive starts the next process on the host of a client that was killed.
func (r *run) revive(i int) {
	r.clients[i] = r.clients[i].successor()
	r.clients[i].start()
}

// locked says which living client has not been granted its host's lock: what the
// dead had must go to others.
func (r *run) locked() error {
	for _, k := range r.clients {
		for _, l := range k.locked {
			if l.now == nil {
				return fmt.Errorf("%s does not get the lock %s", k.name, l.name)
			}
		}
	}
	return nil
}

// boundBuffered gives the writes that clients had buffered when they were killed the time
// until which they may take effect: whoever reads or writes the file afterwards has a lease
// that excludes the dead one's, so they are there by then, or never.
func (c *Cluster) boundBuffered(ops []history.Op) []history.Op {
	fileOf := func(o *history.Op) string { file, _, _ := strings.Cut(o.Key, "/"); return file }
	for _, d := range c.deaths {
		until := map[string]int64{} // by file
		for i := range ops {
			o := &ops[i]
			if t, ok := until[fileOf(o)]; o.Process != d.process && o.Call >= d.at && !o.Unknown() && (!ok || o.Return < t) {
				until[fileOf(o)] = o.Return
			}
		}
		for i := range ops {
			o := &ops[i]
			if t, ok := until[fileOf(o)]; ok && o.Process == d.process && o.Unknown() && o.Kind == history.BlockWrite {
				o.Return = t
			}
		}
	}
	return ops
}
