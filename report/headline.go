package report

import (
	"fmt"
	"strings"
)

// Headline returns the health for a person to read. It is a bare "ok" only if the loss of any one
// failure domain loses nothing. A cluster that is configured without redundancy gets a headline such as
// "ok, but no redundancy: only one master". Programs should use Health.
func (s *Status) Headline() string {
	var causes, pools []string
	voters := 0
	for _, m := range s.Masters {
		if !m.Learner {
			voters++
		}
	}
	if voters == 1 {
		causes = append(causes, "only one master")
	}
	for _, p := range s.Pools {
		if p.Replicas == 1 && p.Groups > 0 {
			pools = append(pools, p.Name)
		}
	}
	if len(pools) == 1 {
		causes = append(causes, "only one replica in pool "+pools[0])
	} else if len(pools) > 1 {
		causes = append(causes, fmt.Sprintf("only one replica in %d pools", len(pools)))
	}
	if s.Health != "ok" || len(causes) == 0 {
		return s.Health
	}
	return "ok, but no redundancy: " + strings.Join(causes, ", ")
}
