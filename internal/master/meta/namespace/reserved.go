package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A journal chooses the numbers of its inodes, and with them those of their layers. A key that
// chose freely could give its file the layer of one in another volume. So it is recorded which
// numbers a key was given, and for good: journals outlive sessions.

// Reserved is numbers that were given to a key, in pairs of an inode's and a layer's.
type Reserved struct{ First, Last ashlar.Inode }

// Has tells whether a number is that of one of the inodes.
func (r Reserved) Has(ino ashlar.Inode) bool {
	return r.First <= ino && ino < r.Last && (ino-r.First)%2 == 0
}

// ReservedFor returns those of a key's numbers that an inode is among if it is among any.
func ReservedFor(tx key.Tx, id wire.KeyID, ino ashlar.Inode) (r Reserved, err error) {
	lo, hi := key.ReservedFrom(uint64(id), ino)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var first key.Number
		if err = key.Decode(v, &first); err == nil {
			r = Reserved{ashlar.Inode(first), ashlar.Inode(key.Tail64(k, 1))}
		}
		return false
	})
	return r, err
}

// mayNumber refuses a key the number of a new inode that it was not given, or has used for a file
// whose layer lives on under a clone.
func (o *Op) mayNumber(ino ashlar.Inode) (err error) {
	if o.By == nil {
		return nil
	}
	if !o.reserved.Has(ino) {
		if o.reserved, err = ReservedFor(o.Tx, o.By.ID, ino); err != nil {
			return err
		}
	}
	if _, stacked := o.Tx.Get(key.Layer(ashlar.LayerID(ino + 1))); stacked || !o.reserved.Has(ino) {
		return o.Reject(ashlar.Invalid, "the client chose an inode number that the masters had not reserved for its session")
	}
	return nil
}
