package cors

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

const example = `<CORSConfiguration>
<CORSRule><AllowedOrigin>https://*.example.com</AllowedOrigin><AllowedMethod>PUT</AllowedMethod><AllowedMethod>GET</AllowedMethod>
<AllowedHeader>X-Amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule>
<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>
</CORSConfiguration>`

func TestInvalidConfigurationsAreRefused(t *testing.T) {
	for _, c := range []struct {
		old, new string
		want     error
	}{
		{"PUT", "put", s3err.InvalidRequest},
		{"https", "*", s3err.InvalidRequest},
		{"X-Amz", "X Amz", s3err.InvalidRequest},
		{"ETag", "*", s3err.InvalidRequest},
		{"<AllowedOrigin>*</AllowedOrigin>", "", s3err.MalformedXML},
		{"<CORSRule>", "<CORSRule><Other/>", s3err.MalformedXML},
		{"<CORSRule>", strings.Repeat(" ", SizeMax) + "<CORSRule>", s3err.MaxMessageLengthExceeded},
		{example, "<CORSConfiguration/>", s3err.MalformedXML},
	} {
		if _, err := Parse([]byte(strings.Replace(example, c.old, c.new, 1))); !errors.Is(err, c.want) {
			t.Errorf("%.30q for %.30q: %v, want %v", c.new, c.old, err, c.want)
		}
	}
}

func TestTheFirstMatchingRuleAnswers(t *testing.T) {
	config, err := Parse([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		origin, method, headers, want string
		err                           error
	}{
		{"https://a.example.com", "PUT", "X-Amz-Date, x-amz-acl", "https://a.example.com|true|PUT, GET|x-amz-date, x-amz-acl|ETag|60|", nil},
		{"https://other", "GET", "", "*||GET||||", nil},
		{"https://example.com", "PUT", "", "||||||", s3err.AccessForbidden},
		{"https://a.example.com.other", "PUT", "", "||||||", s3err.AccessForbidden},
		{"https://a.example.com", "PUT", "range", "||||||", s3err.AccessForbidden},
		{"https://a.example.com", "PUT", "a b", "||||||", s3err.BadRequest},
		{"https://a.example.com", "", "", "||||||", s3err.BadRequest},
		{"", "GET", "", "||||||", s3err.BadRequest},
	} {
		response, got := http.Header{}, ""
		err := config.Preflight(http.Header{"Origin": {c.origin}, "Access-Control-Request-Method": {c.method}, "Access-Control-Request-Headers": {c.headers}}, response)
		for _, name := range []string{"Allow-Origin", "Allow-Credentials", "Allow-Methods", "Allow-Headers", "Expose-Headers", "Max-Age"} {
			got += response.Get("Access-Control-"+name) + "|"
		}
		if !errors.Is(err, c.err) || got != c.want {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
	for method, want := range map[string]string{"GET": "*", "PUT": ""} {
		response := http.Header{}
		if config.Apply(method, http.Header{"Origin": {"other"}}, response); response.Get("Access-Control-Allow-Origin") != want {
			t.Errorf("%s: %v", method, response)
		}
	}
	if err := (*Config)(nil).Preflight(http.Header{"Origin": {"a"}, "Access-Control-Request-Method": {"GET"}}, nil); !errors.Is(err, s3err.AccessForbidden) {
		t.Errorf("without a configuration: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(example))
	f.Fuzz(func(t *testing.T, text []byte) {
		if c, err := Parse(text); err == nil {
			if again, err := Parse(c.XML()); err != nil || !bytes.Equal(again.XML(), c.XML()) {
				t.Fatalf("%s does not parse to itself: %v", c.XML(), err)
			}
		}
	})
}
