package siteconfig

import (
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

func TestPolicyByOwnerNeedsForceUnlessTheOwnerHasSetThePolicy(t *testing.T) {
	with := func(owner, policy string, byOwner bool) *bucket {
		return &bucket{admin.BucketInfo{Bucket: admin.Bucket{Owner: owner, Policy: policy, PolicyByOwner: byOwner}}}
	}
	for name, c := range map[string]struct {
		have, want *bucket
		risky      bool
	}{
		"a new bucket":   {nil, with("app", "a", true), false},
		"no change":      {with("app", "a", true), with("app", "a", true), false},
		"turned off":     {with("app", "a", true), with("app", "b", false), false},
		"turned on":      {with("app", "a", false), with("app", "a", true), true},
		"another policy": {with("app", "a", true), with("app", "b", true), true},
		"another owner":  {with("app", "a", true), with("other", "a", true), true},
	} {
		if effects, err := bucketKind.weakens(t.Context(), nil, c.want, c.have); err != nil || (len(effects) > 0) != c.risky {
			t.Errorf("%s: got %v, %v", name, effects, err)
		}
	}
}
