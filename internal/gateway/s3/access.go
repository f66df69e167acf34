package s3

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The actions that more than the routes refer to.
const (
	actionGet            = "s3:GetObject"
	actionGetVersion     = "s3:GetObjectVersion"
	actionPut            = "s3:PutObject"
	actionDelete         = "s3:DeleteObject"
	actionDeleteVersion  = "s3:DeleteObjectVersion"
	actionGetTags        = "s3:GetObjectTagging"
	actionGetVersionTags = "s3:GetObjectVersionTagging"
	actionPutTags        = "s3:PutObjectTagging"
	actionGetRetention   = "s3:GetObjectRetention"
	actionPutRetention   = "s3:PutObjectRetention"
	actionGetLegalHold   = "s3:GetObjectLegalHold"
	actionPutLegalHold   = "s3:PutObjectLegalHold"
	actionPutACL         = "s3:PutObjectAcl"
	actionPutVersionACL  = "s3:PutObjectVersionAcl"
	actionAbort          = "s3:AbortMultipartUpload"
	actionBypass         = "s3:BypassGovernanceRetention"

	actionList         = "s3:ListBucket"
	actionListVersions = "s3:ListBucketVersions"
	actionListUploads  = "s3:ListBucketMultipartUploads"
	actionLocation     = "s3:GetBucketLocation"
	actionDeleteBucket = "s3:DeleteBucket"
	actionPutBucketACL = "s3:PutBucketAcl"
	actionPutBlock     = "s3:PutBucketPublicAccessBlock"
	actionGetPolicy    = "s3:GetBucketPolicy"
	actionPutPolicy    = "s3:PutBucketPolicy"
	actionDeletePolicy = "s3:DeleteBucketPolicy"
)

var nobody = ashlar.Cred{UID: ashlar.Nobody, GID: ashlar.Nobody}

// authenticate verifies the signature, if there is one, and sets the caller.
func (r *request) authenticate() error {
	if r.signature == nil {
		return nil
	}
	id := r.signature.AccessKey
	if r.snapshot.keys[id] == nil { // it may be a moment old
		if err := r.refresh(); err != nil {
			return err
		}
	}
	k := r.snapshot.keys[id]
	if k == nil {
		return invalidAccessKey(id)
	}
	if err := r.signature.Verify(r.in, k.secret, r.hostBucket); err != nil {
		return err
	}
	if k.Expired(r.now()) {
		return s3err.AccessDenied.New("Access Denied because the key expired at %s.", k.Expires.Format(time.RFC3339))
	}
	if !k.Admits(r.origin.addr) {
		return s3err.AccessDenied.New("Access Denied because the key must not be used from the address %s.", r.origin.addr)
	}
	r.caller = k
	r.server.keyUses.Note(k.ref)
	if !r.conn.admit(false) {
		return errSlowDown
	}
	return nil
}

// permission is an action on a bucket or an object, with the facts that a policy can test.
type permission struct {
	action  string
	key     string // empty for the bucket
	version wire.VersionID
	prefix  string // of a listing
	// anyPrefix makes the rights on a part of the bucket enough.
	anyPrefix bool
	tags      []wire.Pair     // that the request sets
	lock      wire.ObjectLock // that the request sets
	// object is the existing version. It is looked up if it is nil and its tags or its ACL matter.
	object *wire.BucketObject
}

// permission returns the permission that the operation needs.
func (r *request) permission() permission {
	p := permission{action: r.op.action, key: r.key, version: r.version, prefix: r.query.Get("prefix")}
	if r.version != wire.LatestVersion {
		p.action = r.op.versionAction
	}
	return p
}

// authorize checks a permission in the bucket of the request, and sets the caller's view of it.
func (r *request) authorize(p permission) (err error) {
	if r.bucket, err = r.view(r.config, p); err != nil {
		return err
	}
	if !r.conn.admit(r.caller == nil) {
		return errSlowDown
	}
	return nil
}

// reauthorize checks a permission again with the version that is actually read. Its tags and its ACL may
// differ from those that the first check has seen.
func (r *request) reauthorize(c *bucketConfig, p permission, o *wire.BucketObject) error {
	if p.object = o; (c.policy.NeedsExistingTags() || c.ACLs) && !r.allows(c, p) {
		return errAccessDenied
	}
	return nil
}

// allows reports whether the caller has a permission.
func (r *request) allows(c *bucketConfig, p permission) bool {
	_, err := r.view(c, p)
	return err == nil
}

// view checks a permission, and returns the bucket with the identity that the caller has for it.
func (r *request) view(c *bucketConfig, p permission) (*bucket.Bucket, error) {
	k := r.caller
	if k != nil && !strings.HasPrefix(p.action, "s3:Get") && !strings.HasPrefix(p.action, "s3:List") {
		switch {
		case k.ReadOnly:
			return nil, s3err.AccessDenied.New("Access Denied because the key is read-only.")
		case k.DataOnly && !changesData(p.action) && !k.Owns(&c.Bucket):
			return nil, s3err.AccessDenied.New("Access Denied because the key is data-only, so it cannot configure buckets. " +
				"An administrator can allow that with `ashlar key set NAME --configure --force`.")
		}
	}
	decision, selected, err := r.decide(c, &p)
	switch {
	case err != nil:
		return nil, err
	case decision == policy.Deny:
		return nil, errAccessDenied
	case k != nil && (selected || k.grants(c, &p)):
		cred, asOwner := k.Cred()
		return r.conn.session.Bucket(c.ref(asOwner), cred), nil
	}
	return r.publicView(c, &p, decision) // a public right gives a key no more than it gives an anonymous client
}

