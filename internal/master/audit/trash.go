package audit

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// trash is Before for a change of the trash. A job of many batches has one event.
func trash(log event.Log, body wire.Message) func(wire.Message) error {
	e := wire.Event{Kind: wire.EventTrash}
	switch m := body.(type) {
	case *wire.SetTrash:
		e.Subject, e.What = m.Volume, "turned off"
		if m.Retention > 0 {
			e.What = fmt.Sprint("retention set to ", time.Duration(m.Retention))
		}
	case *wire.RestoreTrash:
		if m.Total > 0 {
			e.Subject, e.What = m.Path, fmt.Sprintf("restore of %d entries started", m.Total)
		}
	case *wire.EmptyTrash:
		if m.Total > 0 {
			e.Subject, e.What = m.Path, fmt.Sprintf("permanent deletion of %d entries started", m.Total)
		}
	case *wire.RestoreVolume:
		e.Subject, e.What = namespace.DeletedVolumeName(log.Tx, m.Volume), "deleted volume restored as "+m.Name
	case *wire.EraseVolume:
		e.Subject, e.What = namespace.DeletedVolumeName(log.Tx, m.Volume), "deleted volume erased permanently"
	}
	return func(wire.Message) error {
		if e.What == "" {
			return nil
		}
		return log.Add(e)
	}
}
