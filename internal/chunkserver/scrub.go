package chunkserver

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A group is scrubbed by its primary, on all in-sync replicas. This file walks through one group.
// scrub_manual.go and scrub_auto.go decide which groups are scrubbed, and how fast.

// scrubNamesAhead is the number of chunks for which one request fetches the file names.
const scrubNamesAhead = 64

// scrubCounts counts the work of a scrub.
type scrubCounts struct {
	chunks, bytes atomic.Uint64
	total         atomic.Uint64 // chunks to verify
	skipped       atomic.Uint64 // chunks that could not be compared
	tally
}

var (
	// errNotCompared means that a step of a scrub must be repeated.
	errNotCompared = errors.New("some chunks could not be compared, because the placement group changed or a replica did not respond")
	errNotServing  = errors.New("the node is not the serving primary of the placement group")
)

// groupScrub walks through the chunks of a group in the order of their keys.
type groupScrub struct {
	t      *seat
	counts *scrubCounts
	// verified lists the replicas that were in sync during every step. It is nil before the first.
	verified []ashlar.DiskID

	page   []wire.ChunkKey // listed, and not verified yet
	listed wire.ChunkKey   // where the next page begins
	last   bool            // there is no next page
	failed int             // chunks at the start of page that the last step could not compare

	names map[ashlar.Inode]*wire.Origin
	named int // chunks at the start of page that names covers
}

// cursor returns the first chunk that is not verified yet.
func (g *groupScrub) cursor() wire.ChunkKey {
	if len(g.page) > 0 {
		return g.page[0]
	}
	return g.listed
}

func (g *groupScrub) done() bool { return g.last && len(g.page) == 0 }

// step verifies up to n chunks in parallel. The chunks that it cannot compare stay in the page.
func (g *groupScrub) step(n int) error {
	t := g.t
	g.failed = 0
	e, inSync := t.leading()
	if inSync == nil {
		return ashlar.E("scrub", ashlar.NotReady, t.subject(), errNotServing)
	}
	g.verified = stillVerified(g.verified, inSync)
	if len(g.page) == 0 {
		if err := g.list(e, inSync); err != nil {
			return err
		}
	}
	if n = min(n, len(g.page)); g.named < n {
		g.named = min(scrubNamesAhead, len(g.page))
		g.names = t.names(g.page[:g.named])
	}
	compared := make([]bool, n)
	var wg sync.WaitGroup
	for i, k := range g.page[:n] {
		wg.Go(func() { compared[i] = t.scrubChunk(t.key(k), e, g.names, g.counts) })
	}
	wg.Wait()
	var left []wire.ChunkKey
	for i, k := range g.page[:n] {
		if !compared[i] {
			left = append(left, k)
		}
	}
	g.drop(n - len(left))
	if g.failed = copy(g.page, left); g.failed > 0 {
		return errNotCompared
	}
	return nil
}

// stillVerified returns the replicas that took part in all earlier steps and in the current one.
// earlier is nil before the first step.
func stillVerified(earlier, current []ashlar.DiskID) []ashlar.DiskID {
	if earlier == nil {
		return slices.Clone(current)
	}
	return slices.DeleteFunc(earlier, func(d ashlar.DiskID) bool { return !slices.Contains(current, d) })
}

// drop removes the first n chunks from the page.
func (g *groupScrub) drop(n int) { g.page, g.named = g.page[n:], g.named-n }

// list fills the page with the next chunks that any in-sync replica has. A chunk that the primary
// lacks may be lost there, and must be restored (I-11).
func (g *groupScrub) list(e ashlar.Epoch, inSync []ashlar.DiskID) error {
	t := g.t
	var all []wire.ChunkKey
	var end *wire.ChunkKey // up to which all lists are complete; nil for the whole group
	for _, m := range inSync {
		keys, err := t.keysOn(m, e, g.listed)
		if err != nil {
			return fmt.Errorf("cannot list the chunks on disk %d: %w", m, err)
		}
		if n := len(keys); n == wire.ChunkListMax && (end == nil || keyLess(keys[n-1], *end)) {
			end = &keys[n-1]
		}
		all = append(all, keys...)
	}
	sortKeys(all)
	g.page, g.last = slices.Compact(all), end == nil
	if end != nil {
		g.page = g.page[:slices.Index(g.page, *end)+1]
	}
	for _, k := range g.page {
		g.listed = wire.ChunkKey{Layer: k.Layer, Index: k.Index + 1}
		if !t.d.store.Has(t.key(k)) {
			g.counts.total.Add(1) // a scrub begins by counting the primary's chunks
		}
	}
	return nil
}

