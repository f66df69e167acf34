package socket

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"
)

// How often an address may be wrong about a secret: every guessEvery, and guessesAtOnce
// times after a while without. A client that has a wrong secret and tries again and
// again does not get there; who tries one after the other does at once.
const (
	guessEvery    = time.Second
	guessesAtOnce = 10
	// guessersMax is how many addresses wait for themselves. Further ones wait with their
	// network, and after as many networks with everybody: a host can have any number.
	guessersMax = 64
	// provenMax is how many addresses are remembered that were right.
	provenMax = 4096
)

// Guesses slows down who tries secrets. An address that was right before always waits for
// itself, so that nobody keeps it out, and what is right costs nothing. The zero value is
// ready for use.
type Guesses struct {
	mu sync.Mutex
	// by is when each guesser could have made all of its guesses, had they come evenly;
	// none for who could have made them by now.
	by     map[netip.Prefix]time.Time
	proven map[netip.Addr]bool
}

// Turn waits until a guess from an address may be looked at; right is to be called if it was no
// guess. If that could not be before ctx ends ok is false, at once where its deadline tells.
func (g *Guesses) Turn(ctx context.Context, from netip.Addr) (right func(), ok bool) {
	from = from.Unmap()
	who, wait, ok := g.book(ctx, from)
	if ok && wait > 0 {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			ok = false
		}
	}
	return func() { g.right(from, who) }, ok
}

func (g *Guesses) book(ctx context.Context, from netip.Addr) (who netip.Prefix, wait time.Duration, ok bool) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.by == nil {
		g.by, g.proven = map[netip.Prefix]time.Time{}, map[netip.Addr]bool{}
	}
	maps.DeleteFunc(g.by, func(_ netip.Prefix, at time.Time) bool { return !at.After(now) })
	who = g.guesser(from)
	at, ok := g.by[who]
	if !ok {
		at = now
	}
	at = at.Add(guessEvery)
	begin := at.Add(-guessesAtOnce * guessEvery)
	if end, ok := ctx.Deadline(); ok && !begin.Before(end) {
		return who, 0, false
	}
	g.by[who] = at
	return who, begin.Sub(now), true
}

// guesser returns with whom an address waits. mu must be held.
func (g *Guesses) guesser(from netip.Addr) netip.Prefix {
	self := netip.PrefixFrom(from, from.BitLen())
	if _, has := g.by[self]; has || g.proven[from] || len(g.by) < guessersMax {
		return self
	}
	network := netip.PrefixFrom(from, 64).Masked()
	if from.Is4() {
		network = netip.PrefixFrom(from, 24).Masked()
	}
	if _, has := g.by[network]; has || len(g.by) < 2*guessersMax {
		return network
	}
	return netip.Prefix{}
}

func (g *Guesses) right(from netip.Addr, who netip.Prefix) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if at, ok := g.by[who]; ok {
		g.by[who] = at.Add(-guessEvery)
	}
	if !g.proven[from] && len(g.proven) >= provenMax {
		clear(g.proven)
	}
	g.proven[from] = true
}
