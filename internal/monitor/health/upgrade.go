package health

import (
	"context"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// BeforeUpgrade returns the problems that a leader of the previous release and its gateways report, and the
// missing sources of LUNs and NFS exports. Unlike Complete, it fails if it cannot read a part.
func BeforeUpgrade(ctx context.Context, c *admin.Conn, st *wire.Status) ([]wire.Problem, error) {
	r := &Report{Status: st}
	gateways, err := checkGateways(ctx, c, r)
	if err != nil {
		return nil, err
	}
	references, err := readReferences(ctx, c)
	if err != nil {
		return nil, err
	}
	references = slices.DeleteFunc(references, func(r reference) bool {
		return !strings.HasPrefix(r.user, "LUN ") && !strings.HasPrefix(r.user, "NFS export ")
	})
	reports, err := state.ReadUnresolved(ctx, c)
	if err != nil {
		return nil, err
	}
	return CausesFirst(slices.Concat(st.Problems, gateways, sourceProblems(r, references, reports))), nil
}
