package nfsclient

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// entry is the stored form of an entry in the record of an NFS client.
type entry struct{ wire.NFSEntry }

func (n *entry) Fields(c *wire.Codec) {
	key.Version(c, 1)
	n.NFSEntry.Fields(c)
}

// tally counts shares by their bits.
type tally struct{ read, write int64 }

func (t *tally) add(s wire.Share, n int64) {
	if s&wire.ShareRead != 0 {
		t.read += n
	}
	if s&wire.ShareWrite != 0 {
		t.write += n
	}
}

func (t tally) meets(s wire.Share) bool {
	return s&wire.ShareRead != 0 && t.read > 0 || s&wire.ShareWrite != 0 && t.write > 0
}

// shares is how NFS clients have a file open (T-2).
type shares struct {
	opens        int64
	access, deny tally
}

func (s *shares) Fields(c *wire.Codec) {
	key.Version(c, 1)
	for _, n := range []*int64{&s.opens, &s.access.read, &s.access.write, &s.deny.read, &s.deny.write} {
		wire.I64(c, n)
	}
}

func (s *shares) denied() bool { return s.deny != tally{} }

// Denies tells whether an open file denies an access.
func (t Table) Denies(ino ashlar.Inode, access wire.Share) (bool, error) {
	var s shares
	_, err := key.Load(t.Tx, key.Share(ino), &s)
	return s.deny.meets(access), err
}

// Entries calls f with an NFS client's entries from a key on, until it returns false. f must not use the state.
func (t Table) Entries(id ashlar.SessionID, from uint64, f func(wire.NFSEntry) bool) (err error) {
	_, hi := key.Range64(key.KindNFSEntry, id)
	t.Tx.Scan(key.NFSEntry(id, from), hi, func(_, v []byte) bool {
		var n entry
		err = key.Decode(v, &n)
		return err == nil && f(n.NFSEntry)
	})
	return err
}

// Put puts and deletes entries, all or none (T-3).
func (t Table) Put(id ashlar.SessionID, list []wire.NFSEntry) error {
	files := counting{tx: t.Tx}
	var returned []*wire.NFSEntry // delegations
	for i := range list {
		was, err := t.before(id, list[:i], list[i].Key)
		if err == nil {
			err = files.count(was, -1)
		}
		if err == nil {
			err = files.count(&list[i], 1)
		}
		if err != nil {
			return err
		}
		if was.Delegated() != 0 {
			returned = append(returned, was)
		}
	}
	for _, n := range returned {
		if err := t.undelegate(n.Delegated(), wire.Delegation{NFSClient: id, Key: n.Key}); err != nil {
			return err
		}
	}
	for _, n := range list {
		if len(n.Value) == 0 {
			t.Tx.Delete(key.NFSEntry(id, n.Key))
		} else {
			key.Store(t.Tx, key.NFSEntry(id, n.Key), &entry{n})
		}
	}
	for _, f := range files.list {
		if f.opens == 0 {
			t.Tx.Delete(key.Share(f.ino))
		} else {
			key.Store(t.Tx, key.Share(f.ino), &f.shares)
		}
		if f.denied() == f.wasDenied {
			continue
		}
		if err := t.Denied(f.ino, f.denied()); err != nil {
			return err
		}
	}
	return nil
}

// before returns the entry that a key has once some others are put.
func (t Table) before(id ashlar.SessionID, put []wire.NFSEntry, k uint64) (*wire.NFSEntry, error) {
	for i := len(put) - 1; i >= 0; i-- {
		if put[i].Key == k {
			return &put[i], nil
		}
	}
	var n entry
	_, err := key.Load(t.Tx, key.NFSEntry(id, k), &n)
	return &n.NFSEntry, err
}

// counting is the files that a change of entries is about, as they will be.
type counting struct {
	tx   key.Tx
	list []*counted
}

type counted struct {
	shares
	ino       ashlar.Inode
	wasDenied bool
}

func (c *counting) file(ino ashlar.Inode) (*counted, error) {
	for _, f := range c.list {
		if f.ino == ino {
			return f, nil
		}
	}
	f := &counted{ino: ino}
	_, err := key.Load(c.tx, key.Share(ino), &f.shares)
	f.wasDenied = f.denied()
	c.list = append(c.list, f)
	return f, err
}

// count counts an entry in, or out.
func (c *counting) count(n *wire.NFSEntry, by int64) error {
	if n.Inode == 0 || len(n.Value) == 0 {
		return nil
	}
	f, err := c.file(n.Inode)
	if err != nil {
		return err
	}
	if by > 0 && (f.deny.meets(n.Access) || f.access.meets(n.Deny)) {
		return ashlar.E("open", ashlar.Busy, "", errors.New("the requested access conflicts with the share reservation of another open of this file"))
	}
	f.opens += by
	f.access.add(n.Access, by)
	f.deny.add(n.Deny, by)
	return nil
}
