package admin

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// ExtendsExpiry reports whether a key lasts longer with the expiry now than with the expiry was.
func ExtendsExpiry(now, was time.Time) bool { return !was.IsZero() && (now.IsZero() || now.After(was)) }

// Gains describes each right that the key has, and that its earlier state lacks.
func (k *S3Key) Gains(was *S3Key) (gains []string) {
	add := func(applies bool, format string, a ...any) {
		if applies {
			gains = append(gains, fmt.Sprintf(format, a...))
		}
	}
	for _, entry := range k.Buckets {
		add(!slices.ContainsFunc(was.Buckets, func(old string) bool { return coversEntry(old, entry) }), "the key could use bucket %s", entry)
	}
	newNetwork := slices.ContainsFunc(k.From, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(was.From, func(old netip.Prefix) bool { return old.Bits() <= p.Bits() && old.Contains(p.Addr()) })
	})
	cred, asOwner := k.Cred()
	oldCred, wasOwner := was.Cred()
	add(was.ReadOnly && !k.ReadOnly, "the key could write")
	add(was.DataOnly && !k.DataOnly, "the key could configure buckets")
	add(len(was.From) > 0 && (len(k.From) == 0 || newNetwork), "the key would work from more addresses")
	add(asOwner != wasOwner || cred.UID != oldCred.UID || cred.GID != oldCred.GID, "the key would act as another user")
	add(k.CreateIn != "" && k.CreateIn != was.CreateIn, "the key could create buckets in %s", k.CreateIn)
	add(k.BypassGovernance && !was.BypassGovernance, "the key could bypass governance retention")
	add(ExtendsExpiry(k.Expires, was.Expires), "the key would stay valid for longer")
	return gains
}

// coversEntry reports whether one entry of S3Key.Buckets includes another.
func coversEntry(outer, inner string) bool {
	bucket, prefix, _ := strings.Cut(outer, "/")
	innerBucket, innerPrefix, _ := strings.Cut(inner, "/")
	return outer == AllBuckets || bucket == innerBucket && strings.HasPrefix(innerPrefix, prefix)
}
