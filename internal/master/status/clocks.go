package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// masterClocks reports the masters whose clocks differ from the cluster time, including the leader.
func (r *builder) masterClocks() {
	for _, c := range r.Clocks {
		r.clock(c.Node, c.Ahead)
	}
}

// clock reports a node whose clock differs from the cluster time, unless it is already reported.
func (r *builder) clock(node string, ahead time.Duration) {
	reported := func(p wire.Problem) bool { return p.Kind == wire.ProblemClockSkew && p.Node == node }
	if ahead.Abs() <= wire.ClockSkewMax || slices.ContainsFunc(r.s.Problems, reported) {
		return
	}
	where := "ahead of"
	if ahead < 0 {
		where = "behind"
	}
	r.problem(ofNode(wire.ProblemClockSkew, node), warning, fmt.Sprintf("the clock of node %s is %s %s the cluster time", node, ahead.Abs().Round(time.Second), where),
		fmt.Sprintf("check NTP on %s with `timedatectl` or `chronyc tracking`; if that clock is right, check the clocks of the masters; "+
			"S3 lifecycle rules expire objects early if the cluster time and a gateway's clock are ahead", node))
}
