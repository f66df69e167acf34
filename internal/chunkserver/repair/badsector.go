package repair

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// OverBadSectors runs a change that damage must not stop (I-17). If the change needs an unreadable header or
// page of records that has no source, that page is rewritten as if it had failed its checksums. The data,
// the content digests and the content epoch stay, so a returning replica can still repair the blocks (I-16).
//
// delay gives the read error time to pass. Its error ends the change before a page is given up.
func (r *Repairer) OverBadSectors(ctx context.Context, delay func(*chunkstore.Damage) error, change func() error) error {
	type pageKey struct {
		chunk chunkstore.Key
		off   uint32
	}
	const attemptsMax = 3 // a scrub can drop the replaced page from the cache before it is written
	attempts := map[pageKey]int{}
	for {
		err := change()
		page, ok := errors.AsType[*chunkstore.Damage](err)
		if !ok || !page.Header && !page.Unreadable {
			return err
		}
		key := pageKey{page.Key, page.Regions[0].Off}
		if attempts[key]++; attempts[key] > attemptsMax {
			return err
		}
		if page.Header {
			switch _, _, cause := r.Store.Sums(page.Key); { // page may lack its cause
			case !chunkstore.HeaderDamaged(cause): // the read error has passed
				continue
			case !chunkstore.HeaderUnreadable(cause):
				return err
			}
		} else {
			defer chunkstore.KeepOpen(r.Store, page.Key)() // the replaced page exists only in the cache at first
		}
		if err := r.replacePage(ctx, page, delay); err != nil {
			return err
		}
	}
}

// replacePage repairs an unreadable page, or else gives it up.
func (r *Repairer) replacePage(ctx context.Context, page *chunkstore.Damage, delay func(*chunkstore.Damage) error) (err error) {
	k := page.Key
	if page.Header {
		err = r.Header(ctx, k)
	} else {
		err = r.UnlockedBlocks(ctx, k, page.Regions)
	}
	if errors.Is(err, errNoCopy) {
		err = r.giveUpPage(ctx, page, delay)
	}
	if err != nil {
		return err
	}
	defer r.Cluster.Schedule(k)
	return r.lostRecords(ctx, k, wholeChunk)
}

var wholeChunk = chunkstore.Region{Len: ashlar.ChunkSizeMax}

// lostRecords repairs the blocks of the damaged records in the pages that describe a range, or records them as
// unresolved. It must precede a change of the chunk, which outdates their proofs (I-16).
func (r *Repairer) lostRecords(ctx context.Context, k chunkstore.Key, at chunkstore.Region) error {
	lost, _ := chunkstore.LostRecords(r.Store, k, at.Off, at.Len) // the change meets the error again
	if err := r.UnlockedBlocks(ctx, k, lost); !errors.Is(err, errNoCopy) {
		return err
	}
	return nil
}

func (r *Repairer) giveUpPage(ctx context.Context, page *chunkstore.Damage, delay func(*chunkstore.Damage) error) error {
	if err := delay(page); err != nil {
		return err
	}
	if page.Header {
		return r.header(ctx, page.Key, true)
	}
	return chunkstore.ReplaceBadSector(r.Store, page)
}

// givesUpHeader notes the result of opening a chunk, and reports whether to replace its unreadable header without
// a source. The header would otherwise fail the reads of all blocks (I-17). The error must have had time to pass,
// and some blocks must become readable. An absent replica is not awaited, because its header would cost the same records.
func (r *Repairer) givesUpHeader(k chunkstore.Key, cause error) bool {
	unreadable := chunkstore.HeaderUnreadable(cause)
	mayPass := r.Cluster.AwaitsRead(k, ashlar.ChunkSizeMax, unreadable) // no block has this offset
	return unreadable && !mayPass && r.Primary && chunkstore.UsableWithoutFirstPage(r.Store, k)
}
