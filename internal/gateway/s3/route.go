package s3

import (
	"net/http"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
)

// operation is an operation of the S3 API.
type operation struct {
	name   string // for metrics
	handle func(*request) error
	// action is the permission that the operation needs. versionAction replaces it if the request
	// names a version, and is empty if the operation takes none.
	action, versionAction string
	traits                trait
}

type trait uint16

const (
	unsigned         trait = 1 << iota // the headers and the query have no signature
	noBucket                           // the handler looks up the bucket, if it needs one
	authorizesItself                   // the permission depends on the body or on parsed headers
	fresh                              // needs the latest configuration
	ifMatch                            // a change that evaluates If-Match
	ifNoneMatch                        // a change that evaluates If-None-Match
	readsData                          // for the meter
	writesData

	createsObject = authorizesItself | ifMatch | ifNoneMatch
)

// route selects an operation. The subresource is a query parameter, or copySubresource.
type route struct{ method, subresource string }

// copySubresource is appended to the subresource of a request that has the header x-amz-copy-source.
const copySubresource = "+copy"

const (
	get  = http.MethodGet
	head = http.MethodHead
	put  = http.MethodPut
	post = http.MethodPost
	del  = http.MethodDelete
)

var (
	preflight = &operation{"Preflight", (*request).preflight, "", "", unsigned | authorizesItself}

	serviceRoutes = map[route]*operation{
		{get, ""}: {"ListBuckets", (*request).listBuckets, "", "", noBucket | authorizesItself | fresh},
	}

	bucketRoutes = map[route]*operation{
		{put, ""}:         {"CreateBucket", (*request).createBucket, "", "", noBucket | authorizesItself | fresh},
		{head, ""}:        {"HeadBucket", (*request).headBucket, actionList, "", authorizesItself | fresh},
		{del, ""}:         {"DeleteBucket", (*request).deleteBucket, actionDeleteBucket, "", fresh},
		{get, "location"}: {"GetBucketLocation", (*request).getLocation, actionLocation, "", fresh},

		{get, ""}:         {"ListObjects", (*request).listObjects, actionList, "", 0},
		{get, "versions"}: {"ListObjectVersions", (*request).listVersions, actionListVersions, "", 0},
		{get, "uploads"}:  {"ListMultipartUploads", (*request).listUploads, actionListUploads, "", 0},
		{post, ""}:        {"PostObject", (*request).postObject, actionPut, "", unsigned | noBucket | createsObject | writesData},
		{post, "delete"}:  {"DeleteObjects", (*request).deleteObjects, "", "", authorizesItself},

		{get, "versioning"}:  {"GetBucketVersioning", (*request).getVersioning, "s3:GetBucketVersioning", "", 0},
		{put, "versioning"}:  {"PutBucketVersioning", (*request).putVersioning, "s3:PutBucketVersioning", "", 0},
		{get, "object-lock"}: {"GetObjectLockConfiguration", (*request).getLockConfiguration, "s3:GetBucketObjectLockConfiguration", "", 0},
		{put, "object-lock"}: {"PutObjectLockConfiguration", (*request).putLockConfiguration, "s3:PutBucketObjectLockConfiguration", "", 0},

		{get, "tagging"}:      {"GetBucketTagging", (*request).getBucketTags, "s3:GetBucketTagging", "", fresh},
		{put, "tagging"}:      {"PutBucketTagging", (*request).putBucketTags, "s3:PutBucketTagging", "", fresh},
		{del, "tagging"}:      {"DeleteBucketTagging", (*request).deleteBucketTags, "s3:PutBucketTagging", "", fresh},
		{get, "cors"}:         {"GetBucketCors", (*request).getCORS, "s3:GetBucketCORS", "", fresh},
		{put, "cors"}:         {"PutBucketCors", (*request).putCORS, "s3:PutBucketCORS", "", fresh},
		{del, "cors"}:         {"DeleteBucketCors", (*request).deleteCORS, "s3:PutBucketCORS", "", fresh},
		{get, "lifecycle"}:    {"GetBucketLifecycle", (*request).getLifecycle, "s3:GetLifecycleConfiguration", "", fresh},
		{put, "lifecycle"}:    {"PutBucketLifecycle", (*request).putLifecycle, "s3:PutLifecycleConfiguration", "", fresh},
		{del, "lifecycle"}:    {"DeleteBucketLifecycle", (*request).deleteLifecycle, "s3:PutLifecycleConfiguration", "", fresh},
		{get, "policy"}:       {"GetBucketPolicy", (*request).getPolicy, actionGetPolicy, "", fresh},
		{put, "policy"}:       {"PutBucketPolicy", (*request).putPolicy, actionPutPolicy, "", fresh},
		{del, "policy"}:       {"DeleteBucketPolicy", (*request).deletePolicy, actionDeletePolicy, "", fresh},
		{get, "policyStatus"}: {"GetBucketPolicyStatus", (*request).getPolicyStatus, "s3:GetBucketPolicyStatus", "", fresh},

		{get, "acl"}:               {"GetBucketAcl", (*request).getBucketACL, "s3:GetBucketAcl", "", fresh},
		{put, "acl"}:               {"PutBucketAcl", (*request).putBucketACL, actionPutBucketACL, "", fresh},
		{get, "ownershipControls"}: {"GetBucketOwnershipControls", (*request).getOwnership, "s3:GetBucketOwnershipControls", "", fresh},
		{put, "ownershipControls"}: {"PutBucketOwnershipControls", (*request).putOwnership, "s3:PutBucketOwnershipControls", "", fresh},
		{get, "requestPayment"}:    {"GetBucketRequestPayment", (*request).getRequestPayment, "s3:GetBucketRequestPayment", "", fresh},
		{get, "accelerate"}:        {"GetBucketAccelerateConfiguration", emptyConfiguration("AccelerateConfiguration"), "s3:GetAccelerateConfiguration", "", fresh},
		{get, "logging"}:           {"GetBucketLogging", emptyConfiguration("BucketLoggingStatus"), "s3:GetBucketLogging", "", fresh},
		{get, "notification"}:      {"GetBucketNotification", emptyConfiguration("NotificationConfiguration"), "s3:GetBucketNotification", "", fresh},
		{get, "encryption"}:        {"GetBucketEncryption", (*request).getEncryption, "s3:GetEncryptionConfiguration", "", fresh},
		{put, "encryption"}:        {"PutBucketEncryption", (*request).putEncryption, "s3:PutEncryptionConfiguration", "", fresh},
		{del, "encryption"}:        {"DeleteBucketEncryption", (*request).deleteEncryption, "s3:PutEncryptionConfiguration", "", fresh},
		{get, "publicAccessBlock"}: {"GetPublicAccessBlock", (*request).getPublicAccessBlock, "s3:GetBucketPublicAccessBlock", "", fresh},
		{put, "publicAccessBlock"}: {"PutPublicAccessBlock", (*request).putPublicAccessBlock, actionPutBlock, "", fresh},
		{del, "publicAccessBlock"}: {"DeletePublicAccessBlock", (*request).deletePublicAccessBlock, actionPutBlock, "", fresh},
		{get, "replication"}:       {"GetBucketReplication", noConfiguration(errNoReplication), "s3:GetReplicationConfiguration", "", fresh},
		{get, "website"}:           {"GetBucketWebsite", noConfiguration(errNoWebsite), "s3:GetBucketWebsite", "", fresh},
	}

	objectRoutes = map[route]*operation{
		{get, ""}:              {"GetObject", (*request).getObject, actionGet, actionGetVersion, readsData},
		{head, ""}:             {"HeadObject", (*request).getObject, actionGet, actionGetVersion, 0},
		{get, "attributes"}:    {"GetObjectAttributes", (*request).getAttributes, actionGet, actionGetVersion, 0},
		{put, ""}:              {"PutObject", (*request).putObject, actionPut, "", createsObject | writesData},
		{put, copySubresource}: {"CopyObject", (*request).copyObject, actionPut, "", createsObject},
		{del, ""}:              {"DeleteObject", (*request).deleteObject, actionDelete, actionDeleteVersion, ifMatch},

		{post, "uploads"}:                   {"CreateMultipartUpload", (*request).createUpload, actionPut, "", authorizesItself},
		{put, "uploadId"}:                   {"UploadPart", (*request).uploadPart, actionPut, "", writesData},
		{put, "uploadId" + copySubresource}: {"UploadPartCopy", (*request).copyPart, actionPut, "", 0},
		{post, "uploadId"}:                  {"CompleteMultipartUpload", (*request).completeUpload, actionPut, "", ifMatch | ifNoneMatch},
		{del, "uploadId"}:                   {"AbortMultipartUpload", (*request).abortUpload, actionAbort, "", 0},
		{get, "uploadId"}:                   {"ListParts", (*request).listParts, "s3:ListMultipartUploadParts", "", 0},

		{get, "tagging"}:    {"GetObjectTagging", (*request).getObjectTags, actionGetTags, actionGetVersionTags, 0},
		{put, "tagging"}:    {"PutObjectTagging", (*request).putObjectTags, actionPutTags, "s3:PutObjectVersionTagging", authorizesItself},
		{del, "tagging"}:    {"DeleteObjectTagging", (*request).deleteObjectTags, "s3:DeleteObjectTagging", "s3:DeleteObjectVersionTagging", 0},
		{get, "retention"}:  {"GetObjectRetention", (*request).getRetention, actionGetRetention, actionGetRetention, 0},
		{put, "retention"}:  {"PutObjectRetention", (*request).putRetention, actionPutRetention, actionPutRetention, authorizesItself},
		{get, "legal-hold"}: {"GetObjectLegalHold", (*request).getLegalHold, actionGetLegalHold, actionGetLegalHold, 0},
		{put, "legal-hold"}: {"PutObjectLegalHold", (*request).putLegalHold, actionPutLegalHold, actionPutLegalHold, authorizesItself},
		{get, "acl"}:        {"GetObjectAcl", (*request).getObjectACL, "s3:GetObjectAcl", "s3:GetObjectVersionAcl", 0},
		{put, "acl"}:        {"PutObjectAcl", (*request).putObjectACL, actionPutACL, actionPutVersionACL, 0},
	}
)

