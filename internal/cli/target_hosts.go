package cli

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
)

// This file finds the iSCSI hosts that a change to a file or an image would harm.

// lunSelector selects LUNs by their source.
type lunSelector func(source string) bool

// lunsBelow selects the LUNs of a file, or of the files in a directory.
func lunsBelow(r remote) lunSelector {
	top := r.volume + ":" + path.Join("/", r.name)
	return func(source string) bool {
		return source == top || strings.HasPrefix(source, strings.TrimSuffix(top, "/")+"/")
	}
}

// lunsOf selects the LUNs of one image or file.
func lunsOf(source string) lunSelector {
	return func(s string) bool { return s == source }
}

func anyOf(all []lunSelector) lunSelector {
	return func(source string) bool {
		return slices.ContainsFunc(all, func(selects lunSelector) bool { return selects(source) })
	}
}

// lunEffects describes what happens to the selected LUNs, with the hosts that are logged in. what completes
// "LUN 1 of target T ...". A key that may not read the targets gets no effects.
func (g *global) lunEffects(ctx context.Context, selects lunSelector, what string) (e weakening.Effects, err error) {
	err = g.admin(func(conn *admin.Conn) error {
		targets, err := state.ReadAll[admin.Target](ctx, conn, "target/")
		if err == nil {
			e = weakening.SourceChange(targets, selects, what, func() ([]ashlar.TargetSession, error) { return conn.AllTargetSessions(ctx) })
		}
		return err
	})
	if errors.Is(err, ashlar.Permission) {
		return nil, nil
	}
	return e, err
}

// lunFails is the effect of deleting or replacing the file of a LUN.
const lunFails = "stops working until you remove it and add it again, which gives it a new WWID"

// withEffects adds effects to the text of a refusal.
func withEffects(refusal error, e weakening.Effects) error {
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
