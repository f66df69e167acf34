// Package sigv4 authenticates S3 requests with AWS Signature Version 4.
//
// Parse or ParseForm extracts the signature. The caller looks up the secret of its access key and
// calls Verify. NewBody then verifies the body while the caller reads it. Sign is the client's side.
//
// Signature Version 2 is accepted only in presigned URLs and POST forms, because boto3 and s3cmd
// create those with Version 2 by default.
package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// Limits of signatures.
const (
	// SkewMax is the largest accepted difference between the clocks of client and server.
	SkewMax = 15 * time.Minute
	// ExpiresMax is the longest lifetime of a Version 4 presigned URL.
	ExpiresMax = 7 * 24 * time.Hour
	// CredentialMax is the longest access key with its scope, in bytes.
	CredentialMax = 512
)

// The values of Signature.Version.
const (
	V4 = "AWS4-HMAC-SHA256"
	V2 = "AWS"
)

// The values of Signature.AuthType.
const (
	InHeader = "REST-HEADER"
	InQuery  = "REST-QUERY-STRING"
	InForm   = "POST"
)

const (
	timeFormat = "20060102T150405Z"
	dayFormat  = "20060102"
)

// Signature is the signature of a request. Its fields can be trusted only after Verify.
type Signature struct {
	AccessKey string
	Region    string
	Time      time.Time // the time of signing, which is zero in Version 2
	Version   string    // as the policy condition key s3:signatureversion
	AuthType  string    // as the policy condition key s3:authType

	value   string
	scope   string // DAY/REGION/s3/aws4_request
	stamp   string // Time in timeFormat
	headers string // the names of the signed headers, separated by semicolons
	query   url.Values
	policy  string // of a form
	key     []byte // the signing key, after Verify
}

// Secret is a secret access key with a cache of its signing keys. It is safe for concurrent use.
type Secret struct {
	text string
	keys [4]atomic.Pointer[signingKey]
	next atomic.Uint32
}

type signingKey struct {
	scope string
	key   []byte
}

// NewSecret returns the Secret for a secret access key.
func NewSecret(secret string) *Secret { return &Secret{text: secret} }

func (s *Secret) cached(scope string) []byte {
	for i := range s.keys {
		if k := s.keys[i].Load(); k != nil && k.scope == scope {
			return k.key
		}
	}
	return nil
}

func (s *Secret) remember(scope string, key []byte) {
	s.keys[s.next.Add(1)%uint32(len(s.keys))].Store(&signingKey{scope, key})
}

func (s *Secret) derive(day, region string) []byte {
	key := []byte("AWS4" + s.text)
	for _, part := range []string{day, region, "s3", "aws4_request"} {
		key = mac(key, []byte(part))
	}
	return key
}

func mac(key, text []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(text)
	return h.Sum(nil)
}

// matches compares a digest with a signature in hexadecimal, in constant time.
func matches(digest []byte, signature string) bool {
	var text [2 * sha256.Size]byte
	hex.Encode(text[:], digest)
	return hmac.Equal(text[:], []byte(signature))
}

// Verify checks the signature against the request from which it was parsed. If the host name selects
// the bucket, hostBucket is the name of that bucket.
//
// A presigned URL can carry headers as query parameters. Verify copies those to r.Header.
func (s *Signature) Verify(r *http.Request, secret *Secret, hostBucket string) error {
	if s.Version == V2 {
		return s.verifyV2(r, secret, hostBucket)
	}
	var text, canonical []byte
	if s.AuthType == InForm {
		text = []byte(s.policy)
	} else {
		if err := s.checkCoverage(r.Header); err != nil {
			return err
		}
		canonical = s.canonicalRequest(r)
		text = s.stringToSign(canonical)
	}
	key := secret.cached(s.scope)
	known := key != nil
	if !known {
		key = secret.derive(s.scope[:len(dayFormat)], s.Region)
	}
	if !matches(mac(key, text), s.value) {
		err := s.mismatch(text, s.value)
		if canonical != nil {
			err = err.With("CanonicalRequest", string(canonical)).With("CanonicalRequestBytes", fmt.Sprintf("% x", canonical))
		}
		return err
	}
	if !known { // only now, so that forged requests cannot evict keys
		secret.remember(s.scope, key)
	}
	s.key = key
	if s.AuthType == InQuery {
		return s.copyParameters(r.Header)
	}
	return nil
}

func (s *Signature) stringToSign(canonical []byte) []byte {
	sum := sha256.Sum256(canonical)
	return hex.AppendEncode(s.appendPreamble(make([]byte, 0, 192), V4), sum[:])
}

// appendPreamble appends the first three lines of a string to sign.
func (s *Signature) appendPreamble(b []byte, algorithm string) []byte {
	return appendLine(appendLine(appendLine(b, algorithm), s.stamp), s.scope)
}

func appendLine(b []byte, line string) []byte { return append(append(b, line...), '\n') }

func (s *Signature) mismatch(text []byte, provided string) *s3err.Error {
	return s3err.SignatureDoesNotMatch.New("The request signature we calculated does not match the signature you provided. Check your key and signing method.").
		With("AWSAccessKeyId", s.AccessKey).With("StringToSign", string(text)).
		With("SignatureProvided", provided).With("StringToSignBytes", fmt.Sprintf("% x", text))
}