// parameters are the query parameters that select no operation.
var parameters = setOf("versionId", "partNumber", "prefix", "delimiter", "marker", "max-keys", "encoding-type", "list-type",
	"continuation-token", "start-after", "fetch-owner", "key-marker", "version-id-marker", "upload-id-marker", "max-uploads",
	"max-parts", "part-number-marker", "max-buckets", "bucket-region")

// subresources are the query parameters that select an operation, even if they have a value.
var subresources = func() map[string]bool {
	set := setOf("abac", "analytics", "annotation", "intelligent-tiering", "inventory", "metadataConfiguration", "metadataTable", "metrics",
		"restore", "select", "session", "torrent")
	for _, routes := range []map[route]*operation{bucketRoutes, objectRoutes} {
		for r := range routes {
			set[r.subresource] = r.subresource != "" && !strings.HasSuffix(r.subresource, copySubresource)
		}
	}
	return set
}()

func setOf(names ...string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// route returns the operation of the request.
func (r *request) route() (*operation, error) {
	method := r.in.Method
	routes, resource := objectRoutes, "OBJECT"
	switch {
	case r.bucketName == "":
		routes, resource = serviceRoutes, "SERVICE"
	case method == http.MethodOptions:
		return preflight, nil
	case r.key == "":
		routes, resource = bucketRoutes, "BUCKET"
	}
	sub, err := r.subresource()
	if err != nil {
		return nil, err
	}
	if source := r.copySourceHeader(); source != nil {
		if op := routes[route{method, sub + copySubresource}]; op != nil {
			return op, r.checkPartNumber(sub)
		}
		return nil, invalidArgument("x-amz-copy-source", source[0], "You can only specify a copy source header for copy requests.")
	}
	switch op := routes[route{method, sub}]; {
	case op != nil:
		return op, r.checkPartNumber(sub)
	case sub == "":
		return nil, methodNotAllowed(method, resource)
	case r.key != "" && method == get && sub == "uploads":
		return nil, s3err.InvalidRequest.New("Key is not expected for the GET method ?uploads subresource")
	case r.key != "" && sub == "versions":
		return nil, s3err.InvalidRequest.New("There is no such thing as the ?versions sub-resource for a key")
	}
	return nil, s3err.NotImplemented.New("%s with the subresource %.64q is not supported.", method, sub)
}

// copySourceHeader returns the values of x-amz-copy-source. A presigned URL may have it in its query.
func (r *request) copySourceHeader() []string {
	for name, values := range r.query {
		if strings.EqualFold(name, "x-amz-copy-source") {
			return values
		}
	}
	return r.header["X-Amz-Copy-Source"]
}

// subresource returns the query parameter that selects the operation, or "".
//
// In a change, any unknown parameter counts, because "PUT ?unknown" must not overwrite the object. A read
// ignores it, because web pages add suffixes such as "?v=2" or "?download" to links.
func (r *request) subresource() (found string, err error) {
	reads := r.in.Method == get || r.in.Method == head
	for name := range r.query {
		switch {
		case subresources[name]:
		case reads, name == "", parameters[name], sigv4.IsParameter(name), strings.HasPrefix(name, "x-"), strings.HasPrefix(name, "response-"):
			continue
		}
		if found != "" {
			return "", s3err.NotImplemented.New("This combination of query parameters is not supported.")
		}
		found = name
	}
	return found, nil
}

// checkPartNumber keeps a part without an upload from overwriting or deleting the object.
func (r *request) checkPartNumber(sub string) error {
	switch has, method := r.query.Has("partNumber"), r.in.Method; {
	case has && sub != "uploadId" && method != get && method != head:
		return invalidArgument("partNumber", "partNumber", "This operation does not accept partNumber without uploadId")
	case !has && sub == "uploadId" && method == put:
		r.set("Allow", "DELETE, POST, GET")
		return methodNotAllowed(method, "UPLOAD")
	}
	return nil
}
