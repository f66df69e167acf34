// Package dataloss keeps the record of each loss of placement groups, and the list of the files that
// it affects. A loss takes effect only after its list is complete:
//
//  1. Begin stores the plan.
//  2. Record.Search and AddPage find and store the affected files, one page at a time.
//  3. Record.Stacks and Prepare tell the older replicas of the snapshots that they have missed, one page
//     at a time. Prepare then deletes the surviving replicas that are not chosen.
//  4. Accept changes the groups and removes the disks.
//
// Every step can be repeated, also under another leader. The package is as pure as package meta.
package dataloss

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Stage is the next step of a loss.
type Stage uint8

// The stages.
const (
	Searching Stage = iota
	Preparing
	Accepting
	Done
	Forgetting // the list is being deleted
)

// Record is the stored form of a loss.
type Record struct {
	report.Loss
	Stage  Stage
	Cursor []byte // of the search, and then of Stacks
}

func (r *Record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.CodeLoss(c, &r.Loss)
	wire.U8(c, &r.Stage)
	wire.Blob(c, &r.Cursor, wire.ScanCursorMax)
}

func (r *Record) store(tx key.Tx) { key.Store(tx, key.Loss(r.ID), r) }

func subject(id uint32) string { return fmt.Sprintf("loss %d", id) }

// Get returns a record. It fails with NotExist if there is none.
func Get(tx key.Tx, id uint32) (*Record, error) {
	r := new(Record)
	ok, err := key.Load(tx, key.Loss(id), r)
	if err == nil && !ok {
		err = ashlar.E("read", ashlar.NotExist, subject(id), nil)
	}
	r.Cursor = slices.Clone(r.Cursor)
	return r, err
}

// Next returns the first record with a number above after. Its ID is 0 if there is none.
func Next(tx key.Tx, after uint32) (*Record, error) {
	var id uint32
	_, hi := key.Range(0, key.KindLoss)
	tx.Scan(append(key.Loss(after), 0), hi, func(k, _ []byte) bool {
		id = key.Tail32(k, 0)
		return false
	})
	if id == 0 {
		return new(Record), nil
	}
	return Get(tx, id)
}

// Begin stores a plan. If an unfinished record has the same plan, it returns that record instead.
func Begin(tx key.Tx, wall int64, plan *report.Loss) (*Record, error) {
	r := &Record{Loss: report.Loss{Time: time.Unix(0, wall), Restored: plan.Restored, Disks: slices.Compact(slices.Sorted(slices.Values(plan.Disks)))}}
	for _, g := range plan.Groups {
		r.Groups = append(r.Groups, report.LostGroup{ID: g.ID, Epoch: g.Epoch, Older: g.Older, Partial: g.Partial})
	}
	if _, err := r.check(tx); err != nil {
		return nil, err
	}
	for after := uint32(0); ; {
		old, err := Next(tx, after)
		if err != nil || old.ID != 0 && old.Stage < Done && old.samePlan(r) {
			return old, err
		}
		if after = old.ID; after == 0 {
			break
		}
	}
	id, err := key.Next(tx, 0, key.CounterLoss)
	if err != nil {
		return nil, err
	}
	r.ID = uint32(id)
	r.store(tx)
	return r, nil
}

func (r *Record) samePlan(o *Record) bool {
	return r.Restored == o.Restored && slices.Equal(r.Disks, o.Disks) && slices.EqualFunc(r.Groups, o.Groups, func(a, b report.LostGroup) bool {
		return a.ID == b.ID && a.Epoch == b.Epoch && a.Older == b.Older
	})
}

// check returns the placement state if the plan still fits it.
func (r *Record) check(tx key.Tx) (*placement.View, error) {
	v, err := placement.Load(tx)
	if err != nil {
		return nil, err
	}
	if err = v.CheckLoss(&r.Loss); err == nil && r.Restored {
		err = placement.CheckNotNewer(tx, v.Disks[r.Disks[0]])
	}
	return v, err
}

// AddPage stores a page that Search has found at a cursor, unless that page is stored already.
func AddPage(tx key.Tx, id uint32, cursor []byte, page *wire.AffectedPage) (*Record, error) {
	r, err := Get(tx, id)
	if err != nil || r.Stage != Searching || !bytes.Equal(r.Cursor, cursor) {
		return r, err
	}
	for i := range page.Files {
		r.addFile(tx, &page.Files[i])
	}
	r.Scanned += page.Scanned
	if r.Cursor = page.Next; len(r.Cursor) == 0 {
		r.Stage = Preparing
	}
	r.store(tx)
	return r, nil
}

// Accept makes the step of the stage Accepting, and reports whether it did. The caller discards the
// writes if it fails.
func Accept(tx key.Tx, now, wall int64, id uint32) (r *Record, accepted bool, err error) {
	if r, err = Get(tx, id); err != nil || r.Stage != Accepting {
		return r, false, err
	}
	v, err := r.check(tx)
	if err == nil {
		err = v.AcceptLoss(tx, now, &r.Loss)
	}
	if err != nil {
		return nil, false, err
	}
	r.Stage, r.Accepted, r.Time = Done, true, time.Unix(0, wall)
	r.store(tx)
	return r, true, nil
}

// ErrForgetting is the answer about a loss whose list is partly deleted.
func ErrForgetting(id uint32) error {
	return ashlar.E("read", ashlar.Busy, subject(id), fmt.Errorf("its list of files is partly deleted; to delete the rest: ashlar lost forget %d", id))
}

// forgetMax is the number of files that one call of Forget deletes.
const forgetMax = 1024

// Forget deletes a part of the list of a loss, and the record after the last part. It returns a
// record with the ID 0 when nothing is left, and reports whether this call deleted the record.
func Forget(tx key.Tx, id uint32) (r *Record, deleted bool, err error) {
	if r, err = Get(tx, id); errors.Is(err, ashlar.NotExist) {
		return new(Record), false, nil
	} else if err != nil {
		return nil, false, err
	}
	// The cursor keeps each call from walking over the tombstones of the earlier calls.
	lo, hi := key.Range32(key.KindLostFile, id)
	if r.Stage == Forgetting {
		lo = r.Cursor
	}
	var keys [][]byte
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return len(keys) < forgetMax
	})
	for _, k := range keys {
		tx.Delete(k)
	}
	if len(keys) < forgetMax {
		tx.Delete(key.Loss(id))
		return new(Record), true, nil
	}
	r.Stage, r.Cursor, r.Files = Forgetting, keys[forgetMax-1], r.Files-min(r.Files, forgetMax)
	r.store(tx)
	return r, false, nil
}

// ForgottenGroups returns the groups that were given up, and that no record of a loss names any longer.
func ForgottenGroups(tx key.Tx) (groups []ashlar.PGID, _ error) {
	lo, hi := key.Range(0, key.KindLostGroup)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		groups = append(groups, ashlar.PGID(key.Tail32(k, 0)))
		return len(groups) < placement.GroupsMax
	})
	for after := uint32(0); len(groups) > 0; {
		r, err := Next(tx, after)
		if err != nil {
			return nil, err
		}
		if after = r.ID; after == 0 {
			break
		}
		named := map[ashlar.PGID]bool{}
		for _, g := range r.Groups {
			named[g.ID] = true
		}
		groups = slices.DeleteFunc(groups, func(id ashlar.PGID) bool { return named[id] })
	}
	return groups, nil
}
