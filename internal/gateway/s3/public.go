package s3

import (
	"errors"
	"net/http"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the rights that a bucket gives to everyone, and the public access block that limits them.

// keysOnly are the actions that a right for everyone never covers, because they decide what is public.
var keysOnly = setOf(actionPutACL, actionPutVersionACL, actionPutBucketACL, actionPutBlock)

// delegable are the actions for which the owner's policy lends the owner's user to everyone.
var delegable = setOf(actionPut, actionDelete, actionDeleteVersion, actionAbort)

// publicView is view for a caller who has no right of its own. decision is the policy's result.
func (r *request) publicView(c *bucketConfig, p *permission, decision policy.Decision) (*bucket.Bucket, error) {
	if !c.grantsToEveryone(decision, p.action) {
		if granted, err := r.aclGrants(c, p); err != nil {
			return nil, err
		} else if !granted {
			return nil, errAccessDenied
		}
	}
	anonymous, owner := r.conn.session.Bucket(c.ref(false), nobody), r.snapshot.byName[c.Owner]
	if !c.PolicyByOwner || !delegable[p.action] || owner == nil || !owner.Owns(&c.Bucket) {
		return anonymous, nil
	}
	// The owner cannot make its directories writable over S3. A file or directory that the user nobody
	// cannot read stays protected.
	switch _, err := anonymous.Head(r.ctx, wire.GetObject{Key: p.key, Version: p.version}); {
	case errors.Is(err, ashlar.Permission):
		return anonymous, nil
	case err != nil && !isMissing(err, wire.SubjectKey) && !isMissing(err, wire.SubjectVersion):
		return nil, err
	}
	cred, asOwner := owner.Cred()
	return r.conn.session.Bucket(c.ref(asOwner), cred), nil
}

// grantsToEveryone reports whether the policy's decision or the setting PublicRead allows an action to any caller.
func (c *bucketConfig) grantsToEveryone(decision policy.Decision, action string) bool {
	if decision == policy.Deny || keysOnly[action] {
		return false
	}
	restricted := c.Block().RestrictPublicBuckets
	return decision == policy.Allow && (!restricted || !c.policy.Public()) || c.PublicRead && action == actionGet && !restricted
}

func blocked(setting string) error {
	return s3err.AccessDenied.New("Access Denied by the setting %s of the bucket's public access block.", setting)
}

// getPublicAccessBlock serves GetPublicAccessBlock.
func (r *request) getPublicAccessBlock() error {
	b := r.config.PublicAccessBlock
	if b == nil {
		return s3err.NoSuchPublicAccessBlockConfiguration.New("The public access block configuration was not found").With("BucketName", r.bucketName)
	}
	x := newXML("PublicAccessBlockConfiguration")
	x.flag("BlockPublicAcls", b.BlockPublicACLs)
	x.flag("IgnorePublicAcls", b.IgnorePublicACLs)
	x.flag("BlockPublicPolicy", b.BlockPublicPolicy)
	x.flag("RestrictPublicBuckets", b.RestrictPublicBuckets)
	return r.sendXML(x)
}

func parsePublicAccessBlock(data []byte) (*admin.PublicAccessBlock, error) {
	var doc struct {
		BlockPublicAcls, IgnorePublicAcls, BlockPublicPolicy, RestrictPublicBuckets bool

		Unknown s3xml.Unknown `xml:",any"`
	}
	if err := s3xml.Decode(data, "PublicAccessBlockConfiguration", &doc); err != nil {
		return nil, err
	}
	if len(doc.Unknown) > 0 {
		return nil, s3xml.Malformed("the element %.64q is unknown", doc.Unknown[0].XMLName.Local)
	}
	return &admin.PublicAccessBlock{
		BlockPublicACLs: doc.BlockPublicAcls, IgnorePublicACLs: doc.IgnorePublicAcls,
		BlockPublicPolicy: doc.BlockPublicPolicy, RestrictPublicBuckets: doc.RestrictPublicBuckets,
	}, nil
}

// putPublicAccessBlock serves PutPublicAccessBlock.
func (r *request) putPublicAccessBlock() error {
	data, err := r.readDocument(documentMax)
	if err != nil {
		return err
	}
	block, err := parsePublicAccessBlock(data)
	if err != nil {
		return err
	}
	return r.configure(http.StatusOK, func(b *admin.Bucket) { b.PublicAccessBlock = block })
}

// deletePublicAccessBlock serves DeletePublicAccessBlock.
func (r *request) deletePublicAccessBlock() error {
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.PublicAccessBlock = nil })
}
