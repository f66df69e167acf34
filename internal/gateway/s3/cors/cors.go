// Package cors implements the rules of a bucket for cross-origin resource sharing.
package cors

import (
	"encoding/xml"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
)

// Limits of a configuration and of a preflight request.
const (
	SizeMax           = 64 << 10 // bytes of XML
	RulesMax          = 100
	IDMax             = 255 // bytes
	RequestHeadersMax = 256 // names in Access-Control-Request-Headers
)

var methods = []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete}

// Config is a valid CORS configuration. A nil Config allows nothing.
type Config struct{ rules []rule }

type document struct {
	Rules   []rule        `xml:"CORSRule"`
	Unknown s3xml.Unknown `xml:",any"`
}

type rule struct {
	ID      string        `xml:",omitempty"`
	Headers []string      `xml:"AllowedHeader"`
	Methods []string      `xml:"AllowedMethod"`
	Origins []string      `xml:"AllowedOrigin"`
	Expose  []string      `xml:"ExposeHeader"`
	MaxAge  *int32        `xml:"MaxAgeSeconds"`
	Unknown s3xml.Unknown `xml:",any"`
}

// Parse parses and validates a CORSConfiguration document.
func Parse(text []byte) (*Config, error) {
	if len(text) > SizeMax {
		return nil, s3err.MaxMessageLengthExceeded.New("The CORS configuration is larger than %d bytes.", SizeMax)
	}
	var d document
	if err := s3xml.Decode(text, "CORSConfiguration", &d); err != nil {
		return nil, err
	}
	if err := d.Unknown.Check(); err != nil {
		return nil, err
	}
	if len(d.Rules) == 0 || len(d.Rules) > RulesMax {
		return nil, s3xml.Malformed("a CORS configuration needs 1 to %d rules", RulesMax)
	}
	for _, r := range d.Rules {
		if err := r.check(); err != nil {
			return nil, err
		}
	}
	c := &Config{d.Rules}
	if len(c.XML()) > SizeMax {
		return nil, s3err.MaxMessageLengthExceeded.New("The normalized CORS configuration is larger than %d bytes.", SizeMax)
	}
	return c, nil
}

func (r *rule) check() error {
	refuse := s3err.InvalidRequest.New
	if len(r.Origins) == 0 || len(r.Methods) == 0 {
		return s3xml.Malformed("a CORS rule needs an AllowedOrigin and an AllowedMethod")
	}
	if len(r.ID) > IDMax {
		return s3err.InvalidArgument.New("The ID of a CORS rule is longer than %d bytes.", IDMax)
	}
	for _, method := range r.Methods {
		if !slices.Contains(methods, method) {
			return refuse("Found unsupported HTTP method in CORS config. Unsupported method is %s", method)
		}
	}
	for _, origin := range r.Origins {
		if strings.Count(origin, "*") > 1 {
			return refuse(`AllowedOrigin "%s" can not have more than one wildcard.`, origin)
		}
	}
	for _, name := range slices.Concat(r.Headers, r.Expose) {
		if !isToken(name) {
			return refuse(`AllowedHeader "%s" contains invalid character.`, name)
		}
		if strings.Count(name, "*") > 1 {
			return refuse(`AllowedHeader "%s" can not have more than one wildcard.`, name)
		}
	}
	for _, name := range r.Expose {
		if strings.Contains(name, "*") {
			return refuse(`ExposeHeader "%s" contains wildcard. We currently do not support wildcard for ExposeHeader.`, name)
		}
	}
	return r.Unknown.Check()
}

// isToken reports whether a name has only the characters that a header name may have.
func isToken(name string) bool {
	return !strings.ContainsFunc(name, func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, c) })
}

// XML returns the configuration as a document without an XML declaration.
func (c *Config) XML() []byte {
	text, _ := xml.Marshal(struct { // these types always encode
		XMLName xml.Name
		Rules   []rule `xml:"CORSRule"`
	}{xml.Name{Space: s3xml.Namespace, Local: "CORSConfiguration"}, c.rules})
	return text
}

// Preflight adds the response headers for an OPTIONS request, or refuses the request.
func (c *Config) Preflight(request, response http.Header) error {
	method := request.Get("Access-Control-Request-Method")
	if request.Get("Origin") == "" {
		return s3err.BadRequest.New("Insufficient information. Origin request header needed.")
	}
	if !slices.Contains(methods, method) {
		return s3err.BadRequest.New("Invalid Access-Control-Request-Method: %s", method)
	}
	var headers []string
	for name := range strings.SplitSeq(strings.Join(request["Access-Control-Request-Headers"], ","), ",") {
		trimmed := strings.TrimSpace(name)
		switch {
		case !isToken(trimmed):
			return s3err.BadRequest.New(`Access-Control-Request-Headers "%s" contains invalid character.`, name)
		case len(headers) == RequestHeadersMax:
			return s3err.BadRequest.New("Access-Control-Request-Headers has more than %d names.", RequestHeadersMax)
		case trimmed != "":
			headers = append(headers, strings.ToLower(trimmed))
		}
	}
	if c == nil {
		return s3err.AccessForbidden.New("CORSResponse: CORS is not enabled for this bucket.").With("Method", http.MethodOptions)
	}
	if !c.allow(request.Get("Origin"), method, headers, response) {
		return s3err.AccessForbidden.New("CORSResponse: This CORS request is not allowed. No CORS rule of the bucket matches its Origin, "+
			"Access-Control-Request-Method and Access-Control-Request-Headers.").With("Method", http.MethodOptions)
	}
	return nil
}

// Apply adds the response headers for a request other than OPTIONS, if a rule allows its origin.
func (c *Config) Apply(method string, request, response http.Header) {
	if origin := request.Get("Origin"); c != nil && origin != "" {
		if announced := request.Get("Access-Control-Request-Method"); announced != "" {
			method = announced
		}
		c.allow(origin, method, nil, response)
	}
}

// allow sets the response headers of the first matching rule. The header names are in lower case.
func (c *Config) allow(origin, method string, headers []string, response http.Header) bool {
	for _, r := range c.rules {
		i := slices.IndexFunc(r.Origins, func(pattern string) bool { return match(pattern, origin) })
		if i < 0 || !slices.Contains(r.Methods, method) || !r.allowsHeaders(headers) {
			continue
		}
		if r.Origins[i] == "*" {
			response.Set("Access-Control-Allow-Origin", "*")
		} else {
			response.Set("Access-Control-Allow-Origin", origin)
			response.Set("Access-Control-Allow-Credentials", "true")
		}
		for name, list := range map[string][]string{"Allow-Methods": r.Methods, "Allow-Headers": headers, "Expose-Headers": r.Expose} {
			if len(list) > 0 {
				response.Set("Access-Control-"+name, strings.Join(list, ", "))
			}
		}
		if r.MaxAge != nil {
			response.Set("Access-Control-Max-Age", strconv.Itoa(int(*r.MaxAge)))
		}
		response.Set("Vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method")
		return true
	}
	return false
}

func (r *rule) allowsHeaders(names []string) bool {
	for _, name := range names {
		if !slices.ContainsFunc(r.Headers, func(pattern string) bool { return match(strings.ToLower(pattern), name) }) {
			return false
		}
	}
	return true
}

// match compares a text with a pattern that has at most one "*".
func match(pattern, text string) bool {
	prefix, suffix, wild := strings.Cut(pattern, "*")
	if !wild {
		return pattern == text
	}
	rest, ok := strings.CutPrefix(text, prefix)
	return ok && strings.HasSuffix(rest, suffix)
}
