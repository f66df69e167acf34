package chunkserver

import (
	"context"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file compares the replicas of one chunk and makes them equal.

// tally counts the blocks that were damaged or differed between replicas, and those that were repaired.
type tally struct{ damaged, repaired atomic.Uint64 }

// refill makes a chunk whole on all members, in the background: one of them had more
// damage than what was asked for, perhaps no file any more. Until then that is no copy.
func (t *seat) refill(k chunkstore.Key, e ashlar.Epoch) {
	t.mu.Lock()
	soon := t.refilling[k]
	if !soon {
		if t.refilling == nil {
			t.refilling = map[chunkstore.Key]bool{}
		}
		t.refilling[k] = true
	}
	t.mu.Unlock()
	if soon {
		return
	}
	t.l.spawn(func() { t.repairLocked(k, e) })
}

// repairLocked repairs a chunk on all members, with writes kept out.
func (t *seat) repairLocked(k chunkstore.Key, e ashlar.Epoch) {
	ctx := t.job(t.d.number(), e)
	s := &replication.Span{Layer: k.Layer, Chunk: k.Index, End: ashlar.ChunkSizeMax}
	err := t.lock(ctx, e, s)
	t.mu.Lock()
	delete(t.refilling, k)
	t.mu.Unlock()
	if err != nil {
		return // a scrub finds it, under the next primary
	}
	defer t.unlock(s)
	err = t.guarded(e, func() error { return t.repair(ctx, k, e, &tally{}) })
	if err != nil && ctx.Err() == nil {
		t.logUnrepaired(k, err)
	}
}

// logUnrepaired logs that the repair of a chunk failed, with the name of its file if that is known.
func (t *seat) logUnrepaired(k chunkstore.Key, cause error) {
	info, _, _ := t.d.store.Info(k) // without a readable header, the name stays empty
	t.l.s.log.Error("cannot repair a damaged chunk", "file", info.Hint, "inode", info.Owner, "chunk", k.String(), "err", cause)
}

// repair mends a chunk here from a member and then every member from here, and counts
// what was wrong. The caller keeps writes out.
func (t *seat) repair(ctx context.Context, k chunkstore.Key, e ashlar.Epoch, b *tally) error {
	_, bad, err := t.d.store.Verify(k)
	if chunkstore.HeaderDamaged(err) {
		b.damaged.Add(1)
		if err := t.mendHeader(ctx, k, e); err != nil {
			return err
		}
		b.repaired.Add(1)
		_, bad, err = t.d.store.Verify(k)
	}
	if err != nil {
		return err
	}
	b.damaged.Add(size(bad) / ashlar.BlockSize)
	var left []chunkstore.Region // that nobody has: the others are mended all the same
	for _, r := range bad {
		l, err := t.mendEach(ctx, k, r, e)
		if err != nil {
			return err
		}
		b.repaired.Add((uint64(r.Len) - size(l)) / ashlar.BlockSize)
		left = append(left, l...)
	}
	if len(bad) > 0 { // the disk is to know that nothing is wrong any more
		if _, _, err := t.d.store.Verify(k); err != nil {
			return err
		}
	}
	blank, err := t.d.store.Unrecorded(k)
	if err != nil {
		return err
	}
	// A chunk that only some replicas list is no sign of a bad disk. An interrupted deletion leaves that.
	listed := t.d.store.Has(k)
	for _, m := range t.peers(e) {
		before := b.repaired.Load()
		if err := t.fillHoles(ctx, k, m, e, blank, b); err != nil {
			return err
		}
		if listed {
			t.d.differed.Add(b.repaired.Load() - before)
		}
	}
	for _, m := range t.peers(e) {
		differs, _, header, err := t.differences(ctx, k, m, e)
		if header { // any copy writes it anew
			b.damaged.Add(1)
			if err := t.push(k, m, chunkstore.Region{Len: ashlar.BlockSize}, e); err != nil {
				return err
			}
			b.repaired.Add(1)
			t.l.s.log.Warn("repaired a damaged chunk header from another replica", "chunk", k.String(), "disk", m)
			differs, _, _, err = t.differences(ctx, k, m, e)
		}
		if err != nil {
			return err
		}
		for _, r := range apart(differs, left) {
			n := uint64(r.Len / ashlar.BlockSize)
			b.damaged.Add(n)
			t.l.s.log.Warn("blocks differ between replicas; overwriting them with the primary's data", "chunk", k.String(), "off", r.Off, "bytes", r.Len, "disk", m)
			if err := t.push(k, m, r.Region, e); err != nil {
				return err
			}
			b.repaired.Add(n)
			if !r.lost && !r.interrupted { // the member's disk counts lost blocks
				t.d.differed.Add(n)
			}
		}
		if len(differs) > 0 {
			if err := t.finishRepair(ctx, k, m, e); err != nil {
				return err
			}
		}
	}
	if len(left) > 0 {
		return ashlar.E("mend", ashlar.Corrupt, k.String(), errNoCopy)
	}
	return nil
}

// finishRepair has a member sync its repaired chunk (see mendFrom) and verify it, so that its disk
// counts the damage as repaired.
func (t *seat) finishRepair(ctx context.Context, k chunkstore.Key, m ashlar.DiskID, e ashlar.Epoch) error {
	sync := &wire.ReplicaSync{Disk: m, Address: wire.Address{Group: t.group, Epoch: e, Layer: k.Layer}}
	if err := t.call(ctx, m, e, sync, nil); err != nil {
		return err
	}
	_, _, _, err := t.differences(ctx, k, m, e)
	return err
}

// apart returns differences without the blocks that are damaged here.
func apart(differs []difference, bad []chunkstore.Region) (out []difference) {
	if len(bad) == 0 {
		return differs
	}
	for _, d := range differs {
		for off := d.Off; off < d.Off+d.Len; off += ashlar.BlockSize {
			switch n := len(out); {
			case overlap(bad, off, ashlar.BlockSize) > 0:
			case n > 0 && out[n-1].Off+out[n-1].Len == off && out[n-1].lost == d.lost && out[n-1].interrupted == d.interrupted:
				out[n-1].Len += ashlar.BlockSize
			default:
				out = append(out, difference{chunkstore.Region{Off: off, Len: ashlar.BlockSize}, d.lost, d.interrupted})
			}
		}
	}
	return out
}

// push overwrites a range of a chunk on a member with what is here.
func (t *seat) push(k chunkstore.Key, m ashlar.DiskID, r chunkstore.Region, e ashlar.Epoch) error {
	for off := r.Off; off < r.Off+r.Len; off += ashlar.IOMax {
		c, err := t.export(k.Layer, k.Index, off, min(r.Off+r.Len-off, ashlar.IOMax), e)
		if err != nil {
			return err
		}
		c.Disk = m
		if c.ChunkSize == 0 {
			c.ChunkSize, c.Replace = ashlar.ChunkSizeMin, true
		}
		if err := t.surely(m, e, c); err != nil {
			return err
		}
	}
	return nil
}

// difference is a range of a chunk that is not the same on two members. The
// other knows of lost ones itself that they are damaged there.
type difference struct {
	chunkstore.Region
	lost bool
	// interrupted says that an interrupted deletion or merge explains the difference, so it is no sign of a bad disk.
	interrupted bool
}

// shows tells whether a block of a chunk, which is absent here, shows from below what a member
// has in it: that has merged it already, and nothing below any more perhaps.
func (t *seat) shows(k chunkstore.Key, b int, state byte, sum uint32) bool {
	buf := rpc.GetBuffer(ashlar.BlockSize)
	defer rpc.PutBuffer(buf)
	sums, zero, err := t.d.store.Read(k, uint32(b)*ashlar.BlockSize, ashlar.BlockSize, buf)
	if err != nil || zero {
		return err == nil && state == chunkstore.Zero
	}
	return state == chunkstore.Data && sums[0] == sum
}

// differences returns where a member's stored checksums are not ours, and what
// its chunk notes of its file, or that its header of the chunk is damaged.
// Absent and zero blocks are the same to a reader of one layer, but not to a
// stack, so states count too.
func (t *seat) differences(ctx context.Context, k chunkstore.Key, m ashlar.DiskID, e ashlar.Epoch) (out []difference, origin *wire.Origin, header bool, err error) {
	states, sums, err := t.d.store.Sums(k)
	if err != nil {
		return nil, nil, false, err
	}
	var rep wire.ChunkSumsReply
	req := &wire.ChunkSums{Disk: m, Group: t.group, Epoch: e, Layer: k.Layer, Chunk: k.Index}
	if err := t.call(ctx, m, e, req, &rep); err != nil || rep.Header {
		return nil, nil, rep.Header, err
	}
	at := func(states []byte, sums []uint32, i int) (byte, uint32) {
		if i < len(states) && i < len(sums) && states[i] == chunkstore.Data {
			return states[i], sums[i]
		}
		if i < len(states) {
			return states[i], 0
		}
		return chunkstore.Absent, 0
	}
	under, _ := t.d.store.Stacked(t.group, k.Layer)
	for i := range max(len(states), len(rep.States)) {
		s1, c1 := at(states, sums, i)
		s2, c2 := at(rep.States, rep.Sums, i)
		if s1 == s2 && c1 == c2 || s1 == chunkstore.Absent && under.Parent != 0 && t.shows(k, i, s2, c2) {
			continue
		}
		off, lost := uint32(i)*ashlar.BlockSize, s2 == chunkstore.Lost
		interrupted := len(rep.States) == 0 || s2 == chunkstore.Absent && under.Parent != 0
		if n := len(out); n > 0 && out[n-1].Off+out[n-1].Len == off && out[n-1].lost == lost && out[n-1].interrupted == interrupted {
			out[n-1].Len += ashlar.BlockSize
		} else {
			out = append(out, difference{chunkstore.Region{Off: off, Len: ashlar.BlockSize}, lost, interrupted})
		}
	}
	return out, &rep.Origin, false, nil
}
