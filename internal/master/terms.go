package master

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// termRecord identifies one term of this history. The records are never
// removed: a disk may return with a position of any age.
type termRecord struct {
	Start uint64 // index of the entry that began the term
	Nonce uint64
}

func (r *termRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Start)
	wire.U64(c, &r.Nonce)
}

// skips lists the counters that each term advances, by least plus a random
// amount below spread. The 52 bits of inode and layer numbers last for 30 million
// terms. The 44 bits that an NFS client id has for a session last longer.
var skips = []struct {
	partition     ashlar.Partition
	counter       uint8
	least, spread uint64
}{
	{key.VolumePartition, key.CounterID, 1 << 24, 1 << 28},
	{0, key.CounterSession, 1 << 16, 1 << 18},
	{0, key.CounterFence, 1 << 16, 1 << 18},
}

// beginTerm writes the record of this term, unless it exists. It also skips the
// identifiers that a lost part of the log may have issued unnoticed.
func (l *leaderCore) beginTerm(tx meta.Tx) error {
	if _, ok := tx.Get(key.Term(l.term)); ok {
		return nil
	}
	key.Store(tx, key.Term(l.term), &l.record)
	if _, ok := tx.Get(key.Cluster()); !ok {
		return nil // a new cluster
	}
	for _, s := range skips {
		if _, err := key.NextN(tx, s.partition, s.counter, s.least+rand.Uint64N(s.spread)); err != nil {
			return err
		}
	}
	return nil
}

// contradicts tells whether the term records rule out that a position belongs
// to this history. known tells whether the position's term has a record.
func contradicts(tx meta.Tx, p wire.Position) (ruledOut, known bool, err error) {
	var own, next termRecord
	if known, err = key.Load(tx, key.Term(p.Term), &own); err != nil {
		return false, false, err
	}
	_, end := key.Range(0, key.KindTerm)
	var nextKey []byte
	tx.Scan(key.Term(p.Term+1), end, func(k, _ []byte) bool {
		nextKey = append(nextKey, k...)
		return false
	})
	if nextKey == nil {
		return known && own.Nonce != p.Nonce, known, nil
	}
	if _, err := key.Load(tx, nextKey, &next); err != nil {
		return false, false, err
	}
	return !known || own.Nonce != p.Nonce || p.Index >= next.Start, known, nil
}

// isForeign reports whether a disk has recorded a position that a log with the given last index lacks.
func isForeign(tx meta.Tx, p wire.Position, last uint64) (bool, error) {
	if p.Term == 0 {
		return false, nil
	}
	ruledOut, known, err := contradicts(tx, p)
	return ruledOut || !known || p.Index > last, err
}

// behindError says that a disk has seen a committed entry that this master lacks.
type behindError struct {
	node string
	disk wire.DiskPosition
}

func (e *behindError) Error() string {
	return fmt.Sprintf("the metadata is older than the data, as if it was restored from a backup: "+
		"disk %s of node %s has recorded Raft log entry %d of term %d, which this master does not have",
		e.disk.Path, e.node, e.disk.Position.Index, e.disk.Position.Term)
}

// knowsDisk tells whether a disk is registered. The position on any other disk
// may be from an earlier cluster with the same configuration.
func knowsDisk(tx meta.Tx, d *wire.DiskPosition) bool {
	_, ok := tx.Get(key.DiskUUID(d.UUID))
	return ok
}

// exchangePositions serves wire.ExchangePositions.
func (l *leaderCore) exchangePositions(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	ready, err := leader.Query(l, func(tx meta.Tx) (bool, error) {
		_, inUse := tx.Get(key.Positions())
		_, begun := tx.Get(key.Term(l.term))
		return inUse && begun, nil
	})
	if err != nil {
		return nil, err
	}
	if !ready { // the term's first proposal may have been dropped
		err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
			key.StoreNumber(tx, key.Positions(), uint64(1))
			return "disks record positions", l.beginTerm(tx)
		})
		if err != nil {
			return nil, err
		}
	}
	q, now := r.Msg.(*wire.ExchangePositions), l.features.archive.Positions()
	var behind *behindError
	var missed error // of a disk that missed a restore
	registered := false
	err = l.Read(func(tx meta.Tx) error {
		for _, d := range q.Disks {
			foreign, err := isForeign(tx, d.Position, now.Current.Index)
			if err != nil {
				return err
			}
			if !foreign || registered {
				continue
			}
			before, absent, err := beforeRestore(tx, d.UUID, d.Position)
			if err != nil {
				return err
			}
			if absent {
				missed = ashlar.E("check disks", ashlar.Fenced, d.Path, errors.New(
					"the disk was missing when the metadata was restored, and may have newer data than the cluster; see "+status.MissedRestorePage))
			}
			if before {
				continue
			}
			if registered = knowsDisk(tx, &d); registered || d.Used {
				behind = &behindError{q.Node, d}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := l.Confirm(ctx); err != nil { // a deposed leader is behind, too
		return nil, err
	}
	switch {
	case behind == nil && missed != nil:
		return nil, missed
	case behind == nil:
		return now, nil
	case registered:
		l.m.fail(behind)
		return nil, ashlar.E("check disks", ashlar.Fenced, "", fmt.Errorf("%w; %s", behind, behindNext))
	}
	return nil, ashlar.E("check disks", ashlar.Fenced, behind.disk.Path, fmt.Errorf(
		"the masters do not know this disk or the metadata that it belongs to; empty the disk if you do not need its data, or see %s", rebuildPage))
}
