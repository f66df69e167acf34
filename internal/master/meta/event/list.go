package event

import (
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lookMax is how many events are looked at for one page.
const lookMax = 16384

// List answers wire.ListEvents.
func List(tx key.Tx, q *wire.ListEvents) (*wire.EventsPage, error) {
	p, looked := &wire.EventsPage{Last: q.After}, 0
	err := scan(tx, q.After, func(r *record) bool {
		if p.More = looked == lookMax || len(p.Events) == wire.EventsPageMax; p.More {
			return false
		}
		looked++
		if p.Last = r.Number; matches(q, &r.Event) {
			p.Events = append(p.Events, r.Event)
		}
		return true
	})
	return p, err
}

func matches(q *wire.ListEvents, e *wire.Event) bool {
	return e.Time >= q.Since && matchesKind(q.Kinds, e) &&
		(q.Key == "" || q.Key == e.By.Key || e.By.KeyID != 0 && q.Key == e.By.KeyID.String())
}

// The description of an event about a volume snapshot begins with one of these texts. Stored events have them.
const (
	SnapshotPrefix = "snapshot "
	RollbackPrefix = "rolled back to snapshot "
)

// matchesKind applies a filter of kinds. The events of volume snapshots are stored with the kind
// "volume", and match "snapshot" too.
func matchesKind(kinds []string, e *wire.Event) bool {
	if len(kinds) == 0 || slices.Contains(kinds, e.Kind) {
		return true
	}
	return e.Kind == wire.EventVolume && slices.Contains(kinds, wire.EventSnapshot) &&
		(strings.HasPrefix(e.What, SnapshotPrefix) || strings.HasPrefix(e.What, RollbackPrefix))
}

// scan calls f with the events that are numbered above after, until it returns false.
func scan(tx key.Tx, after uint64, f func(*record) bool) (err error) {
	_, hi := key.Range(0, key.KindEvent)
	tx.Scan(append(key.Event(after), 0), hi, func(k, v []byte) bool {
		var r record
		if err = key.Decode(v, &r); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
			return false
		}
		return f(&r)
	})
	return err
}
