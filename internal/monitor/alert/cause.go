package alert

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// level is how urgent something is. An alert is told again when it rises.
type level int

const (
	warning level = iota + 1
	critical
	unavailable
)

func (l level) String() string {
	if l >= critical {
		return "critical"
	}
	return "warning"
}

// urgent are the kinds that are critical although they put no replica at risk.
var urgent = []string{wire.ProblemDiskFailed, wire.ProblemDiskSMART, wire.ProblemBlocksLost, wire.ProblemAddressHomeless, wire.ProblemGatewaysNone}

func levelOf(p wire.Problem) level {
	switch {
	case p.Severity == "unavailable":
		return unavailable
	case p.Severity == "at risk" || slices.Contains(urgent, p.Kind):
		return critical
	}
	return warning
}

// The kinds of a family are ways to see one thing, the most telling first.
var (
	nodeAway = []string{wire.ProblemNodeDown, wire.ProblemMasterDown, wire.ProblemNodeSilent, wire.ProblemGatewaySilent}
	diskAway = []string{wire.ProblemDiskFailed, wire.ProblemDiskStalled, wire.ProblemDiskRefused, wire.ProblemDiskOffline}
	copies   = []string{wire.ProblemGroupsUnavailable, wire.ProblemGroupsStalled, wire.ProblemGroupsReadOnly, wire.ProblemGroupsOneCopy, wire.ProblemGroupsDegraded}
	shards   = []string{wire.ProblemShardsUnavailable, wire.ProblemShardsBlocked, wire.ProblemShardsDegraded}
	families = map[string][]string{"node": nodeAway, "disk": diskAway, "groups": copies, "shards": shards}
)

// unreadable reports whether a problem says that data is unavailable or lost, or may be.
func unreadable(p wire.Problem) bool {
	return levelOf(p) == unavailable || p.Kind == wire.ProblemShardsBlocked || p.Kind == wire.ProblemBlocksLost || p.Kind == wire.ProblemBlocksAmbiguous
}

// unserved reports whether a problem keeps clients from their data. The silence of a node or of a cause does not cover it.
func unserved(p wire.Problem) bool {
	return unreadable(p) || p.Kind == wire.ProblemGatewaysNone || p.Kind == wire.ProblemAddressHomeless
}

// familyOf returns the family of a kind, which may be the kind alone, and its place there.
func familyOf(kind string) (name string, place int) {
	for name, kinds := range families {
		if i := slices.Index(kinds, kind); i >= 0 {
			return name, i
		}
	}
	return kind, 0
}

// causes has, for each family that follows from something else, the families that it follows from.
var causes = map[string][]string{
	"groups":                    {"node", "disk", wire.ProblemNodeUnreached},
	"shards":                    {"node", "disk"},
	wire.ProblemTierPaused:      {"node", "disk", "groups", "shards"},
	wire.ProblemTierRetaining:   {"node", "disk", "groups"},
	wire.ProblemMastersNoSpare:  {"node", wire.ProblemMasterStopped, wire.ProblemMasterStuck, wire.ProblemMasterDamaged, wire.ProblemMasterWaiting},
	wire.ProblemGatewaysNoSpare: {"node"},
	wire.ProblemGatewaysNone:    {"node"},
	wire.ProblemAddressHomeless: {"node", wire.ProblemGatewayCheck},
}

// indirect are the effects that last as long as redundancy is missing. If they last longer, they have another cause.
var indirect = []string{wire.ProblemTierPaused, wire.ProblemTierRetaining}

// causeLag is how much later than its effects a cause may be seen: primaries miss a node before the leader does.
const causeLag = 30 * time.Second

// familyMax is how many alerts a family has of their own. Further problems share one.
const familyMax = 20

func keyOf(family, subject string) string { return strings.TrimSuffix(family+"/"+clip(subject), "/") }

func (a *alert) family() string {
	name, _, _ := strings.Cut(a.Key, "/")
	return name
}

