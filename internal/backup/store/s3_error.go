package store

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// regionMax is the length of the longest region that is taken from a response.
const regionMax = 64

// serverError is an error response of an S3 server.
type serverError struct {
	Code, Message, Region string
	status                int
	location              string // host of a redirect
	retryAfter            time.Duration
}

func parseError(status int, header http.Header, body []byte) *serverError {
	e := &serverError{status: status}
	_ = xml.Unmarshal(body, e) // a proxy may return any text
	if strings.ContainsFunc(e.Code, notInName) {
		e.Code = ""
	}
	e.Region = cmp.Or(header.Get("X-Amz-Bucket-Region"), e.Region)
	if len(e.Region) > regionMax || strings.ContainsFunc(e.Region, notInName) {
		e.Region = ""
	}
	if u, err := url.Parse(header.Get("Location")); err == nil {
		e.location = u.Host
	}
	e.retryAfter = parseRetryAfter(header)
	return e
}

// parseRetryAfter reads a number of seconds or a date. It measures a date against the server's own clock.
func parseRetryAfter(header http.Header) time.Duration {
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(until.Sub(now), retryLong)
}

// isErrorDocument reports whether a body is an S3 error. A server that has already sent the status 200 can only fail this way.
func isErrorDocument(body []byte) bool {
	for d := xml.NewDecoder(bytes.NewReader(body)); ; {
		token, err := d.Token()
		if err != nil {
			return false
		}
		if root, ok := token.(xml.StartElement); ok {
			return root.Name.Local == "Error"
		}
	}
}

func (e *serverError) Error() string {
	text := fmt.Sprintf("the server returned %d %.60s", e.status, cmp.Or(e.Code, http.StatusText(e.status)))
	if e.status < http.StatusMultipleChoices {
		text = fmt.Sprintf("the server returned the status %d with the error %.60q", e.status, e.Code)
	}
	if e.Message != "" {
		text += fmt.Sprintf(" (%.200q)", e.Message)
	}
	if advice := e.advice(); advice != "" {
		text += ": " + advice
	}
	return text
}

func (e *serverError) advice() string {
	switch e.Code {
	case "InvalidAccessKeyId":
		return "check the access key; temporary credentials also need AWS_SESSION_TOKEN"
	case "ExpiredToken", "InvalidToken", "TokenRefreshRequired":
		return "the temporary credentials have expired or are incomplete; renew them"
	case "ObjectLockedByBucketPolicy":
		return "make the bucket's lock rule shorter than the job's retention"
	case "SignatureDoesNotMatch":
		return "check the secret key"
	case "AccessDenied":
		return "check that the access key may list the bucket, and read, write and delete its objects"
	case "NoSuchBucket":
		return "create the bucket first"
	case "RequestTimeTooSkewed":
		return "synchronize the clocks of this machine and the server"
	case "InvalidObjectState":
		return "restore the object from its archive storage class first"
	}
	switch {
	case e.status == http.StatusUnauthorized:
		return "check the access key and the secret key"
	case e.status/100 == 3 && e.location != "":
		return fmt.Sprintf("credentials are not sent to the redirect's host %.100q; if you trust that host, use it as --endpoint", e.location)
	case e.Code == "AuthorizationHeaderMalformed" && e.Region != "":
		return fmt.Sprintf("use --region %.40q", e.Region)
	case e.status/100 == 3 && e.Region != "":
		return fmt.Sprintf("use --region %.40q and the endpoint of that region", e.Region)
	case e.status/100 == 3, e.Code == "" && e.status < http.StatusInternalServerError:
		return "check the endpoint"
	}
	return ""
}

// Is matches fs.ErrNotExist only for a missing object. A missing bucket or a wrong endpoint is another error.
func (e *serverError) Is(target error) bool { return target == fs.ErrNotExist && e.Code == "NoSuchKey" }

// IsWrongKey reports whether an S3 server has rejected the access key or the secret key itself.
// A denied permission does not count, because it can depend on the client's address.
func IsWrongKey(err error) bool {
	e, ok := errors.AsType[*serverError](err)
	return ok && (e.Code == "InvalidAccessKeyId" || e.Code == "SignatureDoesNotMatch" || e.status == http.StatusUnauthorized)
}

// IsMissingBucket reports whether an S3 server has no bucket of the store's name.
func IsMissingBucket(err error) bool {
	e, ok := errors.AsType[*serverError](err)
	return ok && e.Code == "NoSuchBucket"
}

// IsDenied reports whether an S3 server knows the access key, but does not let it use the store.
func IsDenied(err error) bool {
	e, ok := errors.AsType[*serverError](err)
	return ok && e.Code == "AccessDenied"
}

// IsRefusal reports whether a store is reachable and forbids an operation, for example on a locked object.
func IsRefusal(err error) bool {
	return errors.Is(err, fs.ErrPermission) || statusOf(err)/100 == 4 && !temporary(err)
}

// IsArchived reports whether a read has failed because the object is in an archive storage class.
func IsArchived(err error) bool {
	e, ok := errors.AsType[*serverError](err)
	return ok && e.Code == "InvalidObjectState"
}

// isUnsupported reports whether the server lacks a feature that a request uses. Some send the code with the status 400.
func isUnsupported(err error) bool {
	e, ok := errors.AsType[*serverError](err)
	return ok && (e.status == http.StatusNotImplemented || e.Code == "NotImplemented")
}

// statusOf returns the HTTP status of an error response, or 0.
func statusOf(err error) int {
	if e, ok := errors.AsType[*serverError](err); ok {
		return e.status
	}
	return 0
}

// networkError is a failure to exchange a request and its response, which may not occur again.
type networkError struct{ error }

// connectionError explains an error of the HTTP client.
func (b *bucket) connectionError(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	err = fmt.Errorf("the connection to %s failed: %w", b.config.Endpoint, err)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: check the host name, or give the server's CA with --ca-file", err)
	}
	if stall, ok := errors.AsType[stallError](err); ok && stall != stallError(stallTimeout) { // the user does not wait for another attempt
		return fmt.Errorf("%w: check the server and its address", err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: begin the endpoint with http://", err)
	}
	return networkError{err}
}

// temporary reports whether a request may succeed if it is repeated.
func temporary(err error) bool {
	e, ok := errors.AsType[*serverError](err)
	if !ok {
		return errors.As(err, new(networkError))
	}
	switch e.status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	if e.status >= 520 && e.status <= 530 { // a proxy such as Cloudflare cannot reach the server
		return true
	}
	switch e.Code {
	case "InternalError", "ServiceUnavailable", "SlowDown", "RequestTimeout", "ConditionalRequestConflict", "OperationAborted", "IncompleteBody", "BadDigest":
		return true
	}
	return strings.HasSuffix(e.Code, "SHA256Mismatch")
}
