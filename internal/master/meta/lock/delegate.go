package lock

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A session that alone uses a file has its locks delegated: it grants them itself. In the
// state two locks of the whole file stand for all of them, one for each family, so that
// whoever leads, of this release or an earlier one, grants nobody else any until they are
// returned. Whom they are in the way has them recalled (Delegated): of the same session, too,
// in which a program may have opened a volume twice.

// delegations are those two locks.
func delegations(ino ashlar.Inode) []*wire.Lock {
	l := wire.Lock{Inode: ino, Class: wire.LockOFD, Type: wire.Exclusive, Owner: wire.LockDelegate, End: wire.LockEnd}
	f := l
	f.Class = wire.LockFlock
	return []*wire.Lock{&l, &f}
}

// delegate evaluates wire.DelegateLocks.
func (o *op) delegate(s ashlar.SessionID, ino ashlar.Inode) (wire.Message, error) {
	t, err := o.load(ino)
	if err != nil {
		return nil, err
	}
	r, n := &wire.DelegatedLocks{Granted: true}, 0
	for _, h := range t.holders {
		if n += len(h.list); h.session != s || h.owner == wire.LockDelegate || n > wire.DelegatedMax {
			return &wire.DelegatedLocks{}, nil
		}
		r.Held = append(r.Held, wire.OwnerLocks{Class: h.class, Owner: h.owner, Ranges: h.list})
	}
	if len(o.env.Queue.OfInode(ino)) > 0 {
		return &wire.DelegatedLocks{}, nil
	}
	o.clear(t, s)
	for _, l := range delegations(ino) {
		if err := o.put(t, s, l); err != nil {
			return nil, err
		}
	}
	o.note = fmt.Sprintf("locks of inode %d delegated to session %d", serial(ino), uint64(s))
	return r, nil
}

// giveBack evaluates wire.ReturnLocks.
func (o *op) giveBack(s ashlar.SessionID, m *wire.ReturnLocks) (wire.Message, error) {
	t, err := o.load(m.Inode)
	if err != nil {
		return nil, err
	}
	if !t.delegated(s) {
		return nil, ashlar.E("return locks", ashlar.Stale, "", errors.New("the session cannot return the locks of this file, because the masters have not delegated them to it"))
	}
	o.clear(t, s)
	for _, x := range m.Held {
		for i := range x.Ranges {
			x.Ranges[i].Since = min(x.Ranges[i].Since, o.env.Now)
		}
		h := &holder{class: x.Class, session: s, owner: x.Owner, list: x.Ranges}
		t.holders = append(t.holders, h)
		o.write(t, h)
		key.StoreMark(o.tx, key.Locker(s, t.ino))
	}
	o.note = fmt.Sprintf("locks of inode %d returned by session %d, of %d owners", serial(m.Inode), uint64(s), len(m.Held))
	return &wire.Empty{}, o.regrant(t)
}

// delegated tells whether a session grants the inode's locks.
func (t *table) delegated(s ashlar.SessionID) bool { return t.of(s, delegations(t.ino)[0]) != nil }

// clear removes all that a session holds of an inode.
func (o *op) clear(t *table, s ashlar.SessionID) {
	for _, h := range slices.Clone(t.holders) {
		if h.session == s {
			h.list = nil
			o.write(t, h)
		}
	}
}

// Delegated tells of every session that grants the locks of a file, or with 0 of any. f must not
// use tx.
func Delegated(tx key.Tx, ino ashlar.Inode, f func(ashlar.Inode, ashlar.SessionID)) {
	lo, hi := key.Range64(key.KindLock, ino)
	if ino == 0 {
		lo, hi = key.Range(key.VolumePartition, key.KindLock)
	}
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		if class, s, owner := key.LockParts(k); owner == wire.LockDelegate && wire.LockClass(class) == wire.LockOFD {
			f(ashlar.Inode(key.Tail64(k, 0)), s)
		}
		return true
	})
}
