package inuse

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/report"
)

// Selector selects LUNs by their source.
type Selector func(source string) bool

// Below selects the LUNs of a file, or of the files in a directory.
func Below(r command.VolumePath) Selector {
	top := r.Volume + ":" + path.Join("/", r.Name)
	return func(source string) bool {
		return source == top || strings.HasPrefix(source, strings.TrimSuffix(top, "/")+"/")
	}
}

// Source selects the LUNs of one image or file.
func Source(source string) Selector {
	return func(s string) bool { return s == source }
}

// AnyOf selects the LUNs that at least one of the selectors selects.
func AnyOf(all []Selector) Selector {
	return func(source string) bool {
		return slices.ContainsFunc(all, func(selects Selector) bool { return selects(source) })
	}
}

// Effects describes what happens to the selected LUNs, with the hosts that are logged in. what completes
// "LUN 1 of target T ...". A key that may not read the targets gets no effects.
func Effects(ctx context.Context, inv *command.Invocation, selects Selector, what string) (e weakening.Effects, err error) {
	err = inv.Admin(func(conn *admin.Conn) error {
		targets, err := state.ReadAll[admin.Target](ctx, conn, "target/")
		if err == nil {
			e = weakening.SourceChange(targets, selects, what, func() ([]report.TargetSession, error) { return conn.AllTargetSessions(ctx) })
		}
		return err
	})
	if errors.Is(err, ashlar.Permission) {
		return nil, nil
	}
	return e, err
}

// LUNFails is the effect of deleting or replacing the file of a LUN.
const LUNFails = "stops working until you remove it and add it again, which gives it a new WWID"

// WithEffects adds effects to the text of a refusal.
func WithEffects(refusal error, e weakening.Effects) error {
	if len(e) == 0 {
		return refusal
	}
	return explainedError{refusal, e}
}

type explainedError struct {
	error
	effects weakening.Effects
}

func (e explainedError) Error() string { return e.error.Error() + e.effects.Lines() }

func (e explainedError) Unwrap() error { return e.error }
