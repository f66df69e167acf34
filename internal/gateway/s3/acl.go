package s3

import (
	"errors"
	"net/http"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An ACL is private or public-read. As in Amazon S3, public-read lets anyone read an object, or list
// a bucket. It counts only while the bucket's setting ACLs is on, which no S3 request can change.

const (
	aclHeader  = "X-Amz-Acl"
	publicRead = "public-read"
	allUsers   = "http://acs.amazonaws.com/groups/global/AllUsers"

	ownerEnforced  = "BucketOwnerEnforced" // ACLs are off
	ownerPreferred = "BucketOwnerPreferred"
)

var (
	errOtherACL = s3err.NotImplemented.New("Only the ACLs private and public-read are supported. Use a bucket policy.")
	errNoACLs   = s3err.AccessControlListNotSupported.New("The bucket does not allow ACLs. An administrator can allow them with `ashlar bucket set NAME --acls --force`.")
)

// checkCannedACL refuses the canned ACLs that are unknown or unsupported.
func checkCannedACL(name string) error {
	switch name {
	case "", "private", "bucket-owner-full-control", "bucket-owner-read", publicRead:
		return nil
	case "public-read-write", "authenticated-read", "aws-exec-read", "log-delivery-write":
		return errOtherACL
	}
	return invalidArgument("x-amz-acl", name, "The canned ACL is unknown.")
}

func (r *request) asksForPublicACL() bool { return r.header.Get(aclHeader) == publicRead }

// publishes reports whether the request gives its object or bucket the ACL public-read. It fails if the bucket
// forbids that. p is the permission that the ACL would give to everyone. A bucket without ACLs accepts the ACL if
// everyone has p anyway, but does not store it.
func (r *request) publishes(p permission) (bool, error) {
	switch c := r.config; {
	case !r.asksForPublicACL():
		return false, nil
	case c.Block().BlockPublicACLs:
		return false, blocked("BlockPublicAcls")
	case c.ACLs:
		return true, nil
	case r.everyoneMay(c, p):
		return false, nil
	}
	return false, errNoACLs
}

// everyoneMay reports whether the policy or the setting PublicRead gives a permission to an anonymous
// client with an unknown address.
func (r *request) everyoneMay(c *bucketConfig, p permission) bool {
	decision := c.policy.Evaluate(&policy.Request{Action: p.action, Bucket: c.Name, Key: p.key, Secure: true, Time: r.now(), ExistingTags: p.tags})
	return c.grantsToEveryone(decision, p.action)
}

// aclGrants reports whether an ACL gives a permission to everyone. It looks up the object unless p has it.
func (r *request) aclGrants(c *bucketConfig, p *permission) (bool, error) {
	switch {
	case !c.HonorsACLs():
		return false, nil
	case p.action != actionGet: // not old versions, whose IDs can be guessed
		return p.action == actionList && c.PublicACL, nil
	}
	o := p.object
	if o == nil {
		var err error
		switch o, err = r.conn.session.Bucket(c.ref(false), nobody).Head(r.ctx, wire.GetObject{Key: p.key}); {
		case errors.Is(err, ashlar.Permission):
			return false, nil
		case isMissing(err, wire.SubjectKey) || err == nil && o.Marker: // if the object appears, reauthorize checks its ACL
			return r.mayLearnAbsence(c, p.key), nil
		case err != nil:
			return false, err
		}
	}
	return o.Info.Public(), nil
}

// getBucketACL serves GetBucketAcl.
func (r *request) getBucketACL() error { return r.sendACL(r.config.PublicACL) }

// getObjectACL serves GetObjectAcl.
func (r *request) getObjectACL() error {
	o, err := r.headObject()
	if err != nil {
		return err
	}
	r.setVersion(o)
	return r.sendACL(o.Info.Public())
}

// sendACL sends the ACL that is in effect.
func (r *request) sendACL(public bool) error {
	const grantee = `Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type=`
	x, owner := newXML("AccessControlPolicy"), r.snapshot.ownerOf(r.config)
	x.owner("Owner", owner)
	x.open("AccessControlList")
	x.open("Grant")
	x.open(grantee + `"CanonicalUser"`)
	x.text("ID", owner.id)
	x.text("DisplayName", owner.name)
	x.close("Grantee")
	x.text("Permission", "FULL_CONTROL")
	x.close("Grant")
	if public && r.config.HonorsACLs() {
		x.open("Grant")
		x.open(grantee + `"Group"`)
		x.text("URI", allUsers)
		x.close("Grantee")
		x.text("Permission", "READ")
		x.close("Grant")
	}
	x.close("AccessControlList")
	return r.sendXML(x)
}

// parseACL returns the canned ACL that equals an AccessControlPolicy document.
func parseACL(data []byte, ownerID string) (string, error) {
	var doc struct {
		Owner  struct{ ID string }
		Grants []struct {
			Grantee    struct{ ID, URI string }
			Permission string
		} `xml:"AccessControlList>Grant"`
	}
	if s3xml.Decode(data, "AccessControlPolicy", &doc) != nil {
		return "", s3err.MalformedACLError.New("%s", errMalformedXML.Message)
	}
	canned, hasOwner := "private", false
	for _, g := range doc.Grants {
		switch {
		case g.Grantee.ID == ownerID && g.Permission == "FULL_CONTROL":
			hasOwner = true
		case g.Grantee.URI == allUsers && g.Permission == "READ":
			canned = publicRead
		default:
			return "", errOtherACL
		}
	}
	if !hasOwner || doc.Owner.ID != "" && doc.Owner.ID != ownerID {
		return "", errOtherACL
	}
	return canned, nil
}

// readACL reads the ACL of PutBucketAcl or PutObjectAcl, and is otherwise like publishes.
func (r *request) readACL(p permission) (public bool, err error) {
	data, err := r.readDocument(documentMax)
	if err != nil {
		return false, err
	}
	switch hasHeader := r.header.Get(aclHeader) != ""; {
	case hasHeader && len(data) > 0:
		return false, s3err.UnexpectedContent.New("This request does not support content")
	case !hasHeader && len(data) == 0:
		return false, s3err.MissingSecurityHeader.New("Your request was missing a required header").With("MissingHeaderName", "x-amz-acl")
	case !hasHeader:
		canned, err := parseACL(data, r.snapshot.ownerOf(r.config).id)
		if err != nil {
			return false, err
		}
		r.header.Set(aclHeader, canned) // so that a document cannot evade a policy's condition on the header
		if err := r.authorize(r.permission()); err != nil {
			return false, err
		}
	}
	return r.publishes(p)
}

// putBucketACL serves PutBucketAcl.
func (r *request) putBucketACL() error {
	public, err := r.readACL(permission{action: actionList})
	if err != nil {
		return err
	}
	return r.configure(http.StatusOK, func(b *admin.Bucket) { b.PublicACL = public })
}

// putObjectACL serves PutObjectAcl.
func (r *request) putObjectACL() error {
	public, err := r.readACL(permission{action: actionGet, key: r.key})
	if err != nil {
		return err
	}
	o, err := r.headObject()
	if err != nil {
		return err
	}
	if o.Info.Public() != public {
		if err := r.mayCommit(); err != nil {
			return err
		}
		if o, err = r.bucket.SetACL(r.ctx, wire.SetObjectACL{Key: r.key, Version: r.version, Public: public}); err != nil {
			return err
		}
		if err := r.checkNotMarker(o); err != nil {
			return err
		}
	}
	r.setVersion(o)
	return r.sendStatus(http.StatusOK)
}

// getOwnership serves GetBucketOwnershipControls.
func (r *request) getOwnership() error {
	ownership := ownerEnforced
	if r.config.ACLs {
		ownership = ownerPreferred
	}
	x := newXML("OwnershipControls")
	x.open("Rule")
	x.text("ObjectOwnership", ownership)
	x.close("Rule")
	return r.sendXML(x)
}

// putOwnership serves PutBucketOwnershipControls.
func (r *request) putOwnership() error {
	var doc struct {
		Rules []struct{ ObjectOwnership string } `xml:"Rule"`
	}
	if err := r.readXML("OwnershipControls", &doc); err != nil {
		return err
	}
	if len(doc.Rules) != 1 {
		return errMalformedXML
	}
	return checkOwnership(doc.Rules[0].ObjectOwnership, r.config.ACLs, errMalformedXML)
}

// checkOwnership accepts an ownership that matches a bucket's setting ACLs. It returns unknown for an invalid name.
func checkOwnership(name string, acls bool, unknown error) error {
	switch wantsACLs := name == ownerPreferred || name == "ObjectWriter"; {
	case !wantsACLs && name != ownerEnforced:
		return unknown
	case wantsACLs && !acls:
		return errNoACLs
	case !wantsACLs && acls:
		return s3err.AccessDenied.New("Access Denied because only an administrator can turn ACLs off. Set IgnorePublicAcls in the public access block instead.")
	}
	return nil
}