// keysOn returns up to wire.ChunkListMax chunks of the replica on a disk, from a key on.
func (t *seat) keysOn(m ashlar.DiskID, e ashlar.Epoch, from wire.ChunkKey) ([]wire.ChunkKey, error) {
	if m == t.d.number() {
		return t.d.store.Keys(t.group, from, wire.ChunkListMax)
	}
	var rep wire.ChunkKeysReply
	err := t.call(t.job(m, e), m, e, &wire.ChunkKeys{Disk: m, Group: t.group, Epoch: e, From: from}, &rep)
	if errors.Is(err, ashlar.Unsupported) { // an older release cannot list them
		return nil, nil
	}
	return rep.Chunks, err
}

// leading returns the epoch and the in-sync disks, or no disks unless this is the serving primary.
func (t *seat) leading() (e ashlar.Epoch, inSync []ashlar.DiskID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sm.Phase() != replication.Serving || !t.vetted {
		return 0, nil
	}
	for _, m := range t.sm.Config().Members {
		if m.State == ashlar.InSync {
			inSync = append(inSync, m.Disk)
		}
	}
	return t.sm.Epoch(), inSync
}

// reportScrub has the masters record the progress of a scrub.
func (l *life) reportScrub(m *wire.ReportScrub) error {
	m.Session = l.session
	err := l.s.cfg.Leader.Call(l.ctx, m, nil)
	if err != nil && !errors.Is(err, ashlar.Unsupported) && !l.lost(err) {
		l.s.log.Warn("cannot record the progress of a scrub with the masters", "group", m.Group, "err", err)
	}
	return err
}

// logScrub adds an event about a scrub to the event log.
func (l *life) logScrub(by wire.Actor, what string) {
	l.logEvent(wire.Event{Kind: wire.EventScrub, Subject: l.s.cfg.Name, What: what, By: by})
}

// logEvent adds an event to the event log, in the background.
func (l *life) logEvent(e wire.Event) {
	m := &wire.ReportEvent{Nonce: uint64(l.session)<<32 + l.s.scrub.events.Add(1), Event: e}
	m.Event.Clip()
	l.spawn(func() { _ = l.s.cfg.Leader.Call(l.ctx, m, nil) }) // a leader of an older release has no log
}

// logDamage adds an event if a scrub has found damage.
func (l *life) logDamage(what string, found *tally) {
	if n := found.damaged.Load(); n > 0 {
		l.logScrub(wire.Actor{}, fmt.Sprintf("%s found %d damaged blocks and repaired %d", what, n, found.repaired.Load()))
	}
}

// scrubChunk verifies a chunk on all in-sync replicas and compares them. If it finds a fault, it
// blocks writes, looks again and repairs the chunk. It also updates the file name in the headers. It
// returns false if the chunk could not be compared in epoch e.
func (t *seat) scrubChunk(k chunkstore.Key, e ashlar.Epoch, names map[ashlar.Inode]*wire.Origin, b *scrubCounts) (done bool) {
	defer func() {
		if done = done && t.epoch() == e; done {
			b.chunks.Add(1)
		}
	}()
	ctx := t.job(t.d.number(), e)
	n, bad, err := t.d.store.Verify(k)
	b.bytes.Add(n)
	if err == nil && len(bad) == 0 {
		var differs []difference
		for _, m := range t.peers(e) {
			d, origin, header, derr := t.differences(ctx, k, m, e)
			if derr == nil && !header {
				t.nameOn(ctx, k, m, e, origin, names)
			}
			differs, err = append(differs, d...), errors.Join(err, derr)
			if header {
				differs = append(differs, difference{})
			}
		}
		t.nameHere(k, names)
		if err == nil && len(differs) == 0 {
			return true
		}
	}
	s := &replication.Span{Layer: k.Layer, Chunk: k.Index, End: ashlar.ChunkSizeMax}
	if err := t.lock(ctx, e, s); err != nil {
		return false
	}
	defer t.unlock(s)
	var found tally
	err = t.guarded(e, func() error { return t.repair(ctx, k, e, &found) })
	if err != nil && ctx.Err() == nil {
		t.logUnrepaired(k, err)
	}
	if ctx.Err() != nil || ashlar.KindOf(err).Retryable() {
		return false
	}
	b.damaged.Add(found.damaged.Load())
	b.repaired.Add(found.repaired.Load())
	return true
}
