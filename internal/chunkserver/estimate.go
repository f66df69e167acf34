package chunkserver

import (
	"bytes"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// estimates tells what resyncs have to copy before they have done so. One
// that has begun is measured: what changed since its member was in-sync. One
// that waits is taken for its share of the group by what the measured ones
// came to, and for all of the group while none has been measured.
//
// When all was sent a member has to sync it, and the masters to hear of it. That takes
// time in which nothing is copied, on a busy disk as much as the copying of a small
// group, and is foretold by what it took before.
//
// mu is a leaf.
type estimates struct {
	mu     sync.Mutex
	whole  uint64        // bytes in the groups that were measured
	needed uint64        // of these, what had to be copied
	ends   int           // how many resyncs came to their end
	ending time.Duration // what that took after the last byte, all together
	by     map[replicaKey]*estimate
}

// estimate is that of one member.
type estimate struct {
	group uint64 // bytes of the group
	known bool   // left was measured
	done  uint64
	left  uint64
	all   clock.Time // when everything was sent, 0 while it was not
}

// waits notes a resync in line, of a group of so many bytes.
func (e *estimates) waits(k replicaKey, group uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.by == nil {
		e.by = map[replicaKey]*estimate{}
	}
	if len(e.by) == 0 { // a new wave says nothing of the last one
		e.whole, e.needed, e.ends, e.ending = 0, 0, 0, 0
	}
	if e.by[k] == nil {
		e.by[k] = &estimate{group: group}
	}
}

// measured notes what a resync that begins has to copy.
func (e *estimates) measured(k replicaKey, need uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.by[k]
	if x == nil {
		return
	}
	if !x.known {
		e.whole, e.needed = e.whole+max(x.group, need), e.needed+need
	}
	x.known, x.left, x.all = true, need, 0
}

// sentAll notes that a member has got everything.
func (e *estimates) sentAll(k replicaKey, now clock.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.by[k]; x != nil {
		x.left, x.all = 0, now
	}
}

// synced notes that it is in-sync.
func (e *estimates) synced(k replicaKey, now clock.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.by[k]; x != nil && x.all != 0 {
		e.ends++
		e.ending += now.Sub(x.all)
	}
}

// end is how long it will take from the last byte on until all members are in-sync. One
// that takes longer than others did is expected to go on for half of that.
func (e *estimates) end(now clock.Time) (last time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	mean := e.ending / time.Duration(max(e.ends, 1))
	for _, x := range e.by {
		left := mean
		if x.all != 0 {
			took := now.Sub(x.all)
			left = max(mean-took, (took-mean)/2, mean/8)
		}
		last = max(last, left)
	}
	return last
}

// copied notes data sent.
func (e *estimates) copied(k replicaKey, n uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.by[k]; x != nil {
		x.done += n
		x.left -= min(n, x.left)
	}
}

// over forgets a resync.
func (e *estimates) over(k replicaKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.by, k)
}

// list returns the progress of all, for the masters.
func (e *estimates) list() []wire.SyncProgress {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := make([]wire.SyncProgress, 0, len(e.by))
	for k, x := range e.by {
		left := x.left
		if !x.known {
			left = x.group
			if e.whole > 0 {
				left = uint64(float64(x.group) * float64(e.needed) / float64(e.whole))
			}
		}
		out = append(out, wire.SyncProgress{Group: k.group, Disk: k.disk, Bytes: x.done, Left: left})
	}
	return out
}

// samplesMax is the number of chunks that are opened to estimate a resync.
const samplesMax = 32

// estimate notes how much data the member lacks of total chunks, by a sample of keys.
func (c *resync) estimate(keys []wire.ChunkKey, total uint64, need *needs) {
	var sum uint64
	n := min(len(keys), samplesMax)
	for i := range n {
		sum += c.lackingBytes(keys[(2*i+1)*len(keys)/(2*n)], need)
	}
	totals, _ := c.t.d.store.Totals(c.t.group)
	c.t.l.estimates.measured(replicaKey{c.member, c.t.group}, min(sum*total/uint64(max(n, 1)), totals.LocalBytes))
}

// lackingBytes returns how much data of a chunk is to be sent, 0 if the chunk cannot be read.
func (c *resync) lackingBytes(ck wire.ChunkKey, need *needs) (n uint64) {
	k, lack := c.t.key(ck), need.of(ck)
	if c.unchanged(k, &lack) {
		return 0
	}
	regions, err := c.copier.regions(k, &lack)
	if err != nil {
		return 0
	}
	states, _, _ := c.t.d.store.Sums(k)
	for _, r := range chunkstore.Clip(regions, 0, uint32(len(states))*ashlar.BlockSize) {
		n += uint64(bytes.Count(states[r.Off/ashlar.BlockSize:(r.Off+r.Len)/ashlar.BlockSize], []byte{chunkstore.Data}))
	}
	return n * ashlar.BlockSize
}
