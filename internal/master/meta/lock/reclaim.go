package lock

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// When the locks of an expired session are released, each file gets a record that names the
// session. Every grant deletes the file's record. So the record proves that nobody was granted a
// lock since, and the client may have its locks back. Without the record it is refused (L-6).

// ReclaimTime is how long the locks of an expired session can be reclaimed.
const ReclaimTime = 24 * time.Hour

// expired is the record of a file whose locks were last released from an expired session.
type expired struct {
	Session ashlar.SessionID
	Until   int64 // operation time at which the record may be deleted
}

func (e *expired) Fields(c *wire.Codec) {
	key.Version(c, 2) // a migration has deleted the records of version 1
	wire.U64(c, &e.Session)
	wire.I64(c, &e.Until)
}

// allowReclaim records that an expired session has lost its locks of a file.
func (o *op) allowReclaim(ino ashlar.Inode, s ashlar.SessionID) {
	key.Store(o.tx, key.ExpiredLock(ino), &expired{s, o.env.Now + o.env.Ahead + int64(ReclaimTime)})
}

// forbidReclaim is part of every grant.
func (o *op) forbidReclaim(ino ashlar.Inode) {
	k := key.ExpiredLock(ino)
	if _, ok := o.tx.Get(k); ok {
		o.tx.Delete(k)
	}
}

// untouched reports whether no lock of a file was granted since those of a session were released.
func (o *op) untouched(ino ashlar.Inode, s ashlar.SessionID) (bool, error) {
	var e expired
	ok, err := key.Load(o.tx, key.ExpiredLock(ino), &e)
	return ok && e.Session == s, err
}

// reclaim evaluates wire.ReclaimLocks.
func (o *op) reclaim(s ashlar.SessionID, m *wire.ReclaimLocks) (wire.Message, error) {
	t, err := o.load(m.Inode)
	if err != nil {
		return nil, err
	}
	if t.holds(m.From) {
		return nil, ashlar.E("reclaim locks", ashlar.Busy, "", errors.New("the locks cannot be reclaimed yet, because the expired session that held them has not been fenced"))
	}
	if ok, err := o.untouched(m.Inode, m.From); !ok {
		return &wire.LockReply{}, err
	}
	others := len(t.holders)
	for _, x := range m.Held {
		if !t.admits(s, &x) {
			return &wire.LockReply{}, nil
		}
		list := slices.Clone(x.Ranges)
		for i := range list {
			list[i].Since = min(list[i].Since, o.env.Now)
		}
		t.holders = append(t.holders, &holder{class: x.Class, session: s, owner: x.Owner, list: list})
	}
	o.forbidReclaim(t.ino)
	for _, h := range t.holders[others:] {
		o.write(t, h)
		key.StoreMark(o.tx, key.Locker(s, t.ino))
	}
	o.say("locks of inode %d reclaimed by session %d from session %d, of %d owners", serial(t.ino), uint64(s), uint64(m.From), len(m.Held))
	o.breakCycles(t)
	return &wire.LockReply{Granted: true}, nil
}

// admits reports whether a new owner can be added with its locks (L-1).
func (t *table) admits(s ashlar.SessionID, x *wire.OwnerLocks) bool {
	l := wire.Lock{Class: x.Class, Owner: x.Owner}
	if x.Owner == wire.LockDelegate || t.of(s, &l) != nil || len(t.holders) >= HoldersMax {
		return false
	}
	for _, r := range x.Ranges {
		l.Type, l.Start, l.End = r.Type, r.Start, r.End
		if in, _ := t.conflicts(s, whole(&l)); len(in) > 0 {
			return false
		}
	}
	return true
}

// SweepExpired examines the records of up to limit files, beginning at from, and deletes those
// that are older than ReclaimTime or damaged. It returns where to continue, 0 after the last.
func SweepExpired(tx key.Tx, now int64, from ashlar.Inode, limit int) (next ashlar.Inode, note string) {
	lo, hi := key.Range(key.VolumePartition, key.KindExpiredLock)
	if from != 0 {
		lo = key.ExpiredLock(from)
	}
	var due []ashlar.Inode
	tx.Scan(lo, hi, func(k, v []byte) bool {
		ino := ashlar.Inode(key.Tail64(k, 0))
		if limit--; limit < 0 {
			next = ino
			return false
		}
		if e := new(expired); key.Decode(v, e) != nil || e.Until <= now {
			due = append(due, ino)
		}
		return true
	})
	for _, ino := range due {
		tx.Delete(key.ExpiredLock(ino))
	}
	if len(due) > 0 {
		note = fmt.Sprintf("expired locks of %d files forgotten", len(due))
	}
	return next, note
}