// changesData reports whether an action changes objects or uploads, and not the configuration of their bucket.
func changesData(action string) bool {
	return strings.HasPrefix(action, actionPut) || strings.HasPrefix(action, actionDelete) || action == actionBypass || action == actionAbort
}

// grants reports whether the key has a permission without the help of a policy.
func (k *accessKey) grants(c *bucketConfig, p *permission) bool {
	switch {
	case k.Owns(&c.Bucket):
		return true
	case p.action == actionDeleteBucket, p.action == actionBypass && !k.BypassGovernance:
		return false
	}
	name := p.key
	switch {
	case p.anyPrefix, p.action == actionLocation: // clients ask these before they use a bucket
		return k.knows(c)
	case p.action == actionList, p.action == actionListVersions, p.action == actionListUploads:
		name = p.prefix
	}
	return slices.ContainsFunc(k.Prefixes(&c.Bucket), func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// knows reports whether the key has rights on at least a part of a bucket. The key may be nil.
func (k *accessKey) knows(c *bucketConfig) bool { return k != nil && len(k.Prefixes(&c.Bucket)) > 0 }

// decide evaluates the policy of a bucket. selected is true if the policy allows the request to the
// caller's key in particular.
func (r *request) decide(c *bucketConfig, p *permission) (decision policy.Decision, selected bool, err error) {
	if c.Policy == "" {
		return policy.None, false, nil
	}
	// As in Amazon S3, a policy can neither lock out the owner nor be handed to anonymous callers.
	onPolicy := p.action == actionGetPolicy || p.action == actionPutPolicy || p.action == actionDeletePolicy
	switch {
	case onPolicy && (r.caller == nil || r.caller.Owns(&c.Bucket) || c.badPolicy):
		return policy.None, false, nil
	case c.badPolicy:
		return policy.Deny, false, nil
	}
	q := policy.Request{
		Action: p.action, Bucket: c.Name, Key: p.key, Source: r.origin.addr, Time: r.now(),
		Header: r.header, Query: r.policyQuery(p), RequestTags: p.tags, Lock: p.lock,
		Secure: r.origin.secure, TLSVersion: r.origin.tlsVersion,
	}
	if r.caller != nil {
		q.KeyName, q.AccessKey = r.caller.Name, r.caller.AccessKey
		q.SignatureVersion, q.AuthType, q.Signed = r.signature.Version, r.signature.AuthType, r.signature.Time
	}
	if p.object == nil && p.key != "" && c.policy.NeedsExistingTags() {
		p.object, err = r.conn.session.Bucket(c.ref(false), ashlar.Cred{}).Head(r.ctx, wire.GetObject{Key: p.key, Version: p.version})
		if err != nil && !isMissing(err, wire.SubjectKey) && !isMissing(err, wire.SubjectVersion) {
			return policy.Deny, false, err
		}
	}
	if p.object != nil {
		q.ExistingTags = p.object.Info.Tags
	}
	if decision = c.policy.Evaluate(&q); decision == policy.Allow && r.caller != nil && !r.caller.NamedInPolicy(&c.Bucket) {
		q.KeyName = policy.UnknownKey // the name still counts where it denies
		decision = c.policy.Evaluate(&q)
	}
	if decision != policy.Allow {
		return decision, false, nil
	}
	if selected = c.policy.SelectsCaller(&q); onPolicy && !selected { // the key could add its own name
		return policy.None, false, nil
	}
	return policy.Allow, selected, nil
}

// policyQuery returns the query with the version and the prefix of a permission. They differ from those
// of the request for the source of a copy, for example.
func (r *request) policyQuery(p *permission) url.Values {
	q := url.Values{}
	maps.Copy(q, r.query)
	if q.Del("versionId"); p.version != wire.LatestVersion {
		q.Set("versionId", formatVersion(p.version))
	}
	if p.prefix != "" {
		q.Set("prefix", p.prefix)
	} else if q.Has("prefix") {
		q.Set("prefix", "")
	}
	return q
}

// mayLearnAbsence reports whether the caller is told that a key does not exist. As in Amazon S3 that
// takes the right to list it.
func (r *request) mayLearnAbsence(c *bucketConfig, key string) bool {
	return r.allows(c, permission{action: actionList, prefix: key})
}

// bypasses reports whether the request asks to bypass governance retention, and may do so.
func (r *request) bypasses(key string, version wire.VersionID) bool {
	return r.isTrue("X-Amz-Bypass-Governance-Retention") && r.allows(r.config, permission{action: actionBypass, key: key, version: version})
}
