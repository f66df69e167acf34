package status

// tiers lists the cold tiers, and reports their problems.
func (r *report) tiers() {
	if r.Tiers == nil {
		return
	}
	for _, h := range r.Tiers.Health() {
		r.s.Tiers = append(r.s.Tiers, h.TierStatus)
	}
}
