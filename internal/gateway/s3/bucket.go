package s3

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	defaultRegion = "us-east-1"
	bucketPageMax = 10000
)

// region returns the region of a bucket. Without a location, that is the region for which the client has signed.
func (r *request) region(c *bucketConfig) string {
	if r.caller == nil {
		return cmp.Or(c.Location, defaultRegion)
	}
	return cmp.Or(c.Location, r.signature.Region, defaultRegion)
}

// listBuckets serves ListBuckets. It lists the buckets on which the key itself has rights.
func (r *request) listBuckets() error {
	if r.caller == nil {
		return errAccessDenied
	}
	limit := bucketPageMax
	if value := r.query.Get("max-buckets"); value != "" {
		var err error
		if limit, err = strconv.Atoi(value); err != nil || limit < 1 || limit > bucketPageMax {
			return invalidArgument("max-buckets", value, "Argument max-buckets must be an integer between 1 and 10000.")
		}
	}
	prefix, after := r.query.Get("prefix"), r.query.Get("continuation-token")
	var page []*bucketConfig
	for _, name := range r.snapshot.names {
		if c := r.snapshot.buckets[name]; len(page) <= limit && name > after && strings.HasPrefix(name, prefix) && r.caller.knows(c) {
			page = append(page, c)
		}
	}
	x := newXML("ListAllMyBucketsResult")
	x.owner("Owner", owner{r.caller.AccessKey, r.caller.Name})
	x.open("Buckets")
	for _, c := range page[:min(limit, len(page))] {
		x.open("Bucket")
		x.text("Name", c.Name)
		x.time("CreationDate", c.Created.UnixNano())
		x.text("BucketRegion", r.region(c))
		x.close("Bucket")
	}
	x.close("Buckets")
	if len(page) > limit {
		x.text("ContinuationToken", page[limit-1].Name)
	}
	x.textIf("Prefix", prefix)
	return r.sendXML(x)
}

// createBucket serves CreateBucket.
func (r *request) createBucket() error {
	if r.caller == nil {
		return errAccessDenied
	}
	if admin.CheckBucketName(r.bucketName) != nil {
		return s3err.InvalidBucketName.New("The specified bucket is not valid.").With("BucketName", r.bucketName)
	}
	if name := r.header.Get("X-Amz-Object-Ownership"); name != "" {
		if err := checkOwnership(name, false, invalidArgument("x-amz-object-ownership", "", "Invalid x-amz-object-ownership header: "+name)); err != nil {
			return err
		}
	}
	o := admin.BucketOptions{Creator: &r.caller.S3Key, ObjectLock: r.isTrue("X-Amz-Bucket-Object-Lock-Enabled")}
	if err := r.readBucketConfiguration(&o); err != nil {
		return err
	}
	if r.snapshot.buckets[r.bucketName] != nil {
		return r.recreateBucket(&o)
	}
	if r.asksForPublicACL() {
		return errNoACLs
	}
	ctx, err := r.beginBucketChange()
	if err != nil {
		return err
	}
	_, err = r.server.admin.CreateBucket(ctx, r.bucketName, o)
	_ = r.refresh() // if it fails, a later request reads the records itself
	switch ashlar.KindOf(err) {
	case ashlar.Exist, ashlar.Busy:
		return r.recreateBucket(&o)
	case ashlar.Permission:
		return errAccessDenied
	case ashlar.TooBig:
		return s3err.TooManyBuckets.New("You have attempted to create more buckets than allowed")
	case ashlar.NotExist, ashlar.NotDir:
		return s3err.InvalidRequest.New("%v", err)
	}
	if err != nil {
		return err
	}
	r.describeBucket()
	return nil
}

func (r *request) describeBucket() {
	r.set("Location", "/"+r.bucketName)
	r.set("x-amz-bucket-arn", "arn:aws:s3:::"+r.bucketName)
}

