package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// diskFailureLog is a log handler that also detects a disk which has failed because of a bad sector in a
// chunk file (I-17). The cluster would rebuild that disk, so no other check would notice.
type diskFailureLog struct {
	slog.Handler
	violation *error
}

func (h diskFailureLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || h.Handler.Enabled(ctx, level)
}

func (h diskFailureLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return diskFailureLog{h.Handler.WithAttrs(attrs), h.violation}
}

func (h diskFailureLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "disk failed and is taken out of service" {
		for a := range r.Attrs {
			if err, _ := a.Value.Any().(error); errors.Is(err, vfs.ErrBadSector) {
				*h.violation = fmt.Errorf("a bad sector has failed a whole disk: %w", err)
			}
		}
	}
	return h.Handler.Handle(ctx, r)
}
