package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Sign signs an outgoing request with all the headers that it has so far. digest is the SHA-256 of the body.
// Sign also rewrites the path and the query in their canonical encoding, which every server accepts.
func Sign(r *http.Request, accessKey string, secret *Secret, region string, digest [sha256.Size]byte, now time.Time) {
	day := now.UTC().Format(dayFormat)
	s := Signature{AuthType: InHeader, stamp: now.UTC().Format(timeFormat), scope: day + "/" + region + "/s3/aws4_request", query: r.URL.Query()}
	r.URL.RawPath, r.URL.RawQuery = string(appendEscaped(nil, r.URL.Path, true)), string(appendQuery(nil, s.query))
	r.Header.Set("X-Amz-Date", s.stamp)
	r.Header.Set(payloadHeader, hex.EncodeToString(digest[:]))
	names := []string{"host"}
	for name := range r.Header {
		names = append(names, strings.ToLower(name))
	}
	slices.Sort(names)
	s.headers = strings.Join(names, ";")
	signature := mac(secret.derive(day, region), s.stringToSign(s.canonicalRequest(r)))
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", V4, accessKey, s.scope, s.headers, signature))
}
