package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// expiryNotice is how long before its expiry a key is reported.
	expiryNotice = 14 * 24 * time.Hour
	// inUseFor is how long after its last use a key counts as in use. It covers monthly jobs.
	inUseFor = 32 * 24 * time.Hour
)

func checkKeys(ctx context.Context, c *admin.Conn, _ *Report) ([]wire.Problem, error) {
	now := time.Now()
	keys, err := c.ExpiringKeys(ctx, now.Add(expiryNotice))
	return keyProblems(keys, now), err
}

// keyProblems reports the keys that are in use. Their expiry is near or past.
func keyProblems(keys []admin.Key, now time.Time) (out []wire.Problem) {
	slices.SortStableFunc(keys, func(a, b admin.Key) int { return a.Expires.Compare(b.Expires) })
	for _, k := range keys {
		if now.Sub(k.LastUsed) > inUseFor || !k.Expires.After(now) {
			continue
		}
		what := fmt.Sprintf("key %s is in use, and expires at %s", k.Name, k.Expires.UTC().Format(time.DateTime+" MST"))
		if k.Owner != "" {
			what += "; its owner is " + k.Owner
		}
		out = append(out, wire.Problem{
			Severity: "warning", Kind: wire.ProblemKeyExpiring, Subject: k.Name, What: what,
			Next: fmt.Sprintf("extend it with `ashlar key set %s --expires 90d --force`, or give its clients a new key and revoke this one", k.Name),
		})
	}
	return out
}
