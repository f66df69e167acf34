package s3

import (
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
)

// Clients ask about features that the server does not have. The answers are those of an Amazon S3
// bucket that has ACLs disabled and the features turned off. A request to turn one on gets
// NotImplemented.

const ownerEnforced = "BucketOwnerEnforced"

var (
	errNoEncryption        = s3err.ServerSideEncryptionConfigurationNotFoundError.New("The server side encryption configuration was not found")
	errNoPublicAccessBlock = s3err.NoSuchPublicAccessBlockConfiguration.New("The public access block configuration was not found")
	errNoReplication       = s3err.ReplicationConfigurationNotFoundError.New("The replication configuration was not found")
	errNoWebsite           = s3err.NoSuchWebsiteConfiguration.New("The specified bucket does not have a website configuration")
	errACL                 = s3err.NotImplemented.New("ACLs are not supported. Use a bucket policy.")
)

func noConfiguration(e *s3err.Error) func(*request) error {
	return func(r *request) error { return e.With("BucketName", r.bucketName) }
}

func emptyConfiguration(root string) func(*request) error {
	return func(r *request) error { return r.sendXML(newXML(root)) }
}

// getRequestPayment serves GetBucketRequestPayment.
func (r *request) getRequestPayment() error {
	x := newXML("RequestPaymentConfiguration")
	x.text("Payer", "BucketOwner")
	return r.sendXML(x)
}

// checkCannedACL accepts the canned ACLs that grant nothing to anyone but the owner.
func checkCannedACL(name string) error {
	switch name {
	case "", "private", "bucket-owner-full-control", "bucket-owner-read":
		return nil
	case "public-read", "public-read-write", "authenticated-read", "aws-exec-read", "log-delivery-write":
		return errACL
	}
	return invalidArgument("x-amz-acl", name, "The canned ACL is unknown.")
}

// checkACLTarget fails if the request is about an object that does not exist.
func (r *request) checkACLTarget() error {
	if r.key == "" {
		return nil
	}
	o, err := r.headObject()
	if err == nil {
		r.setVersion(o)
	}
	return err
}

// getACL serves GetBucketAcl and GetObjectAcl.
func (r *request) getACL() error {
	if err := r.checkACLTarget(); err != nil {
		return err
	}
	x, owner := newXML("AccessControlPolicy"), r.snapshot.ownerOf(r.config)
	x.owner("Owner", owner)
	x.open("AccessControlList")
	x.open("Grant")
	x.open(`Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"`)
	x.text("ID", owner.id)
	x.text("DisplayName", owner.name)
	x.close("Grantee")
	x.text("Permission", "FULL_CONTROL")
	x.close("Grant")
	x.close("AccessControlList")
	return r.sendXML(x)
}

// putACL serves PutBucketAcl and PutObjectAcl. It accepts only the ACL that getACL returns.
func (r *request) putACL() error {
	data, err := r.readDocument(documentMax)
	if err != nil {
		return err
	}
	switch canned := r.header.Get("X-Amz-Acl") != ""; {
	case canned && len(data) > 0:
		return s3err.UnexpectedContent.New("This request does not support content")
	case !canned && len(data) == 0:
		return s3err.MissingSecurityHeader.New("Your request was missing a required header").With("MissingHeaderName", "x-amz-acl")
	case !canned:
		var doc struct {
			Owner  struct{ ID string }
			Grants []struct {
				Grantee    struct{ ID string }
				Permission string
			} `xml:"AccessControlList>Grant"`
		}
		if s3xml.Decode(data, "AccessControlPolicy", &doc) != nil {
			return s3err.MalformedACLError.New("%s", errMalformedXML.Message)
		}
		id := r.snapshot.ownerOf(r.config).id
		if len(doc.Grants) != 1 || doc.Grants[0].Grantee.ID != id || doc.Grants[0].Permission != "FULL_CONTROL" || doc.Owner.ID != "" && doc.Owner.ID != id {
			return errACL
		}
	}
	return r.checkACLTarget()
}

// getOwnership serves GetBucketOwnershipControls.
func (r *request) getOwnership() error {
	x := newXML("OwnershipControls")
	x.open("Rule")
	x.text("ObjectOwnership", ownerEnforced)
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
	return checkOwnership(doc.Rules[0].ObjectOwnership, errMalformedXML)
}

// checkOwnership accepts the ownership that disables ACLs. It returns unknown for an invalid name.
func checkOwnership(name string, unknown error) error {
	switch name {
	case ownerEnforced:
		return nil
	case "BucketOwnerPreferred", "ObjectWriter":
		return errACL
	}
	return unknown
}
