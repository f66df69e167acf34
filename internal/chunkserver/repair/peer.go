package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (r *Repairer) request(p Peer, k chunkstore.Key, at chunkstore.Region) *wire.ReadBlocks {
	q := &wire.ReadBlocks{Disk: p.Disk, Group: k.Group, Epoch: r.Epoch, Chunk: name(k), Off: at.Off, Len: at.Len}
	if p.Replaced {
		q.Epoch = 0
	}
	return q
}

// ask sends a request to a replica, unless that has failed to answer before.
func (r *Repairer) ask(ctx context.Context, p Peer, req, reply wire.Message) error {
	if p.offline() || r.silent[p.Disk] != nil {
		return ashlar.Unreachable
	}
	err := r.Cluster.Ask(ctx, p, req, reply)
	switch req.(type) {
	case *wire.Fetch, *wire.FetchIntact:
		return err // fetch expects refusals, and read handles its errors
	}
	if err != nil && ashlar.KindOf(err) != ashlar.Unsupported {
		r.giveUp(p, err)
	}
	return err
}

func (r *Repairer) giveUp(p Peer, err error) {
	if r.silent == nil {
		r.silent = map[ashlar.DiskID]error{}
	}
	r.silent[p.Disk] = err
}

// read returns a replica's blocks, or nil if it does not answer. since is only for older releases.
func (r *Repairer) read(ctx context.Context, p Peer, k chunkstore.Key, at chunkstore.Region, since ashlar.Epoch) *wire.Blocks {
	q, out := r.request(p, k, at), new(wire.Blocks)
	err := r.ask(ctx, p, q, out)
	if err == nil && out.ChunkSize == 0 && chunkstore.LostIn(out) != nil { // its header is damaged
		own, _, _ := r.Store.Info(k)
		if upper, ok := r.above(k); ok && !r.Store.Has(k) { // a merge may have moved the chunk here
			own, _, _ = r.Store.Info(upper)
		}
		if own.ChunkSize != 0 {
			q.ChunkSize, out = own.ChunkSize, new(wire.Blocks)
			err = r.ask(ctx, p, q, out)
		}
	}
	if errors.Is(err, ashlar.Unsupported) {
		if r.ReportsTorn(p.Disk) {
			r.legacy = append(r.legacy, p.Disk)
		}
		out, err = r.fetch(ctx, p, q, since)
	}
	if err == nil {
		err = chunkstore.CheckBlocks(k, out.List)
	}
	if err != nil {
		r.giveUp(p, err)
		return nil
	}
	return out
}

// copyOn returns one of the blocks that a replica has sent.
func (r *Repairer) copyOn(p Peer, theirs *wire.Blocks, b wire.Block) Copy {
	return Copy{Block: b, Disk: p.Disk, InSync: p.inSync(), LastInSync: theirs.LastInSync, MissedNoSync: r.Cluster.MissedNoSync(p.Disk, theirs.LastInSync)}
}

// mustRead is read for a caller that cannot continue without the answer.
func (r *Repairer) mustRead(ctx context.Context, disk ashlar.DiskID, k chunkstore.Key, at chunkstore.Region, since ashlar.Epoch) (*wire.Blocks, error) {
	if theirs := r.read(ctx, r.peer(disk), k, at, since); theirs != nil {
		return theirs, nil
	}
	return nil, ashlar.E("compare chunks", ashlar.NotReady, fmt.Sprintf("disk %d", disk), r.silent[disk])
}

// AddReplaced asks each disk whether it keeps a replaced replica, and then adds it to the peers. A replica that was
// replaced during a full resynchronization has no last in-sync epoch, and counts if it has the chunk (I-16).
func (r *Repairer) AddReplaced(ctx context.Context, k chunkstore.Key, disks []wire.DiskAddr) error {
	for _, d := range disks {
		p := Peer{Member: ashlar.Member{Disk: d.Disk, Addr: d.Addr}, Replaced: true}
		theirs := r.readMerged(ctx, p, k, chunkstore.Region{Len: block}, 1, nil)
		if theirs == nil {
			return ashlar.E("look for a replaced replica", ashlar.NotReady, fmt.Sprintf("disk %d", d.Disk), r.silent[d.Disk])
		}
		if theirs.LastInSync != 0 || theirs.ChunkSize != 0 || chunkstore.LostIn(theirs) != nil {
			r.Peers = append(r.Peers, p)
		}
	}
	return nil
}

