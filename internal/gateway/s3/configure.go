package s3

import (
	"context"
	"errors"
	"net/http"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/cors"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/lifecycle"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// beginBucketChange is mayCommit for a change of a bucket. The event log attributes the changes in the
// returned context to the client.
func (r *request) beginBucketChange() (context.Context, error) {
	if err := r.mayCommit(); err != nil {
		return r.ctx, err
	}
	client := &wire.S3Client{Key: "anonymous", Addr: r.origin.addr.String(), Operation: r.op.name}
	if r.caller != nil {
		client.Key = r.caller.Name
	}
	return masterconn.ForS3Client(r.ctx, client), nil
}

// configure edits the record of the bucket, and replies with status.
func (r *request) configure(status int, change func(*admin.Bucket)) error {
	ctx, err := r.beginBucketChange()
	if err != nil {
		return err
	}
	_, err = admin.ChangeBucket(ctx, r.server.admin, &r.config.Bucket, change)
	if errors.Is(err, ashlar.TooBig) {
		return s3err.InvalidRequest.New("The policy, CORS rules, lifecycle rules and tags of a bucket must not exceed %d bytes together.", admin.BucketRecordMax)
	}
	return r.configured(err, status)
}

// configured ends a change of the bucket's record. The next request to this gateway sees the change.
func (r *request) configured(err error, status int) error {
	if errors.Is(err, ashlar.NotExist) {
		return r.explainMissingBucket()
	} else if err != nil {
		return err
	}
	_ = r.refresh() // if it fails, the snapshot expires in a moment
	return r.sendStatus(status)
}

// preflight serves OPTIONS.
func (r *request) preflight() error { return r.config.cors.Preflight(r.header, r.out.Header()) }

// getCORS serves GetBucketCors.
func (r *request) getCORS() error {
	if r.config.CORS == "" {
		return s3err.NoSuchCORSConfiguration.New("The CORS configuration does not exist").With("BucketName", r.bucketName)
	}
	return r.send(http.StatusOK, xmlType, []byte(r.config.CORS))
}

// putCORS serves PutBucketCors.
func (r *request) putCORS() error {
	data, err := r.readDocument(cors.SizeMax)
	if err != nil {
		return err
	}
	c, err := cors.Parse(data)
	if err != nil {
		return err
	}
	return r.configure(http.StatusOK, func(b *admin.Bucket) { b.CORS = string(c.XML()) })
}

// deleteCORS serves DeleteBucketCors.
func (r *request) deleteCORS() error {
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.CORS = "" })
}

// getLifecycle serves GetBucketLifecycleConfiguration.
func (r *request) getLifecycle() error {
	if r.config.Lifecycle == "" {
		return s3err.NoSuchLifecycleConfiguration.New("The lifecycle configuration does not exist").With("BucketName", r.bucketName)
	}
	r.setTransitionMinimum()
	rules, _ := lifecycle.Split(r.config.Lifecycle)
	return r.send(http.StatusOK, xmlType, rules)
}

// setTransitionMinimum reports the default of a setting for transitions. There are no transitions, but
// the AWS provider of OpenTofu waits until it reads the value that it has sent.
func (r *request) setTransitionMinimum() {
	r.set("x-amz-transition-default-minimum-object-size", "all_storage_classes_128K")
}

// putLifecycle serves PutBucketLifecycleConfiguration.
func (r *request) putLifecycle() error {
	data, err := r.readDocument(lifecycle.SizeMax)
	if err != nil {
		return err
	}
	c, err := lifecycle.Parse(data)
	if err != nil {
		return err
	}
	r.setTransitionMinimum()
	var user lifecycle.User
	user.Cred, user.AsOwner = r.bucket.User()
	return r.configure(http.StatusOK, func(b *admin.Bucket) { b.Lifecycle = c.Stored(user) })
}

// deleteLifecycle serves DeleteBucketLifecycle.
func (r *request) deleteLifecycle() error {
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.Lifecycle = "" })
}

func (r *request) noPolicy() error {
	return s3err.NoSuchBucketPolicy.New("The bucket policy does not exist").With("BucketName", r.bucketName)
}

// getPolicy serves GetBucketPolicy.
func (r *request) getPolicy() error {
	if r.config.Policy == "" {
		return r.noPolicy()
	}
	return r.send(http.StatusOK, "application/json", []byte(r.config.Policy))
}

// putPolicy serves PutBucketPolicy.
func (r *request) putPolicy() error {
	if name := "X-Amz-Confirm-Remove-Self-Bucket-Access"; r.isTrue(name) {
		return headerNotImplemented(name)
	}
	data, err := r.readDocument(documentMax)
	if err != nil {
		return err
	}
	p, err := policy.Parse(data, r.bucketName)
	if err != nil {
		return err
	}
	if r.config.Block().BlockPublicPolicy && p.Public() {
		return blocked("BlockPublicPolicy")
	}
	keys, _, err := admin.ReadS3Keys(r.ctx, r.server.admin)
	if err != nil {
		return err
	}
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.SetPolicy(string(data), r.caller.Owns(b), keys) })
}

// deletePolicy serves DeleteBucketPolicy.
func (r *request) deletePolicy() error {
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.SetPolicy("", false, nil) })
}

// getPolicyStatus serves GetBucketPolicyStatus.
func (r *request) getPolicyStatus() error {
	if r.config.Policy == "" && !r.config.PublicRead {
		return r.noPolicy()
	}
	x := newXML("PolicyStatus")
	x.flag("IsPublic", r.config.PublicRead || r.config.policy.Public())
	return r.sendXML(x)
}
