package state

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Do sends an operation to the masters.
type Do func(ctx context.Context, body, reply wire.Message) error

// CheckBase fails with ashlar.Conflict if a recovery may have changed the snapshot with the given name.
// A copy of it elsewhere may then differ, so increments on it would mix two histories.
func CheckBase(ctx context.Context, do Do, name string, m *wire.CheckBase) error {
	err := do(ctx, m, &wire.Empty{})
	if errors.Is(err, ashlar.Conflict) {
		return cmderr.Hintf(fmt.Errorf("cannot start from snapshot %s: %w", name, err), "take a new snapshot, and copy it in full to a new target")
	}
	return err
}

// ReportRestore records the start of a restore in the event log.
func ReportRestore(ctx context.Context, do Do, m wire.ReportRestore) error {
	m.Source, m.Target = wire.Clip(m.Source, wire.EventTextMax), wire.Clip(m.Target, wire.EventTextMax)
	return do(ctx, &m, &wire.Empty{})
}