// readBucketConfiguration reads the location and the tags from the optional body of CreateBucket.
func (r *request) readBucketConfiguration(o *admin.BucketOptions) error {
	data, err := r.readDocument(documentMax)
	if err != nil || len(data) == 0 {
		return err
	}
	var doc struct {
		LocationConstraint string
		Tags               []xmlTag      `xml:"Tags>Tag"`
		Unknown            s3xml.Unknown `xml:",any"`
	}
	if err := s3xml.Decode(data, "CreateBucketConfiguration", &doc); err != nil {
		return err
	}
	if len(doc.Unknown) > 0 {
		return s3err.NotImplemented.New("The element %.64q of a bucket's configuration is not supported.", doc.Unknown[0].XMLName.Local)
	}
	if o.Location = strings.TrimSpace(doc.LocationConstraint); admin.CheckBucketLocation(o.Location) != nil {
		return s3err.InvalidLocationConstraint.New("The specified location-constraint is not valid")
	}
	tags, err := checkTags(doc.Tags, bucketTagsMax)
	o.Tags = tagMap(tags)
	return err
}

// recreateBucket answers CreateBucket for a name that a bucket or a directory already has. Clients such as
// rclone create their bucket before each use, so the bucket counts as the caller's if it may use it.
//
// As in Amazon S3, the request succeeds only in us-east-1, and then resets the bucket's ACL. It does not
// succeed if it asks for a setting that the bucket may lack.
func (r *request) recreateBucket(o *admin.BucketOptions) error {
	c := r.snapshot.buckets[r.bucketName]
	if c == nil || !r.caller.knows(c) {
		return s3err.BucketAlreadyExists.New("The requested bucket name is not available. The bucket namespace is shared by all users "+
			"of the system. Please select a different name and try again.").With("BucketName", r.bucketName)
	}
	r.config = c
	owned := s3err.BucketAlreadyOwnedByYou.New("Your previous request to create the named bucket succeeded and you already own it.").
		With("BucketName", r.bucketName)
	if r.region(c) != defaultRegion || cmp.Or(o.Location, defaultRegion) != defaultRegion || len(o.Tags) > 0 || r.asksForPublicACL() {
		return owned
	}
	if o.ObjectLock {
		if s, err := r.settings(); err != nil {
			return err
		} else if !s.ObjectLock {
			return owned
		}
	}
	r.describeBucket()
	if c.PublicACL && r.allows(c, permission{action: actionPutBucketACL}) {
		return r.configure(http.StatusOK, func(b *admin.Bucket) { b.PublicACL = false })
	}
	return nil
}

// headBucket serves HeadBucket.
func (r *request) headBucket() error {
	r.set("x-amz-bucket-region", r.region(r.config))
	return r.authorize(permission{action: actionList, anyPrefix: true})
}

// getLocation serves GetBucketLocation.
func (r *request) getLocation() error {
	x := newXML("LocationConstraint")
	if region := r.region(r.config); region != defaultRegion {
		x.escape(region)
	}
	return r.sendXML(x)
}

// deleteBucket serves DeleteBucket.
func (r *request) deleteBucket() error {
	ctx, err := r.beginBucketChange()
	if err != nil {
		return err
	}
	err = r.server.admin.RemoveBucket(ctx, &r.config.Bucket, admin.RemoveBucketOptions{})
	if errors.Is(err, ashlar.NotEmpty) {
		return r.bucketNotEmpty()
	}
	return r.configured(err, http.StatusNoContent)
}

func (r *request) bucketNotEmpty() error {
	message := "The bucket you tried to delete is not empty"
	if s, err := r.settings(); err == nil && s.Versioning != wire.VersioningOff {
		message += ". You must delete all versions in the bucket."
	}
	return s3err.BucketNotEmpty.New("%s", message).With("BucketName", r.bucketName)
}

// settings reads the versioning state and the object lock of the bucket from the masters.
func (r *request) settings() (s wire.BucketSettings, err error) {
	var list wire.BucketList
	if err := r.server.conf.Store.Do(r.ctx, &wire.ListBuckets{From: r.config.Name, Limit: 1}, &list); err != nil {
		return s, err
	}
	if !slices.ContainsFunc(list.Buckets, func(b wire.BucketState) bool { return b.ID == r.config.ID }) {
		return s, r.explainMissingBucket()
	}
	return list.Buckets[0].Settings, nil
}
