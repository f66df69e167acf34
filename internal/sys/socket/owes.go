package socket

import "time"

// Debt is since when the kernel of a connection's peer has acknowledged nothing of what it
// should; zero if it has all.
type Debt struct{ time.Time }

// Age returns how long that has been so now, from what Owes returned then.
func (d *Debt) Age(owes bool, last time.Duration, now time.Time) time.Duration {
	const exact = 10 * time.Millisecond // is how well last is known
	switch {
	case !owes:
		d.Time = time.Time{}
		return 0
	case d.IsZero() || now.Add(-last-exact).After(d.Time): // it lives, or did until now
		d.Time = now
	}
	return now.Sub(d.Time)
}
