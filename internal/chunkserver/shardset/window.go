package shardset

import (
	"cmp"
	"context"
	"iter"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const pageSize = stripe.PageSize

// buffers holds temporary pages of shards and streams.
var buffers = bufpool.New(16<<20, 0)

// pageSet is a bit mask of up to 64 consecutive pages.
type pageSet uint64

var _ = [1]struct{}{}[stripe.UnitSize/pageSize-64] // a window fits a pageSet

func pageRange(first, n int) pageSet { return (1<<n - 1) << first }

// runs returns the first page and the length of each run of consecutive pages.
func (s pageSet) runs() iter.Seq2[int, int] {
	return func(yield func(first, n int) bool) {
		for rest := s; rest != 0; {
			first := bits.TrailingZeros64(uint64(rest))
			n := bits.TrailingZeros64(^uint64(rest >> first))
			if !yield(first, n) {
				return
			}
			rest &^= pageRange(first, n)
		}
	}
}

// afterRead removes n pages from a set of failed pages, except the bad ones. These count from first.
func (s pageSet) afterRead(first, n int, bad []uint32) pageSet {
	s &^= pageRange(first, n)
	for _, page := range bad {
		s |= 1 << (first + int(page))
	}
	return s
}

// byPosition has a set of pages for each shard.
type byPosition [wire.ShardsMax]pageSet

// atLeast returns the pages that are in k or more of the sets.
func (b *byPosition) atLeast(k int) pageSet {
	in := [wire.ShardsMax + 1]pageSet{0: ^pageSet(0)}
	for _, s := range b {
		for n := k; n > 0; n-- {
			in[n] |= in[n-1] & s
		}
	}
	return in[k]
}

// cost ranks the positions of a stripe for reading.
type cost uint8

const (
	costLocal cost = iota
	costRemote
	costLastResort // the read will probably fail or be slow
)

// source reads the shards of one stripe.
type source interface {
	cost(position int) cost
	// read fills buf with up to 64 pages, and returns those that it could not read. If err is nil, these
	// pages are lost on all holders of the position. read returns soon after ctx ends.
	read(ctx context.Context, position, off int, buf []byte) (failed pageSet, err error)
}

// fetcher reads ranges of shards, and decodes the pages that it cannot read.
type fetcher struct {
	code   wire.Code
	source source
	clock  clock.Clock
	hedge  time.Duration // how long to wait for a shard before trying others
}

// fetch fills buf with the concatenated extents. It returns the indexes of the lost pages in buf.
// It fails if any other page is unavailable.
func (f *fetcher) fetch(ctx context.Context, extents iter.Seq[stripe.Extent], buf []byte) (lost []int, err error) {
	var windows []*window
	at := 0
	for e := range extents {
		off := e.Off / stripe.UnitSize * stripe.UnitSize
		i := slices.IndexFunc(windows, func(w *window) bool { return w.off == off })
		if i < 0 {
			i, windows = len(windows), append(windows, &window{fetcher: f, off: off, buf: buf})
		}
		first := (e.Off - off) / pageSize
		windows[i].want[e.Position] = pageRange(first, e.Len/pageSize)
		windows[i].shift[e.Position] = at/pageSize - first
		at += e.Len
	}
	var others sync.WaitGroup
	for i, w := range slices.Backward(windows) {
		if i > 0 {
			others.Go(func() { w.run(ctx) })
		} else {
			w.run(ctx)
		}
	}
	others.Wait()
	for _, w := range windows {
		lost, err = append(lost, w.lost...), cmp.Or(err, w.err)
	}
	return lost, err
}

// window fetches pages from the same stripe.UnitSize bytes of all shards. A page needs either its own
// shard, or the same page of any k shards.
type window struct {
	*fetcher
	off   int // in each shard
	buf   []byte
	want  byPosition
	shift [wire.ShardsMax]int // from a wanted page to its page in buf

	asked, good byPosition
	substituted byPosition // wanted, but decoded with a local parity shard if possible
	timely      byPosition // requested, and not yet late
	unknown     byPosition // unavailable, but perhaps not lost
	cause       error      // of the first unknown page
	pending     int
	results     chan result
	scratch     [wire.ShardsMax][]byte // for the pages that only serve for decoding

	lost []int // pages of buf
	err  error
}

// result is the outcome of one read.
type result struct {
	position      int
	pages, failed pageSet
	err           error
}

func (w *window) run(ctx context.Context) {
	w.gather(ctx)
	w.err = cmp.Or(w.decode(), w.findLost())
	for _, b := range w.scratch {
		buffers.Put(b)
	}
}

// gather reads until every page is resolved, or no shard is left to try. No read is in progress afterwards.
func (w *window) gather(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	w.results = make(chan result, wire.ShardsMax)
	w.useLocalParity(ctx)
	late, stop := make(chan struct{}, 1), func() bool { return false }
	for armed := false; w.unresolved(&w.good) != 0; {
		if w.request(ctx); w.pending == 0 {
			break
		}
		if !armed && w.timely != (byPosition{}) {
			armed, stop = true, w.clock.AfterFunc(w.hedge, func() { signal(late) })
		}
		select {
		case r := <-w.results:
			w.receive(r)
		case <-late:
			armed, w.timely = false, byPosition{}
		}
	}
	stop()
	cancel()
	for w.pending > 0 {
		w.receive(<-w.results)
	}
}

// useLocalParity reads local parity shards in place of remote data shards, for the pages that are wanted from
// all data shards. Decoding costs less than a transfer.
func (w *window) useLocalParity(ctx context.Context) {
	k, pages := int(w.code.Data), ^pageSet(0)
	for _, want := range w.want[:k] {
		pages &= want
	}
	for data, parity := 0, k; pages != 0 && data < k && parity < w.code.Shards(); {
		switch {
		case w.source.cost(parity) != costLocal:
			parity++
		case w.source.cost(data) != costRemote:
			data++
		default:
			w.substituted[data] = pages
			w.start(ctx, parity, pages)
			data, parity = data+1, parity+1
		}
	}
}

// unresolved returns the pages for which the available shards do not suffice.
func (w *window) unresolved(available *byPosition) (pages pageSet) {
	for p, want := range w.want {
		pages |= want &^ available[p]
	}
	if pages == 0 {
		return 0
	}
	return pages &^ available.atLeast(int(w.code.Data))
}

// request starts the cheapest reads that resolve all pages, if the timely reads succeed.
func (w *window) request(ctx context.Context) {
	expected := w.good
	for p := range w.code.Shards() {
		if pages := w.want[p] &^ w.asked[p] &^ w.substituted[p]; pages != 0 && w.source.cost(p) != costLastResort {
			w.start(ctx, p, pages)
		}
		expected[p] |= w.timely[p]
	}
	if w.unresolved(&expected) == 0 {
		return
	}
	var costs [wire.ShardsMax]cost
	order := make([]int, w.code.Shards())
	for p := range order {
		order[p], costs[p] = p, w.source.cost(p)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(costs[a], costs[b]) })
	for _, p := range order {
		pages := w.unresolved(&expected) &^ w.asked[p]
		w.start(ctx, p, pages&w.want[p])
		w.start(ctx, p, pages&^w.want[p])
		expected[p] |= pages
	}
}

