package s3

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	errAccessDenied   = s3err.AccessDenied.New("Access Denied.")
	errIncompleteBody = s3err.IncompleteBody.New("You did not provide the number of bytes specified by the Content-Length HTTP header")
	errInvalidURI     = s3err.InvalidURI.New("Couldn't parse the specified URI.")
	errMalformedXML   = s3err.MalformedXML.New("The XML you provided was not well-formed or did not validate against our published schema.")
	errMissingBody    = s3err.MissingRequestBodyError.New("Request Body is empty")
	errMissingLength  = s3err.MissingContentLength.New("You must provide the Content-Length HTTP header.")
	errPrecondition   = s3err.PreconditionFailed.New("At least one of the pre-conditions you specified did not hold")
	errRequestTimeout = s3err.RequestTimeout.New("Your socket connection to the server was not read from or written to within the timeout period.")
	errSlowDown       = s3err.SlowDown.New("Please reduce your request rate.")
	errUnavailable    = s3err.ServiceUnavailable.New("The cluster cannot serve the request now. Please try again.")
)

func invalidArgument(name, value, message string) *s3err.Error {
	e := s3err.InvalidArgument.New("%s", message).With("ArgumentName", name)
	if value == "" {
		return e
	}
	return e.With("ArgumentValue", value)
}

func invalidAccessKey(id string) error {
	return s3err.InvalidAccessKeyID.New("The AWS Access Key Id you provided does not exist in our records.").With("AWSAccessKeyId", id)
}

func noSuchBucket(name string) *s3err.Error {
	return s3err.NoSuchBucket.New("The specified bucket does not exist").With("BucketName", name)
}

func noSuchKey(key string) *s3err.Error {
	return s3err.NoSuchKey.New("The specified key does not exist.").With("Key", key)
}

func noSuchUpload(id string) *s3err.Error {
	return s3err.NoSuchUpload.New("The specified multipart upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed.").
		With("UploadId", id)
}

func methodNotAllowed(method, resource string) error {
	return s3err.MethodNotAllowed.New("The specified method is not allowed against this resource.").
		With("Method", method).With("ResourceType", resource)
}

func headerNotImplemented(name string) error {
	return s3err.NotImplemented.New("A header you provided implies functionality that is not supported").With("Header", name)
}

// isMissing reports whether the masters have found no bucket, key, version or upload, as subject says.
func isMissing(err error, subject string) bool {
	e, ok := errors.AsType[*ashlar.Error](err)
	return ok && e.Kind == ashlar.NotExist && e.Subject == subject
}

// explain returns the S3 error for any error of a handler.
func (r *request) explain(err error) *s3err.Error {
	if e, ok := errors.AsType[*s3err.Error](err); ok {
		return e
	}
	switch {
	case isMissing(err, wire.SubjectBucket):
		return noSuchBucket(r.bucketName)
	case isMissing(err, wire.SubjectKey):
		return noSuchKey(r.key)
	case isMissing(err, wire.SubjectVersion):
		return s3err.NoSuchVersion.New("The specified version does not exist.").With("Key", r.key).With("VersionId", r.query.Get("versionId"))
	case isMissing(err, wire.SubjectUpload):
		return noSuchUpload(r.query.Get("uploadId"))
	case isTemporary(err):
		return errUnavailable
	}
	switch ashlar.KindOf(err) {
	case ashlar.Permission:
		return s3err.AccessDenied.New("Access Denied by the permissions of the file or its directory.")
	case ashlar.CrossVolume:
		return s3err.AccessDenied.New("Access Denied because the key lies in the directory of another bucket, or in the directory of the scheduled snapshots.")
	case ashlar.ReadOnly:
		return s3err.AccessDenied.New("Access Denied because the volume is read-only.")
	case ashlar.NotOwner:
		return s3err.AccessDenied.New("Access Denied because object protected by object lock.")
	case ashlar.Conflict:
		return r.preconditionFailed()
	case ashlar.Unsupported:
		return s3err.InvalidRequest.New("Bucket is missing ObjectLockConfiguration")
	case ashlar.Quota:
		return s3err.QuotaExceeded.New("The quota of the bucket's directory, or of the key's user or group, is exceeded. Delete objects, old versions or unfinished uploads, or raise the quota.")
	case ashlar.NoSpace:
		return s3err.InsufficientStorage.New("The cluster has no free space. Delete objects or add disks.")
	case ashlar.TooBig:
		return s3err.EntityTooLarge.New("Your proposed upload exceeds the maximum allowed object size.")
	case ashlar.Invalid, ashlar.NameTooLong, ashlar.TooManyLinks:
		return s3err.InvalidRequest.New("%v", err)
	}
	return s3err.InternalError.New("We encountered an internal error. Please try again.")
}

// isTemporary reports whether the client should repeat its request.
func isTemporary(err error) bool {
	switch kind := ashlar.KindOf(err); kind {
	case ashlar.NoSession, ashlar.OutcomeUnknown, ashlar.Stale, ashlar.Busy, ashlar.Canceled, ashlar.Fenced, ashlar.WrongGeneration:
		return true
	default:
		return kind.Retryable() || errors.Is(err, bucket.ErrChanged) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	}
}

// preconditionFailed returns the error for a change whose precondition the masters have found false.
func (r *request) preconditionFailed() *s3err.Error {
	if r.header["If-None-Match"] != nil {
		return errPrecondition.With("Condition", "If-None-Match")
	}
	return errPrecondition.With("Condition", "If-Match")
}
