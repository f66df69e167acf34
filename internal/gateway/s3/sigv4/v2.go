package sigv4

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// subresources are the query parameters that a Version 2 signature covers, in sorted order. The list
// must include every parameter that selects an operation. Otherwise the holder of a presigned URL
// could add that parameter.
var subresources = []string{
	"accelerate", "acl", "analytics", "attributes", "cors", "delete", "encryption", "inventory", "legal-hold", "lifecycle",
	"location", "logging", "metrics", "notification", "object-lock", "ownershipControls", "partNumber", "policy", "policyStatus",
	"publicAccessBlock", "replication", "requestPayment", "response-cache-control", "response-content-disposition",
	"response-content-encoding", "response-content-language", "response-content-type", "response-expires", "restore",
	"retention", "select", "select-type", "tagging", "torrent", "uploadId", "uploads", "versionId", "versioning", "versions", "website",
}

func (s *Signature) parseQueryV2(now time.Time) error {
	s.Version, s.AccessKey, s.value = V2, s.query.Get("AWSAccessKeyId"), s.query.Get("Signature")
	seconds, err := strconv.ParseInt(s.query.Get("Expires"), 10, 64)
	if err != nil || s.AccessKey == "" || s.value == "" {
		return s3err.AccessDenied.New("Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters")
	}
	if now.Unix() >= seconds {
		return expired(time.Unix(seconds, 0), now)
	}
	return nil
}

func (s *Signature) verifyV2(r *http.Request, secret *Secret, hostBucket string) error {
	if s.AuthType == InForm {
		return s.compareV2(secret, s.policy)
	}
	h := r.Header.Clone()
	if err := s.copyParameters(h); err != nil {
		return err
	}
	query, err := s.subresourcesV2()
	if err != nil {
		return err
	}
	head := r.Method + "\n" + h.Get("Content-Md5") + "\n" + h.Get("Content-Type") + "\n" + s.query.Get("Expires") + "\n" + amzHeadersV2(h)
	path := r.URL.EscapedPath()
	if hostBucket != "" {
		path = "/" + hostBucket + path
	}
	err = s.compareV2(secret, head+path+query)
	if err != nil && strings.Count(path, "/") == 1 { // boto3 signs "/BUCKET/" and sends "/BUCKET"
		err = s.compareV2(secret, head+path+"/"+query)
	}
	if err == nil {
		maps.Copy(r.Header, h)
	}
	return err
}

func amzHeadersV2(h http.Header) string {
	amz := map[string]string{}
	for name, values := range h {
		if isAmz(name) {
			amz[strings.ToLower(name)] = strings.Join(values, ",")
		}
	}
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(amz)) {
		b = appendLine(b, name+":"+amz[name])
	}
	return string(b)
}

func (s *Signature) subresourcesV2() (string, error) {
	var parts []string
	for _, name := range subresources {
		for _, value := range s.query[name] {
			// Values are signed unescaped, so one could hide the signed parameter that follows it.
			if slices.ContainsFunc(subresources, func(other string) bool { return strings.Contains(value, "&"+other) }) {
				return "", s3err.InvalidArgument.New("The value of %s is ambiguous in Signature Version 2. Please use AWS4-HMAC-SHA256.", name)
			}
			if value == "" {
				parts = append(parts, name)
			} else {
				parts = append(parts, name+"="+value)
			}
		}
	}
	if parts == nil {
		return "", nil
	}
	return "?" + strings.Join(parts, "&"), nil
}

func (s *Signature) compareV2(secret *Secret, text string) error {
	h := hmac.New(sha1.New, []byte(secret.text))
	h.Write([]byte(text))
	if !hmac.Equal(base64.StdEncoding.AppendEncode(nil, h.Sum(nil)), []byte(s.value)) {
		return s.mismatch([]byte(text), s.value)
	}
	return nil
}