// fetch is read for a release before 0.12.0. That refuses a range with any damage, and reveals its
// last in-sync epoch and its suspect chunks only by refusing.
func (r *Repairer) fetch(ctx context.Context, p Peer, q *wire.ReadBlocks, since ashlar.Epoch) (*wire.Blocks, error) {
	f := wire.Fetch{Disk: q.Disk, Group: q.Group, Epoch: q.Epoch, Since: since, Layer: q.Chunk.Layer, Chunk: q.Chunk.Index, Off: q.Off, Len: q.Len}
	var rep wire.FetchReply
	var flags wire.BlockFlags
	err := r.ask(ctx, p, &wire.FetchIntact{Fetch: f}, &rep)
	if errors.Is(err, ashlar.Stale) || errors.Is(err, ashlar.Unsupported) {
		if !p.inSync() {
			flags = wire.BlockSuspect
		}
		if err = r.ask(ctx, p, &f, &rep); errors.Is(err, ashlar.Stale) {
			f.Since = 0
			err = r.ask(ctx, p, &f, &rep)
		}
	}
	if errors.Is(err, ashlar.Corrupt) {
		return r.fetchEach(ctx, p, *q, since)
	} else if err != nil {
		return nil, err
	}
	out, err := chunkstore.Unpack(&wire.Copy{ChunkSize: rep.ChunkSize, Origin: rep.Origin, Off: q.Off, End: rep.End, States: rep.States, Sums: rep.Sums, Data: rep.Data})
	if err != nil {
		return nil, err
	}
	for i := range out.List {
		out.List[i].Flags = flags | wire.BlockInFlight
	}
	out.LastInSync = f.Since
	return out, nil
}

// fetchEach fetches a range with damage one block at a time.
func (r *Repairer) fetchEach(ctx context.Context, p Peer, q wire.ReadBlocks, since ashlar.Epoch) (*wire.Blocks, error) {
	out := &wire.Blocks{Off: q.Off, List: slices.Repeat([]wire.Block{{State: chunkstore.Lost}}, int(q.Len/block))}
	for i := 0; i < len(out.List) && len(out.List) > 1; i++ {
		q.Off, q.Len = out.Off+uint32(i)*block, block
		one, err := r.fetch(ctx, p, &q, since)
		if err != nil {
			return nil, err
		}
		if one.ChunkSize != 0 && len(one.List) == 1 {
			out.ChunkSize, out.Origin, out.LastInSync, out.End, out.List[i] = one.ChunkSize, one.Origin, one.LastInSync, max(out.End, one.End), one.List[0]
		}
	}
	return out, nil
}

// Send stores blocks on another replica by call. It uses a Copy if that carries them, or if the
// replica runs a release before 0.12.0.
func Send(m *wire.StoreBlocks, call func(wire.Message) error) error {
	in := &m.Blocks
	if chunkstore.LostIn(in) != nil {
		if err := call(m); !errors.Is(err, ashlar.Unsupported) {
			return err
		}
	}
	c := &wire.Copy{
		Disk: m.Disk, Group: m.Group, Epoch: m.Epoch, Pass: m.Pass, Layer: m.Chunk.Layer, Chunk: m.Chunk.Index, Done: m.Done,
		ChunkSize: in.ChunkSize, Origin: in.Origin, Off: in.Off, End: in.End,
	}
	for _, b := range in.List {
		if c.States = append(c.States, b.State); b.State == chunkstore.Data {
			c.Sums, c.Data = append(c.Sums, b.Sum), append(c.Data, b.Data...)
		}
	}
	return call(c)
}

// ReportsTorn is false once a read has shown that a replica runs a release before 0.12.0.
// Such a replica reports a torn block like any other damage, and does not send its bytes.
func (r *Repairer) ReportsTorn(disk ashlar.DiskID) bool { return !slices.Contains(r.legacy, disk) }