// group gives each problem to an alert: causes to their own, effects to that of their cause.
func (s *alertState) group(problems []wire.Problem) {
	for _, a := range s.Alerts {
		a.own, a.effects = nil, nil
	}
	var effects, last []wire.Problem
	for _, p := range problems {
		p.What, p.Next = clip(p.What), clip(p.Next)
		switch family, _ := familyOf(p.Kind); {
		case slices.Contains(indirect, p.Kind):
			last = append(last, p)
		case causes[family] != nil:
			effects = append(effects, p)
		default:
			s.own(p)
		}
	}
	for _, p := range append(effects, last...) {
		all := s.causesOf(p)
		for _, a := range all {
			a.effects = append(a.effects, p)
		}
		if len(all) == 0 {
			s.own(p)
		}
	}
	for _, a := range s.Alerts {
		slices.SortStableFunc(a.own, func(p, q wire.Problem) int {
			_, i := familyOf(p.Kind)
			_, j := familyOf(q.Kind)
			return cmp.Compare(i, j)
		})
	}
}

func (s *alertState) find(key string) *alert {
	if i := slices.IndexFunc(s.Alerts, func(a *alert) bool { return a.Key == key }); i >= 0 {
		return s.Alerts[i]
	}
	return nil
}

// own gives a problem to the alert that is about it. One that begins goes last.
func (s *alertState) own(p wire.Problem) {
	family, _ := familyOf(p.Kind)
	key := keyOf(family, p.Subject)
	if !s.find(key).live() && s.crowded(family) {
		key = keyOf(family, "*")
	}
	a := cmp.Or(s.find(key), &alert{Key: key})
	if !a.live() {
		s.Alerts = append(slices.DeleteFunc(s.Alerts, func(o *alert) bool { return o == a }), a)
	}
	a.own = append(a.own, p)
}

func (s *alertState) crowded(family string) bool {
	n := 0
	for _, a := range s.Alerts {
		if a.live() && a.family() == family {
			n++
		}
	}
	rest := s.find(keyOf(family, "*"))
	return n >= familyMax || rest != nil && len(rest.Told) > 0
}

// causesOf returns the alerts that an effect is part of: the first that has it already, until the effect
// is over, and later causes while they stand. A new effect is that of the latest cause.
func (s *alertState) causesOf(p wire.Problem) (all []*alert) {
	family, _ := familyOf(p.Kind)
	if a := s.find(keyOf(family, p.Subject)); a.live() && a.Cause.Kind == p.Kind && (len(a.Told) > 0 || s.Clock-a.Began > causeLag) {
		return nil // it was there before any cause
	}
	var latest []*alert
	for _, a := range s.Alerts {
		// After an election all nodes are silent for a moment: that leaves nothing behind.
		lingers := a.Present && a.Cause.Kind != wire.ProblemNodeSilent && a.Cause.Kind != wire.ProblemGatewaySilent
		if slices.Contains(indirect, p.Kind) {
			lingers = len(a.effects) > 0
		}
		if len(a.own) == 0 && !lingers || !slices.Contains(causes[family], a.family()) {
			continue
		}
		if latest = []*alert{a}; all == nil && slices.Contains(a.Effects, p.Kind) || all != nil && len(a.own) > 0 {
			all = append(all, a)
		}
	}
	if all == nil {
		return latest
	}
	return all
}

// level is that of the worst problem that is not silenced, 0 if there is none. The silence of a
// cause is that of its effects too, as long as everything is served.
func (a *alert) level(silent map[string]bool) (l level) {
	if silent[All] {
		return 0
	}
	hushed := func(p wire.Problem) bool { return silent[p.Kind] || silent[p.Node] }
	cause := !strings.HasSuffix(a.Key, "/*") && hushed(a.Cause)
	for _, p := range slices.Concat(a.own, a.effects) {
		if unserved(p) && !silent[p.Kind] || !hushed(p) && !cause {
			l = max(l, levelOf(p))
		}
	}
	return l
}
