package s3err

import "net/http"

// The error codes, as the S3 API reference lists them.
var (
	AccessDenied                      = Code{"AccessDenied", http.StatusForbidden}
	AccessForbidden                   = Code{"AccessForbidden", http.StatusForbidden}
	AuthorizationHeaderMalformed      = Code{"AuthorizationHeaderMalformed", http.StatusBadRequest}
	AuthorizationQueryParametersError = Code{"AuthorizationQueryParametersError", http.StatusBadRequest}
	BadDigest                         = Code{"BadDigest", http.StatusBadRequest}
	BadRequest                        = Code{"BadRequest", http.StatusBadRequest}
	EntityTooLarge                    = Code{"EntityTooLarge", http.StatusBadRequest}
	EntityTooSmall                    = Code{"EntityTooSmall", http.StatusBadRequest}
	IncompleteBody                    = Code{"IncompleteBody", http.StatusBadRequest}
	InternalError                     = Code{"InternalError", http.StatusInternalServerError}
	InvalidAccessKeyID                = Code{"InvalidAccessKeyId", http.StatusForbidden}
	InvalidArgument                   = Code{"InvalidArgument", http.StatusBadRequest}
	InvalidChunkSizeError             = Code{"InvalidChunkSizeError", http.StatusBadRequest}
	InvalidDigest                     = Code{"InvalidDigest", http.StatusBadRequest}
	InvalidPart                       = Code{"InvalidPart", http.StatusBadRequest}
	InvalidPolicyDocument             = Code{"InvalidPolicyDocument", http.StatusBadRequest}
	InvalidRequest                    = Code{"InvalidRequest", http.StatusBadRequest}
	InvalidTag                        = Code{"InvalidTag", http.StatusBadRequest}
	InvalidToken                      = Code{"InvalidToken", http.StatusBadRequest}
	MalformedPOSTRequest              = Code{"MalformedPOSTRequest", http.StatusBadRequest}
	MalformedPolicy                   = Code{"MalformedPolicy", http.StatusBadRequest}
	MalformedTrailerError             = Code{"MalformedTrailerError", http.StatusBadRequest}
	MalformedXML                      = Code{"MalformedXML", http.StatusBadRequest}
	MaxMessageLengthExceeded          = Code{"MaxMessageLengthExceeded", http.StatusBadRequest}
	MaxPostPreDataLengthExceededError = Code{"MaxPostPreDataLengthExceededError", http.StatusBadRequest}
	MissingContentLength              = Code{"MissingContentLength", http.StatusLengthRequired}
	NoSuchBucket                      = Code{"NoSuchBucket", http.StatusNotFound}
	NoSuchKey                         = Code{"NoSuchKey", http.StatusNotFound}
	NotImplemented                    = Code{"NotImplemented", http.StatusNotImplemented}
	PreconditionFailed                = Code{"PreconditionFailed", http.StatusPreconditionFailed}
	RequestTimeTooSkewed              = Code{"RequestTimeTooSkewed", http.StatusForbidden}
	SignatureDoesNotMatch             = Code{"SignatureDoesNotMatch", http.StatusForbidden}
	XAmzContentSHA256Mismatch         = Code{"XAmzContentSHA256Mismatch", http.StatusBadRequest}
)
