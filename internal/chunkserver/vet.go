package chunkserver

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// vetPatience is how long torn blocks are waited for that a member may have
// which returns: nobody is served meanwhile.
const vetPatience = 5 * time.Second

// needsVetting reports whether a group on this disk may differ from the acknowledged data.
func (d *disk) needsVetting(g ashlar.PGID) bool {
	return d.store.Unverified(g) || len(d.store.Suspect(g)) > 0
}

// vet verifies the chunks that may be torn since power was lost, before the
// group is served (I-8). Bad blocks come from another in-sync member, or from
// one that was in-sync when they were written last and has come back: if power
// failed everywhere the others had the same writes under way. If none has them
// they are taken as read. What is here then goes to every member that returns.
func (t *seat) vet(e ashlar.Epoch) {
	t.mu.Lock()
	done := t.vetted
	t.mu.Unlock()
	if done {
		return
	}
	t.l.spawn(func() {
		began := t.l.s.clk.Now()
		for pause := newBackoff(); t.l.ctx.Err() == nil; {
			err := t.vetAll(e, t.l.s.clk.Now().Sub(began) < vetPatience)
			if err == nil {
				break
			}
			if t.d.failed() != nil || t.epoch() != e {
				return
			}
			t.l.s.log.Warn("cannot verify the chunks that may have lost unsynced writes; retrying", "group", t.group, "err", err)
			pause.Wait(t.l.ctx, t.l.s.clk)
		}
		if t.l.ctx.Err() != nil {
			return
		}
		t.d.store.SetVerified(t.group)
		t.mu.Lock()
		t.vetted = true
		t.mu.Unlock()
		t.changed()
	})
}

// vetAll verifies all of them. If it is patient it fails while one that returns
// can not be asked yet.
func (t *seat) vetAll(e ashlar.Epoch, patient bool) error {
	ctx := t.job(t.d.number(), e)
	// Clients will read what is left here, so a member that kept more no longer equals it.
	if err := t.announce(ctx, e); err != nil {
		return err
	}
	if err := t.recordLoss(e); err != nil {
		return err
	}
	if err := t.recoverHoles(ctx, e, patient); err != nil {
		return err
	}
	for _, ck := range t.d.store.Suspect(t.group) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		k := chunkstore.Key{Group: t.group, Layer: ck.Layer, Index: ck.Index}
		err := t.guarded(e, func() error { return t.vetChunk(ctx, k, e, patient) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *seat) vetChunk(ctx context.Context, k chunkstore.Key, e ashlar.Epoch, patient bool) error {
	info, ok, err := t.d.store.Info(k)
	if err == nil && ok && info.Damaged {
		if err = t.mendHeader(ctx, k, e); errors.Is(err, ashlar.Corrupt) {
			// One that never reached the disk is all zeros, and no damage; this one
			// can not be read, or rotted. What the chunk holds was perhaps synced:
			// it stays, damaged and suspect, and the others are served.
			t.l.s.log.Error("cannot read a chunk header, and no other replica has an intact header; the chunk is unreadable", "chunk", k.String(), "disk", t.d.path, "err", err)
			return nil
		}
	}
	if err != nil {
		return err
	}
	if ok {
		_, bad, err := t.d.store.Verify(k)
		if err != nil {
			return err
		}
		n, err := t.settle(ctx, k, bad, e, patient)
		if err != nil {
			return err
		}
		if n > 0 {
			t.l.s.log.Warn("a power loss left partly written blocks; their current contents were accepted", "chunk", k.String(), "blocks", n, "disk", t.d.path)
		}
		// It may be whole and yet lack a write that another member kept, which
		// that one would not be sent: it is older than its last in-sync epoch.
		if err := t.d.store.Touch(k, e, nil); err != nil {
			return err
		}
		if n > 0 {
			if err := t.d.store.SyncLayer(k.Group, k.Layer); err != nil {
				return err
			}
		}
	}
	t.d.store.ClearSuspect(k)
	return nil
}

// settle mends torn ranges of a chunk from whoever has them whole. What nobody has
// is accepted as read, and counted.
func (t *seat) settle(ctx context.Context, k chunkstore.Key, bad []chunkstore.Region, e ashlar.Epoch, patient bool) (accepted int, err error) {
	if len(bad) == 0 {
		return 0, nil
	}
	others, err := t.returning(k, e)
	if err != nil {
		return 0, err
	}
	for _, r := range bad {
		one := []chunkstore.Region{r}
		err := t.mend(ctx, k, one, e)
		if errors.Is(err, ashlar.Corrupt) {
			err = t.mendFrom(ctx, others, k, one, e)
			if errors.Is(err, ashlar.Corrupt) {
				err = t.findBlocks(ctx, k, r, e)
			}
			if !patient && errors.Is(err, ashlar.NotReady) {
				err = ashlar.Corrupt
			}
		}
		if err == nil {
			continue
		}
		if !errors.Is(err, ashlar.Corrupt) { // a copy may be good and can not be had now
			return accepted, err
		}
		n, err := t.d.store.Accept(k, r.Off, r.Len, e)
		if err != nil {
			return accepted, err
		}
		accepted += n
	}
	return accepted, nil
}

// findBlocks repairs those blocks of a range that a syncing member has with the checksum recorded
// here, whatever else that member has missed. The error is Corrupt if blocks remain.
func (t *seat) findBlocks(ctx context.Context, k chunkstore.Key, r chunkstore.Region, e ashlar.Epoch) (left error) {
	from := &source{members: t.others(e, ashlar.Syncing)}
	for off := r.Off; off < r.Off+r.Len; off += ashlar.BlockSize {
		switch err := t.findBlock(ctx, from, k, k, off/ashlar.BlockSize, e); {
		case errors.Is(err, ashlar.Corrupt):
			left = err
		case err != nil:
			return err
		}
	}
	return left
}

// returning returns the syncing members as a source for torn blocks. A member counts if it was
// in sync when the chunk last changed, because it then received every write. Changes since the
// power loss do not count: they are repairs, and no client is served until those are done.
func (t *seat) returning(k chunkstore.Key, e ashlar.Epoch) (*source, error) {
	info, _, err := t.d.store.Info(k)
	if err != nil {
		return nil, err
	}
	since := info.ChangedEpoch
	t.mu.Lock()
	if !t.vetted {
		since = min(since, t.before)
	}
	t.mu.Unlock()
	return &source{members: t.others(e, ashlar.Syncing), since: max(since, 1)}, nil
}
