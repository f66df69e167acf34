package nfs

import (
	"context"
	"crypto/rand"
	"net/netip"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// waitersMax is how many locks a machine waits for at a time.
	waitersMax = 1024
	// A grant is told grantsMax times at most, the second after grantAgain, and each after twice as long as the last.
	// Linux and macOS ask by themselves after 30 s.
	grantsMax  = 5
	grantAgain = time.Second
)

// waiter is a lock that a process waits for:
//
//	the masters queue it --> they grant it --> the client is told --> it takes it, or refuses
//
// A lock that nobody wants any more is given back, but only if the client surely does not think that it has it.
// Whatever else the process does to those bytes ends the waiter first: then it learns by asking.
type waiter struct {
	locker   *locker
	said     nlmLock
	want     wire.Lock
	route    route
	stop     context.CancelFunc
	answered chan struct{} // closed when its LOCK is

	decided chan struct{} // closed when the masters have answered, and these are set
	granted bool
	held    bool // the process had locks of the file before, which giving this one back might take along
	err     error

	// Guarded by process.mu.
	key  uint64 // of its note, 0 if it has none
	told bool
	over bool
}

func (w *waiter) isDecided() bool { return background.IsClosed(w.decided) }

// waiting returns who waits for a lock, nil if nobody does.
func (p *process) waiting(want wire.Lock) *waiter {
	if i := slices.IndexFunc(p.waiters, func(w *waiter) bool { return w.want == want }); i >= 0 {
		return p.waiters[i]
	}
	return nil
}

// wait begins to wait for a lock.
func (p *process) wait(said nlmLock, r route) *waiter {
	l := p.locker
	patience, stop := context.WithCancel(l.record.Staying())
	w := &waiter{locker: l, said: said, want: said.of(p.ino), route: r, stop: stop, answered: make(chan struct{}), decided: make(chan struct{})}
	p.waiters = append(p.waiters, w)
	l.waiters.Add(1)
	if !l.record.Go(func(ctx context.Context) error { return w.run(ctx, patience) }) {
		w.err = clientstate.ErrMoved
		close(w.decided)
	}
	return w
}

// run waits for the lock and notifies the client.
func (w *waiter) run(ctx, patience context.Context) error {
	rec := w.locker.record
	if w.held, w.err = rec.Holds(ctx, w.want.Inode, w.want.Owner); w.err == nil {
		w.granted, w.err = rec.WaitLock(ctx, patience, w.want)
	}
	close(w.decided)
	<-w.answered
	unwanted := w.granted && w.grant(ctx, patience)
	p := w.locker.enter(w.want)
	defer p.leave()
	switch {
	case clientstate.Unsure(w.err):
		return w.err
	case w.over:
		return nil
	case rec.Staying().Err() != nil: // the next gateway goes on, by the note
		return nil
	case unwanted:
		return p.giveUp(ctx, w)
	}
	return p.end(ctx, w)
}

// end ends a waiter. If the lock was granted it stays.
func (p *process) end(ctx context.Context, w *waiter) error {
	w.stop()
	<-w.decided
	if clientstate.Unsure(w.err) {
		return w.err
	}
	if w.key != 0 {
		if err := p.locker.record.Put(ctx, wire.NFSEntry{Key: w.key}); err != nil {
			return err
		}
	}
	w.over = true
	p.waiters = slices.DeleteFunc(p.waiters, func(o *waiter) bool { return o == w })
	p.locker.waiters.Add(-1)
	return nil
}

// giveUp ends a waiter whose lock the client does not count on.
func (p *process) giveUp(ctx context.Context, w *waiter) error {
	if err := p.end(ctx, w); err != nil || !w.granted || w.held {
		return err
	}
	back := w.want
	back.Type = wire.Unlocked
	_, err := p.locker.record.SetLock(ctx, back, wire.NFSEntry{})
	return err
}

// withdraw ends the waiters for any bytes of a lock.
func (p *process) withdraw(ctx context.Context, of wire.Lock) error {
	for _, w := range slices.Clone(p.waiters) {
		if w.want.Start <= of.End && of.Start <= w.want.End {
			if err := p.end(ctx, w); err != nil {
				return err
			}
		}
	}
	return nil
}

// grantCookie tells the answers to grants apart.
type grantCookie [8]byte

// grant tells the client that it has the lock, and returns whether it surely has not taken it: it could not be told,
// or has refused the first message. A later one it refuses also because it took the first.
func (w *waiter) grant(ctx, patience context.Context) (unwanted bool) {
	grants := &w.locker.s.v3.grants
	answers := make(chan bool, grantsMax)
	sent := false
	for i := range grantsMax {
		var cookie grantCookie
		rand.Read(cookie[:]) // never fails
		first := !sent
		grants.Store(cookie, func(taken bool) { answers <- first && !taken })
		defer grants.Delete(cookie)
		sent = w.tell(ctx, cookie)
		select {
		case unwanted = <-answers:
			return unwanted
		case <-patience.Done():
			return false
		case <-time.After(grantAgain << i):
		}
	}
	return !sent
}

// tell sends GRANTED_MSG, and returns whether one was ever sent.
func (w *waiter) tell(ctx context.Context, cookie grantCookie) bool {
	p := w.locker.enter(w.want)
	defer p.leave()
	var args xdr.Writer
	args.Opaque(cookie[:])
	w.said.write(&args)
	if !w.over && w.locker.record.Sure() && w.locker.s.callBack(ctx, w.route, procGranted+asMessage, args.Bytes()) {
		w.told = true
	}
	return w.told
}

func (c *request) grantAnswered() oncrpc.Status {
	cookie, st := c.r.Opaque(netobjMax), nlmStatus(c.r.Uint32())
	if c.r.Err() != nil {
		return oncrpc.MalformedArgs
	}
	if len(cookie) == len(grantCookie{}) {
		if answer, found := c.s.v3.grants.LoadAndDelete(grantCookie(cookie)); found {
			answer.(func(taken bool))(st != nlmDenied)
		}
	}
	return oncrpc.Success // Linux waits for an answer, though it is a message
}

// note has the next gateway know of a waiter whose client sends nothing more. It is in XDR: the client's address and
// network as strings, whether the lock is exclusive, and the nlm4_lock.
func (w *waiter) note(ctx context.Context) error {
	var v xdr.Writer
	v.Text(w.route.to.String())
	v.Text(w.route.network)
	w.said.write(&v)
	w.key = w.locker.record.Number()
	return w.locker.record.Put(ctx, wire.NFSEntry{Key: w.key, Value: v.Bytes()})
}

// resume waits for what a note says.
func (l *locker) resume(at netip.Addr, n wire.NFSEntry) {
	r := xdr.NewReader(n.Value)
	to, err := netip.ParseAddr(string(r.Opaque(netobjMax)))
	network := string(r.Opaque(netobjMax))
	said := nlmLock{exclusive: r.Bool()}
	if said.read(&r); err != nil || r.Err() != nil || len(said.handle) != handleBytes {
		l.record.Drop(n.Key)
		return
	}
	p := l.enter(said.of(inodeOf([]byte(said.handle))))
	defer p.leave()
	w := p.wait(said, route{at, to, network})
	w.key = n.Key
	close(w.answered)
}
