package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Retention is the record of an orphan. An orphan that an expired session had open is retained for a
// while, because its client may only be paused. The zero value retains nothing.
type Retention struct {
	Session ashlar.SessionID // the newest expired session that had it open
	Until   int64            // operation time
}

// Fields implements key.Record. Version 1 is a mark.
func (r *Retention) Fields(c *wire.Codec) {
	if key.VersionSince(c, 1, 2) >= 2 {
		wire.U64(c, &r.Session)
		wire.I64(c, &r.Until)
	}
}

// RetentionOf returns the retention of an orphan. ok is false if the inode is no orphan.
func RetentionOf(tx key.Tx, ino ashlar.Inode) (r Retention, ok bool, err error) {
	ok, err = key.Load(tx, key.Orphan(ino), &r)
	return r, ok, err
}

// Retain keeps an orphan for an expired session. It does nothing if the inode is no orphan.
func Retain(tx key.Tx, ino ashlar.Inode, s ashlar.SessionID, until int64) error {
	r, ok, err := RetentionOf(tx, ino)
	if ok {
		key.Store(tx, key.Orphan(ino), &Retention{max(r.Session, s), max(r.Until, until)})
	}
	return err
}

// Reclaimed reports whether the client has come back: a later session has the orphan open.
func (r Retention) Reclaimed(openBy ashlar.SessionID) bool { return r.Until != 0 && openBy > r.Session }

// EndRetention ends the retention of an orphan if a later session has it open.
func EndRetention(tx key.Tx, ino ashlar.Inode, openBy ashlar.SessionID) error {
	r, _, err := RetentionOf(tx, ino)
	if r.Reclaimed(openBy) {
		key.StoreMark(tx, key.Orphan(ino))
	}
	return err
}
