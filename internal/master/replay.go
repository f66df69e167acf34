package master

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

// replay brings older metadata up to date, in a store that no master uses.
type replay struct {
	c        *Config
	store    *kv.Store
	progress func(step string, done, total uint64)

	entries uint64 // that came from the archive
	time    int64  // at which the metadata was current; 0 if only its last change tells
	newest  uint64 // the last archived entry, even if it follows a gap
	term    uint64 // of the last replayed entry
}

// applyEntries applies log entries to a store that no master uses.
func (c *Config) applyEntries(ctx context.Context, store *kv.Store, entries []consensus.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	return (&machine{store: store, log: c.Logger, ctx: ctx, moved: make(chan struct{})}).Apply(entries)
}

func addrsOf(nodes []*reachedNode) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.addr)
	}
	return addrs
}

// archive applies the entries that some nodes have archived, up to the first gap. It reports whether there were any.
func (p *replay) archive(ctx context.Context, from *backupfile.LogReader) (advanced bool, err error) {
	cluster, err := meta.LoadCluster(newStagedTx(ctx, p.store))
	if err != nil || cluster == nil {
		return false, err
	}
	var reached uint64
	reached, p.newest = from.Extent(cluster.History, p.store.Applied())
	for ; p.store.Applied() < reached; advanced = true {
		p.progress("replaying the log archive", p.entries, p.entries+reached-p.store.Applied())
		b, err := from.Read(ctx, cluster.History, p.store.Applied()+1)
		if b == nil {
			return advanced, err
		}
		entries := make([]consensus.Entry, len(b.Entries))
		for i, e := range b.Entries {
			if entries[i], p.term = (consensus.Entry{Index: b.First + uint64(i), Term: e.Term}), e.Term; len(e.Data) > 0 {
				entries[i].Data = e.Data
			}
		}
		if err := p.c.applyEntries(ctx, p.store, entries); err != nil {
			return false, err
		}
		p.entries, p.time = p.entries+uint64(len(entries)), cmp.Or(b.Time, p.time)
	}
	return advanced, nil
}

// uncommitted applies the end of a surviving master's log, which the lost masters may have committed. The
// entries must continue the store, by Raft's log matching property.
func (p *replay) uncommitted(ctx context.Context, entries []consensus.Entry) error {
	at, term := p.store.Applied(), cmp.Or(p.term, lastTerm(newStagedTx(ctx, p.store)))
	i := slices.IndexFunc(entries, func(e consensus.Entry) bool { return e.Index == at+1 })
	if i < 0 || i > 0 && entries[i-1].Term != term {
		return nil
	}
	return p.c.applyEntries(ctx, p.store, entries[i:])
}

// lastTerm returns the newest term that has a record.
func lastTerm(tx meta.Tx) (term uint64) {
	lo, hi := key.Range(0, key.KindTerm)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		term = key.Tail64(k, 0)
		return true
	})
	return term
}

// catchUp finds the chunkservers, and replays the log. Replayed entries can name further chunkservers.
func (r *reconciliation) catchUp(ctx context.Context) error {
	p := &replay{c: r.c, store: r.tx.target, progress: r.progress, time: r.asOf}
	for known, advanced := []string(nil), true; advanced && !slices.Equal(known, r.c.nodeAddrs(r.tx)); {
		known = r.c.nodeAddrs(r.tx)
		r.progress("asking the chunkservers", 0, 0)
		err := r.askNodes(ctx)
		if err != nil {
			return err
		}
		r.archive = backupfile.FindLogs(ctx, r.c.RPC.Call, addrsOf(r.nodes))
		if advanced, err = p.archive(ctx, r.archive); err != nil {
			return err
		}
	}
	err := p.uncommitted(ctx, r.uncommitted)
	r.oldIndex, r.asOf, r.archiveEnd, r.report.Replayed = p.store.Applied(), p.time, p.newest, p.entries
	return err
}

// inexactCause returns why the metadata may not describe the layers on the disks, or "" if it does.
func (r *reconciliation) inexactCause() string {
	switch {
	case r.archiveEnd > r.oldIndex:
		return fmt.Sprintf("entry %d of the log archive is missing or damaged", r.oldIndex+1)
	case r.behind && r.archiveEnd == 0:
		return "no disk has a log archive for this metadata"
	}
	for _, n := range r.nodes {
		for _, d := range n.Disks {
			required, ok := r.archive.Required(d.UUID)
			if !ok {
				required = d.Position
			}
			if required.After(wire.Position{Term: r.oldTerm, Index: r.oldIndex}) {
				return fmt.Sprintf("disk %s:%s has recorded a snapshot, truncation or deletion that the log archive lacks", n.Name, d.Path)
			}
		}
	}
	return ""
}
