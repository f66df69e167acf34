package sigv4

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

var errToken = s3err.InvalidToken.New("The provided token is malformed or otherwise invalid. This server issues no session tokens, so remove the token from your credentials.")

func invalidArgument(name, value, message string) error {
	return s3err.InvalidArgument.New("%s", message).With("ArgumentName", name).With("ArgumentValue", value)
}

// Parse extracts the signature from the Authorization header or from the query, and checks its time.
// It returns nil for an anonymous request.
func Parse(r *http.Request, now time.Time) (*Signature, error) {
	var query url.Values
	if r.URL.RawQuery != "" {
		var err error
		if query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
			return nil, s3err.InvalidArgument.New("The query string cannot be parsed: %.200v.", err)
		}
	}
	authorization := r.Header.Get("Authorization")
	v4 := query.Has("X-Amz-Algorithm") || query.Has("X-Amz-Credential") || query.Has("X-Amz-Signature")
	v2 := query.Has("AWSAccessKeyId") || query.Has("Signature")
	s := &Signature{Version: V4, AuthType: InQuery, query: query}
	var err error
	switch {
	case authorization != "" && (v4 || v2), v4 && v2:
		err = invalidArgument("Authorization", authorization,
			"Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query string parameter or the Authorization header should be specified")
	case authorization != "":
		err = s.parseHeader(authorization, r.Header, now)
	case v4:
		err = s.parseQuery(now)
	case v2:
		err = s.parseQueryV2(now)
	default:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if r.Header.Get("X-Amz-Security-Token") != "" || query.Get("X-Amz-Security-Token") != "" || query.Get("x-amz-security-token") != "" {
		return nil, errToken
	}
	return s, nil
}

// parseCredential parses ACCESSKEY/DAY/REGION/s3/aws4_request. It returns the fault, or "".
func (s *Signature) parseCredential(credential string) (fault string) {
	if len(credential) > CredentialMax || strings.Count(credential, "/") != 4 {
		return `the Credential is mal-formed; expecting "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request".`
	}
	s.AccessKey, s.scope, _ = strings.Cut(credential, "/")
	day, rest, _ := strings.Cut(s.scope, "/")
	s.Region, rest, _ = strings.Cut(rest, "/")
	service, terminal, _ := strings.Cut(rest, "/")
	if service != "s3" {
		return fmt.Sprintf(`incorrect service %q. This endpoint belongs to "s3".`, service)
	}
	if terminal != "aws4_request" {
		return fmt.Sprintf(`incorrect terminal %q. This endpoint uses "aws4_request".`, terminal)
	}
	if _, err := time.Parse(dayFormat, day); err != nil {
		return fmt.Sprintf(`incorrect date format %q. This date in the credential must be in the format "yyyyMMdd".`, day)
	}
	return ""
}

func (s *Signature) parseTime(stamp string) bool {
	t, err := time.Parse(timeFormat, stamp)
	s.Time, s.stamp = t, stamp
	return err == nil && len(stamp) == len(timeFormat)
}

// days returns the day of the credential and the day of the request, which must be equal.
func (s *Signature) days() (credential, request string) {
	return s.scope[:len(dayFormat)], s.stamp[:len(dayFormat)]
}

func malformedHeader(fault string) error {
	return s3err.AuthorizationHeaderMalformed.New("The authorization header is malformed; %s", fault)
}

func (s *Signature) parseHeader(authorization string, h http.Header, now time.Time) error {
	s.AuthType = InHeader
	algorithm, components, ok := strings.Cut(authorization, " ")
	switch {
	case !ok:
		return invalidArgument("Authorization", authorization, "Authorization header is invalid -- one and only one ' ' (space) required.")
	case algorithm == V2:
		return s3err.InvalidRequest.New("The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.")
	case algorithm == "AWS4-ECDSA-P256-SHA256":
		return s3err.NotImplemented.New("Signature Version 4A is not supported. Please use AWS4-HMAC-SHA256.")
	case algorithm != V4:
		return invalidArgument("Authorization", algorithm, "Unsupported Authorization Type")
	}
	if fault := s.parseComponents(components); fault != "" {
		return malformedHeader(fault)
	}
	if !s.parseTime(requestTime(h)) {
		return s3err.AccessDenied.New("AWS authentication requires a valid Date or x-amz-date header.")
	}
	if s.Time.Before(now.Add(-SkewMax)) || s.Time.After(now.Add(SkewMax)) {
		return s3err.RequestTimeTooSkewed.New("The difference between the request time and the current time is too large.").
			With("RequestTime", s.stamp).With("ServerTime", now.UTC().Format(time.RFC3339)).
			With("MaxAllowedSkewMilliseconds", strconv.FormatInt(SkewMax.Milliseconds(), 10))
	}
	if credential, request := s.days(); credential != request {
		return malformedHeader("Invalid credential date. Date is not the same as X-Amz-Date.")
	}
	if h.Get(payloadHeader) == "" {
		return s3err.InvalidRequest.New("Missing required header for this request: x-amz-content-sha256")
	}
	return checkPayloadHash(h.Get(payloadHeader))
}

