package s3err

import "net/http"

// The error codes, as the S3 API reference lists them. QuotaExceeded and InsufficientStorage are
// those of other S3 servers, because Amazon S3 is never full.
var (
	AccessControlListNotSupported                  = Code{"AccessControlListNotSupported", http.StatusBadRequest}
	AccessDenied                                   = Code{"AccessDenied", http.StatusForbidden}
	AccessForbidden                                = Code{"AccessForbidden", http.StatusForbidden}
	AuthorizationHeaderMalformed                   = Code{"AuthorizationHeaderMalformed", http.StatusBadRequest}
	AuthorizationQueryParametersError              = Code{"AuthorizationQueryParametersError", http.StatusBadRequest}
	BadDigest                                      = Code{"BadDigest", http.StatusBadRequest}
	BadRequest                                     = Code{"BadRequest", http.StatusBadRequest}
	BucketAlreadyExists                            = Code{"BucketAlreadyExists", http.StatusConflict}
	BucketAlreadyOwnedByYou                        = Code{"BucketAlreadyOwnedByYou", http.StatusConflict}
	BucketNotEmpty                                 = Code{"BucketNotEmpty", http.StatusConflict}
	EntityTooLarge                                 = Code{"EntityTooLarge", http.StatusBadRequest}
	EntityTooSmall                                 = Code{"EntityTooSmall", http.StatusBadRequest}
	IncompleteBody                                 = Code{"IncompleteBody", http.StatusBadRequest}
	InsufficientStorage                            = Code{"InsufficientStorage", http.StatusInsufficientStorage}
	InternalError                                  = Code{"InternalError", http.StatusInternalServerError}
	InvalidAccessKeyID                             = Code{"InvalidAccessKeyId", http.StatusForbidden}
	InvalidArgument                                = Code{"InvalidArgument", http.StatusBadRequest}
	InvalidBucketName                              = Code{"InvalidBucketName", http.StatusBadRequest}
	InvalidBucketState                             = Code{"InvalidBucketState", http.StatusConflict}
	InvalidChunkSizeError                          = Code{"InvalidChunkSizeError", http.StatusBadRequest}
	InvalidDigest                                  = Code{"InvalidDigest", http.StatusBadRequest}
	InvalidLocationConstraint                      = Code{"InvalidLocationConstraint", http.StatusBadRequest}
	InvalidPart                                    = Code{"InvalidPart", http.StatusBadRequest}
	InvalidPartNumber                              = Code{"InvalidPartNumber", http.StatusRequestedRangeNotSatisfiable}
	InvalidPartOrder                               = Code{"InvalidPartOrder", http.StatusBadRequest}
	InvalidPolicyDocument                          = Code{"InvalidPolicyDocument", http.StatusBadRequest}
	InvalidRange                                   = Code{"InvalidRange", http.StatusRequestedRangeNotSatisfiable}
	InvalidRedirectLocation                        = Code{"InvalidRedirectLocation", http.StatusBadRequest}
	InvalidRequest                                 = Code{"InvalidRequest", http.StatusBadRequest}
	InvalidStorageClass                            = Code{"InvalidStorageClass", http.StatusBadRequest}
	InvalidTag                                     = Code{"InvalidTag", http.StatusBadRequest}
	InvalidToken                                   = Code{"InvalidToken", http.StatusBadRequest}
	InvalidURI                                     = Code{"InvalidURI", http.StatusBadRequest}
	KeyTooLongError                                = Code{"KeyTooLongError", http.StatusBadRequest}
	MalformedACLError                              = Code{"MalformedACLError", http.StatusBadRequest}
	MalformedPOSTRequest                           = Code{"MalformedPOSTRequest", http.StatusBadRequest}
	MalformedPolicy                                = Code{"MalformedPolicy", http.StatusBadRequest}
	MalformedTrailerError                          = Code{"MalformedTrailerError", http.StatusBadRequest}
	MalformedXML                                   = Code{"MalformedXML", http.StatusBadRequest}
	MaxMessageLengthExceeded                       = Code{"MaxMessageLengthExceeded", http.StatusBadRequest}
	MaxPostPreDataLengthExceededError              = Code{"MaxPostPreDataLengthExceededError", http.StatusBadRequest}
	MetadataTooLarge                               = Code{"MetadataTooLarge", http.StatusBadRequest}
	MethodNotAllowed                               = Code{"MethodNotAllowed", http.StatusMethodNotAllowed}
	MissingContentLength                           = Code{"MissingContentLength", http.StatusLengthRequired}
	MissingRequestBodyError                        = Code{"MissingRequestBodyError", http.StatusBadRequest}
	MissingSecurityHeader                          = Code{"MissingSecurityHeader", http.StatusBadRequest}
	NoSuchBucket                                   = Code{"NoSuchBucket", http.StatusNotFound}
	NoSuchBucketPolicy                             = Code{"NoSuchBucketPolicy", http.StatusNotFound}
	NoSuchCORSConfiguration                        = Code{"NoSuchCORSConfiguration", http.StatusNotFound}
	NoSuchKey                                      = Code{"NoSuchKey", http.StatusNotFound}
	NoSuchLifecycleConfiguration                   = Code{"NoSuchLifecycleConfiguration", http.StatusNotFound}
	NoSuchObjectLockConfiguration                  = Code{"NoSuchObjectLockConfiguration", http.StatusNotFound}
	NoSuchPublicAccessBlockConfiguration           = Code{"NoSuchPublicAccessBlockConfiguration", http.StatusNotFound}
	NoSuchTagSet                                   = Code{"NoSuchTagSet", http.StatusNotFound}
	NoSuchUpload                                   = Code{"NoSuchUpload", http.StatusNotFound}
	NoSuchVersion                                  = Code{"NoSuchVersion", http.StatusNotFound}
	NoSuchWebsiteConfiguration                     = Code{"NoSuchWebsiteConfiguration", http.StatusNotFound}
	NotImplemented                                 = Code{"NotImplemented", http.StatusNotImplemented}
	ObjectLockConfigurationNotFoundError           = Code{"ObjectLockConfigurationNotFoundError", http.StatusNotFound}
	PreconditionFailed                             = Code{"PreconditionFailed", http.StatusPreconditionFailed}
	QuotaExceeded                                  = Code{"QuotaExceeded", http.StatusForbidden}
	ReplicationConfigurationNotFoundError          = Code{"ReplicationConfigurationNotFoundError", http.StatusNotFound}
	RequestHeaderSectionTooLarge                   = Code{"RequestHeaderSectionTooLarge", http.StatusBadRequest}
	RequestTimeTooSkewed                           = Code{"RequestTimeTooSkewed", http.StatusForbidden}
	RequestTimeout                                 = Code{"RequestTimeout", http.StatusBadRequest}
	ServerSideEncryptionConfigurationNotFoundError = Code{"ServerSideEncryptionConfigurationNotFoundError", http.StatusNotFound}
	ServiceUnavailable                             = Code{"ServiceUnavailable", http.StatusServiceUnavailable}
	SignatureDoesNotMatch                          = Code{"SignatureDoesNotMatch", http.StatusForbidden}
	SlowDown                                       = Code{"SlowDown", http.StatusServiceUnavailable}
	TooManyBuckets                                 = Code{"TooManyBuckets", http.StatusBadRequest}
	UnexpectedContent                              = Code{"UnexpectedContent", http.StatusBadRequest}
	UserKeyMustBeSpecified                         = Code{"UserKeyMustBeSpecified", http.StatusBadRequest}
	XAmzContentSHA256Mismatch                      = Code{"XAmzContentSHA256Mismatch", http.StatusBadRequest}
)
