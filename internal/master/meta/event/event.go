// Package event is the event log in the masters' state: events by number, how long and how
// many of them are kept. What is worth an event is decided by package master/audit.
//
// The time of day decides nothing. The log has its own age, in hours, which leaders count
// as they pass, so a clock that is years off neither empties it nor keeps it for ever. Each
// source has its own space, so whoever floods the log pushes out nobody else's events.
//
// Like all of meta it is pure, and holds no state beside the Tx.
package event

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits.
const (
	// KeepHours is how long an event is kept.
	KeepHours = 90 * 24
	// sharedCapacity is the bytes that each of the named sources has, keyCapacity those of a key.
	sharedCapacity = 16 << 20
	keyCapacity    = 1 << 20
	// sizeMin is what an event counts for at least, which bounds their number.
	sizeMin = 256
	// addMax is about the most bytes of one Add: it shares a log entry with the largest
	// commit of documents.
	addMax = 64 << 10
	// nonces is among how many of the latest events a repetition is looked for.
	nonces = 1024
)

// Source is whose space an event takes: one of those below, or the wire.KeyID of a key that
// does not administer.
type Source uint64

// The named sources.
const (
	Cluster        Source = iota
	Administrators        // the secret, nodes, and keys that administer
	Programs              // what any client can cause at any rate: expired sessions, documents of its own, logins
)

func (s Source) capacity() uint64 {
	if s <= Programs {
		return sharedCapacity
	}
	return keyCapacity
}

// head is what is kept of the log as a whole.
type head struct {
	Last uint64 // number given out
	Hour uint32 // its age
}

func (h *head) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &h.Last)
	wire.U32(c, &h.Hour)
}

// record is an event as it is kept.
type record struct {
	Source Source
	Hour   uint32
	Nonce  uint64
	wire.Event
}

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Source)
	wire.U32(c, &r.Hour)
	wire.U64(c, &r.Nonce)
	r.Event.Fields(c)
}

// usage is what the events of a source take.
type usage struct {
	Bytes   uint64
	Removed uint64 // it has none up to this number
}

func (u *usage) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &u.Bytes)
	wire.U64(c, &u.Removed)
}

// Log adds events within one evaluation, so that they are committed with it or not at all.
type Log struct {
	Tx     key.Tx
	Time   int64
	Term   uint64
	By     wire.Actor
	Source Source
	// Nonce, if not 0, has Add do nothing if it was lately done with the same.
	Nonce uint64
}

// Add appends events, and gives them number, time, term and actor. Texts are clipped, and what
// is too much for one commit is only counted. It fails if the state is damaged.
func (l Log) Add(events ...wire.Event) error {
	if len(events) == 0 {
		return nil
	}
	var h head
	var u usage
	if _, err := key.Load(l.Tx, key.Events(), &h); err != nil {
		return err
	}
	if again, err := l.repeats(h.Last); again || err != nil {
		return err
	}
	if _, err := key.Load(l.Tx, key.Source(uint64(l.Source)), &u); err != nil {
		return err
	}
	before := u.Bytes
	for i, e := range events {
		full := u.Bytes-before > addMax
		if more := len(events) - i - 1; full && more > 0 {
			e.What = fmt.Sprintf("%s; and %d more events, too many to list", wire.Clip(e.What, wire.EventTextMax/2), more)
		}
		h.Last++
		e.Number, e.Time, e.Term, e.By = h.Last, l.Time, l.Term, l.By
		e.Clip()
		value := key.EncodeSize(&record{l.Source, h.Hour, l.Nonce, e}, sizeMin)
		l.Tx.Set(key.Event(e.Number), value)
		key.StoreMark(l.Tx, key.SourceEvent(uint64(l.Source), e.Number))
		if u.Bytes += sizeOf(value); full {
			break
		}
	}
	for u.Bytes > l.Source.capacity() {
		u.remove(l.Tx, l.Source)
	}
	key.Store(l.Tx, key.Source(uint64(l.Source)), &u)
	key.Store(l.Tx, key.Events(), &h)
	return nil
}

func (l Log) repeats(last uint64) (yes bool, err error) {
	if l.Nonce == 0 {
		return false, nil
	}
	err = scan(l.Tx, last-min(last, nonces), func(r *record) bool {
		yes = r.Nonce == l.Nonce
		return !yes
	})
	return yes, err
}

func sizeOf(value []byte) uint64 { return uint64(max(len(value), sizeMin)) }

// remove removes the oldest event of a source.
func (u *usage) remove(tx key.Tx, s Source) {
	found := false
	tx.Scan(key.SourceEvent(uint64(s), u.Removed+1), key.SourceEvent(uint64(s), math.MaxUint64), func(k, _ []byte) bool {
		u.Removed, found = binary.BigEndian.Uint64(k[len(k)-8:]), true
		return false
	})
	if !found { // the store fails, which its owner knows
		u.Bytes = 0
		return
	}
	value, _ := tx.Get(key.Event(u.Removed))
	u.Bytes -= min(u.Bytes, sizeOf(value))
	tx.Delete(key.Event(u.Removed))
	tx.Delete(key.SourceEvent(uint64(s), u.Removed))
}

// PassHour makes the log an hour older.
func PassHour(tx key.Tx) error {
	var h head
	if _, err := key.Load(tx, key.Events(), &h); err != nil {
		return err
	}
	h.Hour++
	key.Store(tx, key.Events(), &h)
	return nil
}

// Expire removes at most limit events whose time is over, and tells whether there may be more.
func Expire(tx key.Tx, limit int) (more bool, err error) {
	var h head
	if _, err := key.Load(tx, key.Events(), &h); err != nil {
		return false, err
	}
	var old []Source
	err = scan(tx, 0, func(r *record) bool {
		if h.Hour-r.Hour <= KeepHours {
			return false
		}
		old = append(old, r.Source)
		return len(old) < limit
	})
	if err != nil {
		return false, err
	}
	for _, s := range old {
		var u usage
		if _, err := key.Load(tx, key.Source(uint64(s)), &u); err != nil {
			return false, err
		}
		if u.remove(tx, s); u.Bytes == 0 {
			tx.Delete(key.Source(uint64(s)))
		} else {
			key.Store(tx, key.Source(uint64(s)), &u)
		}
	}
	return len(old) == limit, nil
}

// SkipNumbers leaves out n numbers, so that restored metadata gives no number to a second event.
func SkipNumbers(tx key.Tx, n uint64) error {
	var h head
	if _, err := key.Load(tx, key.Events(), &h); err != nil {
		return err
	}
	h.Last += n
	key.Store(tx, key.Events(), &h)
	return nil
}
