package weakening

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
)

// Bucket compares two versions of a bucket.
func Bucket(was, now *admin.BucketInfo) (e Effects) {
	if !was.PublicRead && now.PublicRead {
		e.Addf("anyone can read the objects of bucket %s without a key", was.Name)
	}
	if !was.ACLs && now.ACLs {
		e.Addf("keys can publish the objects of bucket %s with ACLs", was.Name)
	}
	if !was.PublicACL && now.PublicACL {
		e.Addf("the ACL public-read lets anyone list bucket %s", was.Name)
	}
	if a, b := was.Block(), now.Block(); a.BlockPublicACLs && !b.BlockPublicACLs || a.IgnorePublicACLs && !b.IgnorePublicACLs ||
		a.BlockPublicPolicy && !b.BlockPublicPolicy || a.RestrictPublicBuckets && !b.RestrictPublicBuckets {
		e.Addf("changing the public access block of bucket %s may make objects public", was.Name)
	}
	if now.Owner != "" && (now.Owner != was.Owner || now.OwnerID != was.OwnerID) {
		e.Addf("the key %s becomes the owner of bucket %s", now.Owner, was.Name)
	}
	if now.PolicyByOwner && (!was.PolicyByOwner || now.Policy != was.Policy || now.Owner != was.Owner) {
		e.Addf("policy_by_owner lets anonymous clients act as the owner of bucket %s under a policy that the owner has not set", was.Name)
	}
	for _, key := range missingFrom(was.PolicyKeys, now.PolicyKeys) {
		e.grantf(true, "the policy of bucket %s also applies to the access key %s", was.Name, key)
	}
	for _, w := range policy.Widenings(was.Policy, now.Policy, was.Name) {
		switch {
		case w.Deny:
			e.Addf("the policy of bucket %s loses or narrows its Deny statement %d", was.Name, w.Statement)
		default:
			e.grantf(w.NewKeys, "statement %d of the new policy of bucket %s allows more than the present policy", w.Statement, was.Name)
		}
	}
	a, b := was.Retention, now.Retention
	if 365*b.Years+b.Days < 365*a.Years+a.Days || a.Mode == admin.RetentionCompliance && b.Mode != a.Mode {
		e.Addf("changing the default retention from %s to %s protects new objects less", a.String(), b.String())
	}
	return append(e, ObjectLock(was, now)...)
}

// ObjectLock reports the changes of a bucket's object lock that nobody can undo. was is empty for a new bucket.
func ObjectLock(was, now *admin.BucketInfo) (e Effects) {
	if now.ObjectLock && !was.ObjectLock {
		e.Noticef("object lock and versioning can never be turned off for bucket %s", now.Name)
	}
	days := func(r admin.Retention) uint32 {
		if r.Mode != admin.RetentionCompliance {
			return 0
		}
		return 365*r.Years + r.Days
	}
	if n := days(now.Retention); n > days(was.Retention) {
		e.addf(Effect{Loss: true, Notice: n <= plainComplianceDays},
			"with the retention %s, nobody can delete a new object of bucket %s or free its space for %d days, not even an administrator", now.Retention.String(), now.Name, n)
	}
	return e
}

// plainComplianceDays is the longest default retention in compliance mode that needs no --force.
const plainComplianceDays = 366

// NestedBucket reports that a new bucket takes its directory away from the bucket around it.
func NestedBucket(others []admin.BucketInfo, volume, dir string, hasFiles bool) (e Effects) {
	var outer *admin.BucketInfo
	for i := range others {
		b := &others[i]
		if b.Volume == volume && b.Path != dir && strings.HasPrefix(dir, strings.TrimSuffix(b.Path, "/")+"/") && (outer == nil || len(b.Path) > len(outer.Path)) {
			outer = b
		}
	}
	if outer != nil {
		prefix := strings.TrimPrefix(dir[len(outer.Path):], "/") + "/"
		e.addf(Effect{Loss: true, Notice: !hasFiles}, "clients of bucket %s can no longer list, read or write its objects below %s", outer.Name, prefix)
	}
	return e
}

// MaxRetention compares two values of the longest object lock, in days.
func MaxRetention(was, now uint32) (e Effects) {
	if now > was {
		e.Addf("S3 clients can lock objects for %d days instead of %d", now, was)
	}
	return e
}

// Proxies compares two lists of trusted proxies. A new proxy weakens nothing until the cluster has a bucket or an S3 key.
func Proxies(ctx context.Context, docs ashlar.DocumentReader, was, now []netip.Prefix) (e Effects, _ error) {
	if slices.ContainsFunc(was, func(p netip.Prefix) bool { return !within(now, p) }) {
		e.Addf("clients behind a removed proxy would get that proxy's address in access rules")
	}
	added := slices.DeleteFunc(slices.Clone(now), func(p netip.Prefix) bool { return within(was, p) })
	for _, prefix := range []string{admin.BucketDocuments, admin.S3KeyDocuments} {
		rules, _, err := docs.Documents(ctx, prefix)
		if err != nil {
			return nil, err
		}
		for _, p := range added {
			if len(rules) > 0 {
				e.Addf("the proxy %s can claim any client address in access rules", p.String())
			}
		}
	}
	return e, nil
}
