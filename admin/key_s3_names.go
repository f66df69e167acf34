package admin

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
)

// The owner and the policy of a bucket refer to S3 keys by name. Keys are never renamed, so a name is as good
// as an ID for the first key that has it. Any later key has ReusesName, and counts only where a bucket has its ID.
// An old record of a bucket therefore gives it nothing, whether it returns by a restore, a rollback or a file.

// SetPolicy replaces the policy, and binds its names to the keys that have them now. keys are the cluster's
// S3 keys. For byOwner, see PolicyByOwner.
func (b *Bucket) SetPolicy(policy string, byOwner bool, keys []S3Key) {
	b.Policy, b.PolicyByOwner, b.PolicyKeys = policy, byOwner, nil
	names := namesInPolicy(policy)
	for i := range keys {
		if k := &keys[i]; k.ReusesName && names.mayMean(k.Name) {
			b.PolicyKeys = append(b.PolicyKeys, k.AccessKey)
		}
	}
	slices.Sort(b.PolicyKeys)
}

// NamedInPolicy reports whether the key's name means this key in the policy of b, and not an earlier key.
func (k *S3Key) NamedInPolicy(b *Bucket) bool {
	return !k.ReusesName || slices.Contains(b.PolicyKeys, k.AccessKey)
}

// IsOwner reports whether the key is the owner of b. See also [S3Key.Owns].
func (k *S3Key) IsOwner(b *Bucket) bool {
	if b.OwnerID == "" {
		return b.Owner == k.Name && !k.ReusesName
	}
	return b.OwnerID == k.AccessKey
}

// CouldInherit reports whether the owner or the policy of b refers to an earlier key with the key's name.
func (k *S3Key) CouldInherit(b *Bucket) bool { return k.lacksOwnership(b) || k.lacksPolicy(b) }

func (k *S3Key) lacksOwnership(b *Bucket) bool { return b.Owner == k.Name && !k.IsOwner(b) }

func (k *S3Key) lacksPolicy(b *Bucket) bool {
	return !k.NamedInPolicy(b) && namesInPolicy(b.Policy).mayMean(k.Name)
}

// InheritS3Rights gives a key the buckets and the policy statements that refer to earlier keys with its name.
// It returns the names of the buckets that have changed.
func (c *Conn) InheritS3Rights(ctx context.Context, k *S3Key) (changed []string, _ error) {
	buckets, _, err := ReadBuckets(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, b := range buckets {
		if !k.CouldInherit(&b) {
			continue
		}
		_, err := ChangeBucket(ctx, c, &b, func(b *Bucket) {
			if k.lacksOwnership(b) {
				b.OwnerID = k.AccessKey
			}
			if k.lacksPolicy(b) {
				b.PolicyKeys = slices.Sorted(slices.Values(append(b.PolicyKeys, k.AccessKey)))
			}
		})
		if err != nil {
			return changed, err
		}
		changed = append(changed, b.Name)
	}
	return changed, nil
}

// policyNames are the references of a policy to the names of keys.
type policyNames struct {
	literal map[string]bool // in lower case, because a condition can ignore the case
	dynamic bool            // a variable or a condition uses the caller's name
}

func (n *policyNames) mayMean(name string) bool { return n.dynamic || n.literal[strings.ToLower(name)] }

func namesInPolicy(policy string) *policyNames {
	n := &policyNames{literal: map[string]bool{}}
	var document any
	if json.Unmarshal([]byte(policy), &document) == nil { // otherwise the gateways deny everything
		n.collect(document, false)
	}
	return n
}

// collect searches a part of a policy. listsKeys says that its strings are names or ARNs of keys.
func (n *policyNames) collect(part any, listsKeys bool) {
	const variable = "aws:username"
	switch part := part.(type) {
	case string:
		part = strings.ToLower(part)
		if n.dynamic = n.dynamic || strings.Contains(part, variable); listsKeys {
			n.literal[part[strings.LastIndex(part, "/")+1:]] = true
		}
	case []any:
		for _, element := range part {
			n.collect(element, listsKeys)
		}
	case map[string]any:
		for member, value := range part {
			testsName := strings.EqualFold(member, variable)
			n.dynamic = n.dynamic || testsName
			n.collect(value, listsKeys || testsName || strings.HasSuffix(member, "Principal"))
		}
	}
}

// namesInBuckets returns the buckets that refer to each name, which is in lower case.
func namesInBuckets(buckets []Bucket) map[string][]string {
	all := map[string][]string{}
	for _, b := range buckets {
		names := namesInPolicy(b.Policy).literal
		names[strings.ToLower(b.Owner)] = true
		for name := range names {
			all[name] = append(all[name], b.Name)
		}
	}
	return all
}

// reuses reports whether an earlier key may have had a name. Revocations before 0.16.0 have left no record,
// so any bucket that already refers to the name counts too.
func (s *S3KeyCreator) reuses(name string) bool {
	return s.revokedNames[name] || slices.ContainsFunc(s.referrers[strings.ToLower(name)], func(bucket string) bool { return !s.Trusted[bucket] })
}