// requestTime returns the time of a request in timeFormat, if the request has a valid time.
func requestTime(h http.Header) string {
	if values := h["X-Amz-Date"]; len(values) > 0 {
		return values[0]
	}
	date := h.Get("Date")
	for _, layout := range []string{http.TimeFormat, time.RFC1123Z} {
		if t, err := time.Parse(layout, date); err == nil {
			return t.UTC().Format(timeFormat)
		}
	}
	return date
}

// parseComponents parses the Authorization header after the algorithm. It returns the fault, or "".
func (s *Signature) parseComponents(components string) (fault string) {
	if strings.Count(components, ",") != 2 {
		return "the authorization header requires three components: Credential, SignedHeaders, and Signature."
	}
	var credential string
	for component := range strings.SplitSeq(components, ",") {
		switch name, value, ok := strings.Cut(strings.TrimSpace(component), "="); {
		case !ok:
			return fmt.Sprintf("the authorization component %.100q is malformed.", name)
		case name == "Credential":
			credential = value
		case name == "SignedHeaders":
			s.headers = value
		case name == "Signature":
			s.value = value
		}
	}
	switch {
	case credential == "":
		return "missing Credential."
	case s.headers == "":
		return "missing SignedHeaders."
	case s.value == "":
		return "missing Signature."
	}
	return s.parseCredential(credential)
}

func (s *Signature) parseQuery(now time.Time) error {
	q, refuse := s.query, s3err.AuthorizationQueryParametersError.New
	for _, name := range signatureParameters {
		if q.Get(name) == "" {
			return refuse("Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.")
		}
	}
	if q.Get("X-Amz-Algorithm") != V4 {
		return refuse("X-Amz-Algorithm only supports %q", V4)
	}
	if fault := s.parseCredential(q.Get("X-Amz-Credential")); fault != "" {
		return refuse("Error parsing the X-Amz-Credential parameter; %s", fault)
	}
	if !s.parseTime(q.Get("X-Amz-Date")) {
		return refuse(`X-Amz-Date must be in the ISO8601 Long Format "yyyyMMdd'T'HHmmss'Z'"`)
	}
	if credential, request := s.days(); credential != request {
		return refuse("Invalid credential date %q. This date is not the same as X-Amz-Date: %q.", credential, request)
	}
	s.headers, s.value = q.Get("X-Amz-SignedHeaders"), q.Get("X-Amz-Signature")
	seconds, err := strconv.ParseInt(q.Get("X-Amz-Expires"), 10, 64)
	switch limit := int64(ExpiresMax / time.Second); {
	case err != nil:
		return refuse("X-Amz-Expires should be a number")
	case seconds < 0:
		return refuse("X-Amz-Expires must be non-negative")
	case seconds > limit:
		return refuse("X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than %d seconds", limit)
	case s.Time.After(now.Add(SkewMax)):
		return s3err.AccessDenied.New("Request is not valid yet.")
	}
	if end := s.Time.Add(time.Duration(seconds) * time.Second); !now.Before(end) {
		return expired(end, now).With("X-Amz-Expires", q.Get("X-Amz-Expires"))
	}
	return nil
}

func expired(end, now time.Time) *s3err.Error {
	return s3err.AccessDenied.New("Request has expired.").
		With("Expires", end.UTC().Format(time.RFC3339)).With("ServerTime", now.UTC().Format(time.RFC3339))
}

// ParseForm extracts the signature from the fields of a POST form, whose names are in lower case.
// It returns nil for an anonymous form. The policy of the form determines when the signature expires.
func ParseForm(fields map[string]string) (*Signature, error) {
	s := &Signature{AuthType: InForm, policy: fields["policy"]}
	var required []string
	switch {
	case fields["x-amz-algorithm"]+fields["x-amz-credential"]+fields["x-amz-signature"] != "":
		s.Version, s.value = V4, fields["x-amz-signature"]
		required = []string{"x-amz-algorithm", "x-amz-credential", "x-amz-date", "policy", "x-amz-signature"}
	case fields["awsaccesskeyid"]+fields["signature"] != "":
		s.Version, s.AccessKey, s.value = V2, fields["awsaccesskeyid"], fields["signature"]
		required = []string{"awsaccesskeyid", "policy", "signature"}
	default:
		return nil, nil
	}
	for _, name := range required {
		if _, ok := fields[name]; !ok {
			return nil, invalidArgument(name, "", "Bucket POST must contain a field named '"+name+"'.  If it is specified, please check the order of the fields.")
		}
	}
	if fields["x-amz-security-token"] != "" {
		return nil, errToken
	}
	if s.Version == V2 {
		return s, nil
	}
	if fields["x-amz-algorithm"] != V4 {
		return nil, invalidArgument("x-amz-algorithm", fields["x-amz-algorithm"], "Only AWS4-HMAC-SHA256 is supported")
	}
	if !s.parseTime(fields["x-amz-date"]) {
		return nil, invalidArgument("x-amz-date", fields["x-amz-date"], "X-Amz-Date must be in the ISO8601 Long Format.")
	}
	if fault := s.parseCredential(fields["x-amz-credential"]); fault != "" {
		return nil, invalidArgument("x-amz-credential", fields["x-amz-credential"], fault)
	}
	return s, nil
}