// start reads pages of a shard. Either all or none of them are wanted.
func (w *window) start(ctx context.Context, position int, pages pageSet) {
	w.asked[position] |= pages
	w.timely[position] |= pages
	for first, n := range pages.runs() {
		buf := w.memory(position, first, n)
		w.pending++
		go func() {
			failed, err := w.source.read(ctx, position, w.off+first*pageSize, buf)
			w.results <- result{position, pageRange(first, n), failed << first, err}
		}()
	}
}

// memory returns the place of a run of pages. Either all or none of them are wanted.
func (w *window) memory(position, first, n int) []byte {
	if w.want[position]&(1<<first) != 0 {
		return w.buf[(first+w.shift[position])*pageSize:][: n*pageSize : n*pageSize]
	}
	var all pageSet
	for _, want := range w.want {
		all |= want
	}
	lowest := bits.TrailingZeros64(uint64(all))
	if w.scratch[position] == nil {
		w.scratch[position] = buffers.Get((bits.Len64(uint64(all)) - lowest) * pageSize)
	}
	return w.scratch[position][(first-lowest)*pageSize:][: n*pageSize : n*pageSize]
}

func (w *window) receive(r result) {
	w.pending--
	w.timely[r.position] &^= r.pages
	w.good[r.position] |= r.pages &^ r.failed
	if r.err != nil {
		w.unknown[r.position] |= r.failed
		w.cause = cmp.Or(w.cause, r.err)
	}
}

// decode calculates the wanted pages that were not read, in runs for which the same shards are good and wanted.
func (w *window) decode() error {
	var todo, edges pageSet
	for p, want := range w.want {
		todo |= want &^ w.good[p]
		edges |= want ^ want<<1 | (w.good[p] ^ w.good[p]<<1)
	}
	if todo == 0 {
		return nil
	}
	shards := make([][]byte, w.code.Shards())
	for todo &= w.good.atLeast(int(w.code.Data)); todo != 0; {
		first := bits.TrailingZeros64(uint64(todo))
		n := min(bits.TrailingZeros64(uint64(edges>>first>>1))+1, 64-first)
		var have, want uint16
		for p := range shards {
			switch {
			case w.good[p]&(1<<first) != 0:
				have |= 1 << p
			case w.want[p]&(1<<first) != 0:
				want |= 1 << p
			default:
				continue
			}
			shards[p] = w.memory(p, first, n)
		}
		if err := stripe.Reconstruct(w.code, shards, have, want); err != nil {
			return err
		}
		todo &^= pageRange(first, n)
	}
	return nil
}

// findLost lists the unresolved pages. It fails if a holder that did not answer could resolve one of them.
func (w *window) findLost() error {
	unresolved := w.unresolved(&w.good)
	if unresolved == 0 {
		return nil
	}
	possible := w.good
	for p, unknown := range w.unknown {
		possible[p] |= unknown
	}
	decodable := possible.atLeast(int(w.code.Data))
	for p, want := range w.want {
		pages := want & unresolved &^ w.good[p]
		if pages&(decodable|w.unknown[p]) != 0 {
			return w.cause
		}
		for first, n := range pages.runs() {
			for page := range n {
				w.lost = append(w.lost, first+page+w.shift[p])
			}
		}
	}
	return nil
}
